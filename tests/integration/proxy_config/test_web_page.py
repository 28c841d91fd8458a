"""The route to the web page reaches only a server that has a certificate of the cluster's CA for it."""

import pytest
from swarm_api.naming import PAGE_SERVER_NAME
from swarm_api.routing_pb2 import Route
from swarm_api.security.identity import utc_now
from swarm_manager.ca import pki, web_certificate

from tests.integration.proxy_config.harness import Application, route

pytestmark = pytest.mark.integration
CA, OTHER_CA = pki.create_ca("cluster", utc_now()), pki.create_ca("cluster", utc_now())


def server(ca, name):
    return Application(tls=web_certificate.server_context(web_certificate.issue(ca, "m1", [name], utc_now())))


def page(*servers):
    (item,) = route("page", protocol=Route.PROTOCOL_HTTPS, response_timeout={"seconds": 5})
    item.route.targets_ca_pem = CA.certificate_pem
    item.route.addresses.extend(f"127.0.0.1:{one.port}" for one in servers)
    return [item]


def test_no_request_goes_to_another_server(proxy):
    with (
        server(CA, PAGE_SERVER_NAME) as first,
        server(CA, PAGE_SERVER_NAME) as second,
        server(OTHER_CA, PAGE_SERVER_NAME) as stranger,
        server(CA, "page.test") as misnamed,
    ):
        proxy.serve(page(first))
        assert proxy.get("page.test").seen["port"] == first.port
        assert not proxy.serve(page(second))  # without a reload
        assert proxy.get("page.test").seen["port"] == second.port
        for other in (stranger, misnamed):
            proxy.serve(page(other))
            assert proxy.get("page.test").status == 503
            assert other.methods == []

"""Stacks as users bring them: with Traefik's labels, with a router of their own, and with a host that is taken."""

import base64

import pytest

from testbed.echo import PORT, echo
from testbed.swarm import Swarm
from testbed.visitor import Visitor
from tests.e2e.routes.conftest import Deploy
from tests.e2e.routes.sites import is_online

FRONT_LABELS = [
    "traefik.enable=true",
    "traefik.http.routers.front.rule=Host(`labels.example.com`)",
    "traefik.http.routers.front.entrypoints=websecure",
    "traefik.http.routers.front.tls.certresolver=letsencrypt",
    f"traefik.http.services.front.loadbalancer.server.port={PORT}",
]
API_LABELS = [
    "traefik.enable=true",
    "traefik.http.routers.api.rule=Host(`labels.example.com`) && PathPrefix(`/api`)",
    "traefik.http.routers.api.entrypoints=websecure",
    "traefik.http.routers.api.tls.certresolver=letsencrypt",
    "traefik.http.routers.api.middlewares=strip,login",
    "traefik.http.middlewares.strip.stripprefix.prefixes=/api",
    "traefik.http.middlewares.login.basicauth.users=ann:$$2y$$04$$eeeeeeeeeeeeeeeeeeeeeeaXbYyy4MS52XD1SU0E6iRvRl67sTyTe",
    f"traefik.http.services.api.loadbalancer.server.port={PORT}",
]
LOGIN = {"Authorization": "Basic " + base64.b64encode(b"ann:first").decode()}


@pytest.mark.usefixtures("pebble")
def test_a_stack_with_traefiks_labels_runs_unchanged(swarm: Swarm, deploy: Deploy, visitor: Visitor) -> None:
    done = deploy("labels", {"front": echo(labels=FRONT_LABELS), "api": echo(deploy={"labels": API_LABELS})})
    site = "https://labels.example.com"
    assert f"{site}/api" in done.stdout + done.stderr
    for node in swarm.hosts:
        assert visitor.wait_for(site, node, is_online).json()["service"] == "labels_front"
        assert visitor.wait_for(f"{site}/api/users", node, lambda got: "labels_front" not in got.text).status == 401
        seen = visitor.get(f"{site}/api/users", node, LOGIN | {"X-Forwarded-For": "192.0.2.1"}).json()
        assert (seen["service"], seen["path"]) == ("labels_api", "/users")
        assert seen["headers"]["x-forwarded-for"] == visitor.host.address


def test_a_stack_with_its_own_router_keeps_port_80(swarm: Swarm, deploy: Deploy, visitor: Visitor) -> None:
    deploy("own", {"router": echo(ports=[f"80:{PORT}"]), "front": echo(labels=FRONT_LABELS)})
    for node in swarm.hosts:
        assert visitor.wait_for("http://labels.example.com", node).json()["service"] == "own_router"

    def no_proxy_runs() -> bool:
        return all(process.name != "haproxy" for node in swarm.hosts for process in node.processes())

    swarm.wait(no_proxy_runs, "the end of the proxies of earlier tests", 90)


def test_a_host_belongs_to_the_stack_that_has_it(swarm: Swarm, deploy: Deploy, visitor: Visitor) -> None:
    services, node = {"web": echo("claimed.localhost")}, swarm.hosts[1]
    deploy("early", services)
    refused = deploy("late", services, check=False)
    assert refused.returncode != 0 and "claimed.localhost" in refused.stderr and "early" in refused.stderr
    assert "late_web" not in swarm.cli("service", "ls").stdout
    assert visitor.wait_for("https://claimed.localhost", node).json()["service"] == "early_web"
    swarm.cli("stack", "rm", "early")
    deploy("late", services)
    assert visitor.wait_for("https://claimed.localhost", node).json()["service"] == "late_web"

"""What the route to the web page means for the managers that serve the page.

Containers connect from their node's address, so an address does not show that a request comes from a proxy. The proxies
prove it with a header whose value only they and the managers know.
"""

import hmac

from swarm_api.objects_pb2 import Cluster
from swarm_api.routing_pb2 import Route
from swarm_api.specs_pb2 import WebConfig

from swarm_manager.core.routes.names import urls_of
from swarm_manager.core.state.objects import copy_of

PROOF_HEADER = "X-Raftswarm-Proxy"


def proxy_proof(cluster: Cluster | None) -> str:
    """Return the value of `PROOF_HEADER`, which changes with the CA. It is empty while the page has no route."""
    if cluster is None or not cluster.spec.routing.web_host:
        return ""
    return hmac.digest(cluster.root_ca.key_pem, PROOF_HEADER.encode(), "sha256").hex()


def managers_ca_pem(cluster: Cluster | None) -> bytes:
    """Return the CAs by which the proxies check the managers."""
    if cluster is None or not cluster.spec.routing.web_host:
        return b""
    return cluster.root_ca.certificate_pem + cluster.root_ca.rotation.certificate_pem


def web_config(cluster: Cluster) -> WebConfig:
    """Return the page's settings, with the URL of its route among the public ones."""
    config, routing = copy_of(cluster.spec.web), cluster.spec.routing
    if routing.web_host:
        config.public_urls.extend(urls_of(Route(hosts=[routing.web_host]), routing))
    return config

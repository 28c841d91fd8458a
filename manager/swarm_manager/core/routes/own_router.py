"""A router that users run themselves on the HTTP or HTTPS port. While there is one, the labels are meant for it."""

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.routing_config import HTTP_PORT, HTTPS_PORT

from swarm_manager.core.routes.nodes import routing_config
from swarm_manager.core.state.snapshot import View


def routing_ports(view: View) -> tuple[str, str]:
    """Return the HTTP and the HTTPS port, each as a `port_key`."""
    config = routing_config(view)
    return f"tcp/{config.http_port or HTTP_PORT}", f"tcp/{config.https_port or HTTPS_PORT}"


def own_router(view: View) -> Service | None:
    """Return the service that has one of these ports on any node: the first by name, if there are several."""
    holders = (service_id for port in routing_ports(view) for service_id in view.services_by_port.get(port, ()))
    return min((view.services[service_id] for service_id in holders), key=name_of, default=None)


def reads_labels(view: View) -> bool:
    """Return whether labels make routes at present."""
    return routing_config(view).read_labels and own_router(view) is None

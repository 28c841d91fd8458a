"""Where this client reaches published ports. It goes to standard error, because scripts read the other output."""

import contextlib
from collections.abc import Iterable, Mapping
from ipaddress import ip_address
from typing import NamedTuple, Self

from swarm_api.addresses import split_address
from swarm_api.client.errors import ClientError
from swarm_api.control_pb2 import PortAddress
from swarm_api.objects_pb2 import Service
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.spec.service_tasks import lingering_ports
from swarm_api.types_pb2 import PortConfig

from swarm_cli.actions._manager_addresses import is_loopback
from swarm_cli.local_cluster import local_ports
from swarm_cli.local_cluster.plan import is_forwardable
from swarm_cli.render.output import echo, note
from swarm_cli.render.tasks import ports_text
from swarm_cli.session import Session

_MAX_LINES = 5  # of a service, which may have a port on each of hundreds of nodes


class Entrance(NamedTuple):
    """The node through which this client reaches the cluster."""

    node_id: str
    host: str  #: empty for a socket or a tunnel, which leads to the manager's port alone
    local_ports: Mapping[int, int] | None = None  #: of a cluster on this computer, by the published TCP port

    @classmethod
    def at(cls, address: str, node_id: str, local_ports: Mapping[int, int] | None = None) -> Self:
        """Return the entrance of a client that dials this address of a manager."""
        host = "" if address.startswith("unix:") else split_address(address)[0]
        return cls(node_id, "" if is_loopback(host) else host, local_ports)


def address_for_user(found: PortAddress, entrance: Entrance) -> tuple[str, int]:
    """Return the host and the port at which this client reaches a published port."""
    port = found.port
    is_bound = bool(port.host_ip) and not ip_address(port.host_ip).is_unspecified
    local_port = (entrance.local_ports or {}).get(port.published_port)
    if local_port and is_forwardable(port):
        return "127.0.0.1", local_port
    is_at_entrance = _is_on_every_node(port) or entrance.node_id in found.node_ids
    if entrance.host and is_at_entrance and not is_bound:
        return entrance.host, port.published_port
    return found.address, port.published_port


def show_published_ports(session: Session, services: Iterable[Service]) -> None:
    """Print the published ports of services, and the manager's notes about those on which nothing listens."""
    publishing = [service for service in services if ports_to_publish(service.spec.endpoint)]
    if not publishing or session.client.connection.is_simulated:
        return
    client = session.client
    with contextlib.suppress(ClientError):  # the command has done its work
        node_id = client.info(stale=True).node_id
        entrance = Entrance.at(client.connection.endpoint.address, node_id, local_ports(client))
        for service in publishing:
            answer, closing = client.services.ports_with_note(service.id), lingering_ports(service)
            ports = [found for found in answer.ports if found.port not in closing]
            for line in port_lines(service.spec.annotations.name, ports, entrance):
                echo(line, err=True)
            if answer.note:
                note(answer.note)


def port_lines(name: str, ports: Iterable[PortAddress], entrance: Entrance) -> list[str]:
    """Return a line for each place where the ports of a service answer, the entrance first."""
    by_place: dict[str, list[PortConfig]] = {}
    for found in sorted(ports, key=lambda one: not (_is_on_every_node(one.port) or entrance.node_id in one.node_ids)):
        host, number = address_for_user(found, entrance)
        port = found.port
        shown = PortConfig(host_ip=host, published_port=number, target_port=port.target_port, protocol=port.protocol)
        is_forwarded = entrance.local_ports is not None and is_forwardable(port)
        by_place.setdefault("" if is_forwarded else _place(found), []).append(shown)
    lines = [f"{name}: {ports_text(shown)}{place}" for place, shown in by_place.items()]
    if len(lines) > _MAX_LINES:
        lines[_MAX_LINES:] = [f"{name}: 'swarm-cli service port {name}' lists the rest"]
    return lines


def _place(found: PortAddress) -> str:
    port = found.port
    nodes = "the nodes" if _is_on_every_node(port) else "nodes with a task"
    if port.publish_mode == PortConfig.PUBLISH_MODE_HOST:
        nodes = found.node
    if is_loopback(port.host_ip):
        return f" (only for programs on {nodes})"
    if port.any_address:
        return f" (a database's port, open to all who reach {nodes})"
    return "" if _is_on_every_node(port) else f" (on {nodes})"


def _is_on_every_node(port: PortConfig) -> bool:
    return port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS and port.local != PortConfig.LOCAL_ONLY

"""What an upgrade has left open, and today's defaults would close: the sentences, and how the user decides."""

from collections.abc import Iterator
from typing import NamedTuple

from swarm_api.addresses import LOOPBACK
from swarm_api.kinds import name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.spec.port_reach import DATABASE_PORTS, port_with_address
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import PortConfig, Remedy

from swarm_manager.core.allocate.closed_ports import closes_by_default, is_open_despite_internal, ports_open_by_omission
from swarm_manager.core.overview.problems import sentence
from swarm_manager.core.state.objects import port_text
from swarm_manager.core.state.snapshot import View

ANY_ADDRESS = "0.0.0.0"  # noqa: S104 - only advised


class Opening(NamedTuple):
    """Something of a service that is open."""

    cause: str
    remedy: Remedy


def open_problems(view: View, service: Service) -> Iterator[Problem]:
    """Yield a problem if the service is more open than a new one would be."""
    if closes_by_default(view) and (opening := opening_of(view, service)):
        yield Problem(
            kind="still_open",
            severity=SEVERITY_WARNING,
            title=f"{name_of(service)} is more open than it asks to be",
            reason=sentence(opening.cause),
            remedy=opening.remedy,
        )


def opening_of(view: View, service: Service) -> Opening | None:
    """Return what is open in the service, if anything."""
    if is_open_despite_internal(view, service):
        return _with_ports(service) if service.spec.endpoint.ports else _with_routes(service)
    if ports := ports_open_by_omission(service.spec):
        return open_database_port(service, *ports)
    return None


def open_database_port(service: Service, port: PortConfig, *others: PortConfig) -> Opening:
    """Describe a port of the service that is open now and names no address, and mention the others of its kind."""
    cause = (
        f"Port {port_text(port)} of {name_of(service)} leads to the usual port of {DATABASE_PORTS[port.target_port]}, "
        "is open to all who reach a node, and names no host address"
    )
    if others:
        cause += f" (the same holds for {', '.join(map(port_text, others))})"
    action = f"Give the port the address {LOOPBACK} to close it, or {ANY_ADDRESS} to keep it open."
    to_close, to_open = how_to_bind(service, port, LOOPBACK), how_to_bind(service, port, ANY_ADDRESS)
    return Opening(cause, Remedy(action=action, cli=f"to close it, {to_close}; to keep it open, {to_open}"))


def how_to_bind(service: Service, port: PortConfig, address: str) -> str:
    """Return what the service's user does to give the port this host address."""
    if is_standalone(service):
        return f'create the container with "{port_with_address(port, address)}"'
    if STACK_LABEL in service.spec.annotations.labels:
        return f'write "{port_with_address(port, address)}" in its ports'
    value = port_with_address(port, address, as_flag=True)
    return f"run 'swarm-cli service update --publish-add {value} {name_of(service)}'"


def _with_ports(service: Service) -> Opening:
    port = service.spec.endpoint.ports[0]
    cause = f"Service {name_of(service)} has only internal networks, but still publishes ports and has a way out"
    to_close = "remove its ports"
    if not is_standalone(service) and STACK_LABEL not in service.spec.annotations.labels:
        to_close += f" (--publish-rm {port_text(port, target=True)})"
    action = "Remove its ports to close both, or add a network that is not internal to keep them."
    return Opening(
        cause, Remedy(action=action, cli=f"to close both, {to_close}; to keep them, {_how_to_join(service)}")
    )


def _with_routes(service: Service) -> Opening:
    cause = f"Service {name_of(service)} has only internal networks, but its routes still give it a way out"
    to_close = f"run 'swarm-cli service update --force {name_of(service)}'"
    if is_standalone(service):
        to_close = "create the container again"
    action = "Force an update to close that, or add a network that is not internal to keep it."
    return Opening(cause, Remedy(action=action, cli=f"to close that, {to_close}; to keep it, {_how_to_join(service)}"))


def _how_to_join(service: Service) -> str:
    how = '"default" in its networks' if STACK_LABEL in service.spec.annotations.labels else "--network-add"
    return f"add a network that is not internal ({how})"

"""The note about published ports on which no task listens. It states what was seen: a program may open them later."""

from collections.abc import Collection, Iterable

from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.orchestrate.readiness.awaited_ports import open_ports

_COMPLETE_BELOW = 16  # a node may leave ports out of a longer report
_MAX_NAMED = 5


def silent_ports_note(name: str, published: Iterable[PortConfig], tasks: Collection[Task]) -> str:
    """Return the note, or nothing. `tasks` are the running tasks of the service, and those that share their network."""
    reports = [task.status.container.sockets for task in tasks]
    is_read = all(report.decide or report.ports or report.loopback_ports for report in reports)
    if not reports or not is_read or any(len(report.ports) >= _COMPLETE_BELOW for report in reports):
        return ""
    listening = {port for report in reports for port in open_ports(report)}
    silent = {port.target_port for port in published if port.protocol == PortConfig.PROTOCOL_TCP} - listening
    if not silent:
        return ""
    if hidden := silent & {port for report in reports for port in report.loopback_ports}:
        return f"{name} listens on port {_listed(hidden)} only at a loopback address so far; publishing needs 0.0.0.0."
    if listening:
        return f"So far {name} listens on port {_listed(listening)}, but not on the published target {_listed(silent)}."
    return f"{name} does not listen on port {_listed(silent)} yet; it may still be starting."


def _listed(ports: set[int]) -> str:
    named = ", ".join(map(str, sorted(ports)[:_MAX_NAMED]))
    return f"{named} and {len(ports) - _MAX_NAMED} more" if len(ports) > _MAX_NAMED else named

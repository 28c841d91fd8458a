"""The problem that services have got another folder than the one with their data."""

from collections.abc import Iterator
from shlex import quote

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.data.replaced_folders import is_replaced, writable_mounts
from swarm_manager.core.overview.problems import Finding, Scope, found
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.snapshot import View

_by_state = Lookup(VOLUME, lambda volume: ["replaced"] if any(map(is_replaced, volume.data)) else [])


def folder_problems(view: View) -> Iterator[Finding]:
    """Yield a problem for each replaced folder and each service that may write it."""
    for folder in _by_state.find(view, "replaced"):
        for copy in (copy for copy in folder.data if is_replaced(copy) and copy.node_id in view.nodes):
            writers = {service.id: name_of(service) for service, _ in writable_mounts(view, folder, copy)}
            for service_id, name in writers.items():
                problem = _replaced(name_of(folder), view.name_of_node(copy.node_id), name)
                problem.service_id = service_id
                yield found(problem, Scope(SERVICE.noun, name), f"{service_id}/{folder.id}/{copy.node_id}")


def _replaced(path: str, node: str, service: str) -> Problem:
    return Problem(
        kind="folder_replaced",
        severity=SEVERITY_WARNING,
        title=f"The folder {path} on {node} was replaced",
        reason=f"It is not the one that {service} had, so its files may be old ones below a disk that is not mounted.",
        remedy=Remedy(
            action="Bring the original back and restart the service, or accept this folder.",
            cli=f"mount the disk and run 'swarm-cli service restart {service}', or accept these files with "
            f"'swarm-cli volume move {quote(path)} {node}'",
        ),
    )

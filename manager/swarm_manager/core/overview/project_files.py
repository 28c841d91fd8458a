"""Problems with the writable folders of a service's project."""

from collections.abc import Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.project_folders import folder_of_mount
from swarm_api.types_pb2 import Mount, Remedy

from swarm_manager.core.data.copies import copies_of, holds_data, place_of, records_of
from swarm_manager.core.data.sharing import Copies, copies_for
from swarm_manager.core.state.snapshot import View

_NAMED_COPIES = 5


def file_problems(view: View, service: Service) -> Iterator[Problem]:
    """Yield a problem if a folder has several copies that differ."""
    if is_on_every_node(service.spec):
        return
    mounts = filter(folder_of_mount, service.spec.task.container.mounts)
    splits = (_split(view, service, mount) for mount in mounts if _is_meant_as_one(view, service, mount))
    if problem := next(filter(None, splits), None):
        yield problem


def _is_meant_as_one(view: View, service: Service, mount: Mount) -> bool:
    return not mount.read_only and copies_for(view, service, mount) is not Copies.SEPARATE


def _split(view: View, service: Service, mount: Mount) -> Problem | None:
    copies = [
        (volume, copy) for volume in records_of(view, mount) for copy in copies_of(view, volume) if holds_data(copy)
    ]
    if len(copies) < 2:
        return None
    places = sorted(f"{name_of(volume)} on {place_of(view, copy)}" for volume, copy in copies)
    return Problem(
        kind="folder_split",
        severity=SEVERITY_WARNING,
        title=f"The folder at {mount.target} of {name_of(service)} is split into {len(copies)} copies",
        reason=f"What is written in one is missing in the others: {', '.join(places[:_NAMED_COPIES])}.",
        remedy=_how_to_join(mount),
    )


def _how_to_join(mount: Mount) -> Remedy:
    """A folder with files gets its copy at the first write. Of the others, the cluster does not know who wrote."""
    backup = "save each copy with 'swarm-cli volume backup --node NODE NAME FILE'"
    delete = "delete all but one with 'swarm-cli volume rm --node NODE NAME'"
    if mount.project_folder and not (mount.has_ignored_database or mount.is_shared):
        return Remedy(
            action="Stop the service, save all copies, and delete all but one. Then add what that one lacks.",
            cli=f"stop the service, {backup}, and only then {delete}",
        )
    return Remedy(
        action="Stop the service. If it has written nothing there yet, delete all copies but one. Otherwise save them "
        "first, and afterwards add what the remaining one lacks.",
        cli=f"stop the service; if it may have written there, {backup}; then {delete}",
    )

"""Checks the caller's permission for the names in a deploy that lie outside its stack.

A deploy is completed from what the state has under the names in its request, and only then are its changes checked
(`permitted.check`). Its answers and refusals would tell of another team's objects, so this check comes first. It
looks at no such object.
"""

from collections.abc import Iterable, Iterator

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import SERVICE, VOLUME
from swarm_api.namespaces import is_in
from swarm_api.spec._folder_names import folder_namespace
from swarm_api.spec.project_folders import volume_pattern
from swarm_api.spec.templates import as_pattern
from swarm_api.types_pb2 import Mount

from swarm_manager.control.permitted import require
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.snapshot import View


def require_foreign_names(view: View, request: DeployStackRequest) -> None:
    """Raise DeniedError unless the caller may deploy such services and use such volumes, existing or not."""
    for service in _service_names(request):
        if not is_in(request.name, service):
            require(view, ["create", "update"], SERVICE.noun, service)
    # What someone else has given to the stack needs no permission to stay.
    deployed = (service.spec.task.container for service in members_of(view, SERVICE, request.name))
    mounted = {name for container in deployed for name in _volumes_of(container.mounts)}
    for volume in _volume_names(request):
        is_own = is_in(request.name, volume) or is_in(folder_namespace(request.name), volume)
        if not is_own and volume not in mounted:
            require(view, ["use"], VOLUME.noun, volume)


def _service_names(request: DeployStackRequest) -> Iterator[str]:
    yield from (spec.annotations.name for spec in request.services)
    yield from (wanted.service for folder in request.sent_folders for wanted in folder.partial_mounts)


def _volume_names(request: DeployStackRequest) -> Iterator[str]:
    partial_mounts = (wanted for folder in request.sent_folders for wanted in folder.partial_mounts)
    folder_mounts = [*request.folder_mounts, *partial_mounts]
    yield from _volumes_of(mount for spec in request.services for mount in spec.task.container.mounts)
    yield from _volumes_of(wanted.mount for wanted in folder_mounts)
    yield from _volumes_of(nested.mount for nested in request.nested_mounts)
    yield from filter(None, (nested.outer_volume for nested in request.nested_mounts))
    folders = [*(folder.name for folder in request.sent_folders), *(wanted.outer_folder for wanted in folder_mounts)]
    for folder in filter(None, folders):
        yield from (folder, _volumes_of_folder(folder))


def _volumes_of(mounts: Iterable[Mount]) -> Iterator[str]:
    for mount in mounts:
        if mount.type == Mount.TYPE_VOLUME and mount.source:
            yield as_pattern(mount.source)
        if mount.project_folder:
            yield _volumes_of_folder(mount.project_folder)


def _volumes_of_folder(folder: str) -> str:
    return volume_pattern(Mount(project_folder=folder))

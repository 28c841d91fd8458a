"""Tells a named volume such as `db-20260101` from one that stands for a path of the project, whose name is alike.

A deploy records in the stack which of such names its file declares, because the volumes come only with their tasks.
When the stack is removed, the volumes take that record over. Without a record, the name decides, and the data stay.
"""

from collections.abc import Mapping

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import SERVICE, STACK, VOLUME, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Stack, Volume
from swarm_api.releases import Release, cluster_version

from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def plain_volumes_after(view: View, request: DeployStackRequest) -> list[str]:
    """Return `Stack.plain_volumes` for after this deploy. `view` has the services as it leaves them."""
    if cluster_version(view.cluster) < Release(0, 8):  # a leader of 0.7 would not keep them current
        return []
    earlier = (view.named(STACK, request.name) or Stack()).plain_volumes
    names = {*earlier, *request.plain_volumes}.difference(request.external_volumes, _paths(request))
    if not names:
        return []
    specs = [*request.services, *(service.spec for service in members_of(view, SERVICE, request.name))]
    mounted = {mount.source for spec in specs for mount in spec.task.container.mounts}
    return sorted(name for name in names if name in mounted or view.named(VOLUME, name) is not None)


def no_longer_plain(view: View, request: DeployStackRequest, changed: Mapping[str, Volume]) -> dict[str, Volume]:
    """Return, without their marks, the volumes that this deploy uses for a path or takes as external.

    `changed` has the records that the deploy stores anyway, by name.
    """
    names = _paths(request).union(request.external_volumes)
    marked = (volume for volume in members_of(view, VOLUME, request.name) if volume.is_plain)
    unmarked = {name_of(one): copy_of(changed.get(name_of(one), one)) for one in marked if name_of(one) in names}
    for volume in unmarked.values():
        volume.ClearField("is_plain")
    return unmarked


def as_recorded(view: View, volume: Volume) -> Volume:
    """Return the volume with the mark that its stack's record gives it; itself if that changes nothing."""
    stack = view.named(STACK, volume.spec.annotations.labels.get(STACK_LABEL, ""))
    if stack is None or volume.is_plain or name_of(volume) not in stack.plain_volumes:
        return volume
    marked = copy_of(volume)
    marked.is_plain = True
    return marked


def _paths(request: DeployStackRequest) -> set[str]:
    return {folder.name for folder in request.sent_folders}

"""Whose first start must not be cut short: nodes and managers ask the same question.

A program that has never worked may be importing, upgrading or recovering its data.  Its successor would find half of
that work, and may take it for all.  What counts as local data is in docs/use/volumes.md#the-rule.
"""

from swarm_api.objects_pb2 import ContainerStatus, Task
from swarm_api.spec._mount_kinds import MountKind, writable
from swarm_api.spec.host_paths import canonical, data_folder
from swarm_api.types_pb2 import Mount


def works_on_data(task: Task, container: ContainerStatus) -> bool:
    """Say whether the task may write data that its successor would find, on its node or in a remote volume."""
    has_remote_volume = bool(writable(task.spec.container.mounts, MountKind.REMOTE_VOLUME))
    return works_on_local_data(task, container) or (has_remote_volume and not task.fallback.returns_files)


def works_on_local_data(task: Task, container: ContainerStatus) -> bool:
    """Say whether the task may write data that hold its slot on its node, by its mounts and what its node has seen."""
    if task.fallback.returns_files:  # while it fails, its files keep the earlier release from working
        return False
    mounts = task.spec.container.mounts
    if writable(mounts, MountKind.VOLUME) or any(volume.has_data for volume in container.anonymous_volumes):
        return True
    folders = writable(mounts, MountKind.NODE_FOLDER)
    has_claimed_folder = any(data.name.startswith("/") for data in task.data)
    return any(has_claimed_folder or canonical(mount.target) in container.written_binds for mount in folders)


def may_get_data(mount: Mount) -> bool:
    """Say whether a program may set up its data in the mount, on this node or on a file server."""
    return not mount.read_only and (mount.type == Mount.TYPE_VOLUME or bool(data_folder(mount)))


def proven_mounts(task: Task) -> set[str]:
    """Return `Task.proven_mounts`, unless the task was placed where it starts with empty data after all."""
    return set() if any(data.is_new for data in task.data) else set(task.proven_mounts)

"""Whose first start must not be cut short: nodes and managers ask the same question.

A program that has never worked may be importing, upgrading or recovering its data.  Its successor would find half of
that work, and may take it for all.  What counts as local data is in docs/use/volumes.md#the-rule.
"""

from swarm_api.objects_pb2 import ContainerStatus, Task
from swarm_api.spec.host_paths import canonical, data_folder
from swarm_api.spec.written_data import is_local


def works_on_local_data(task: Task, container: ContainerStatus) -> bool:
    """Say whether the task may write data that hold its slot on its node, by its mounts and what its node has seen."""
    if task.fallback.returns_files:  # while it fails, its files keep the earlier release from working
        return False
    writable = [mount for mount in task.spec.container.mounts if not mount.read_only]
    if any(map(is_local, writable)) or any(volume.has_data for volume in container.anonymous_volumes):
        return True
    folders = [mount for mount in writable if data_folder(mount) and not mount.bind_any_node]
    has_claimed_folder = any(data.name.startswith("/") for data in task.data)
    return any(has_claimed_folder or canonical(mount.target) in container.written_binds for mount in folders)

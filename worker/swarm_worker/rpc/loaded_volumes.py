"""The anonymous volumes that a loader lacks. What it wrote there would go with its container, so it gets new ones."""

from collections.abc import Collection, Iterator
from hashlib import sha256

from swarm_api.backup_restore_state_pb2 import LoadedVolume
from swarm_api.node_backups_pb2 import TaskCommand
from swarm_api.objects_pb2 import Task
from swarm_api.spec._mount_kinds import UNNAMED_VOLUMES, kind_of
from swarm_api.spec.anonymous_volumes import is_disposable
from swarm_api.spec.host_paths import canonical, is_below
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount

from swarm_worker.rpc.dump_loads import Loading
from swarm_worker.tasks.scratch import data_name

_MOUNTS_VARIABLE = "SWARM_MOUNTS="  # tells the recipes for databases which paths last


def dumped_data(loading: Loading) -> set[str]:
    """Return the data that the dumps stand for: their own, and the anonymous volumes inside these."""
    names = {part.volume for part, _ in loading.dumps}
    mounts = loading.task.spec.container.mounts
    paths = [canonical(mount.target) for mount in mounts if data_name(mount) in names]
    inner = (mount for mount in mounts if any(is_below(mount.target, path) for path in paths))
    return names | {mount.source for mount in inner if mount.inherited}


def unmounted_paths(spec: ContainerSpec, of_image: Collection[str]) -> list[str]:
    """Return the paths at which the engine would make an anonymous volume that a task keeps."""
    mounted = {canonical(mount.target) for mount in spec.mounts}
    taken = {canonical(mount.target) for mount in spec.mounts if not _is_new_folder(mount)}
    declared = {path for path in map(canonical, of_image) if not is_disposable(path)}
    asked = {path for path in mounted if not is_disposable(path, mounted)}
    return sorted((declared | asked) - taken)


def _is_new_folder(mount: Mount) -> bool:
    is_plain = mount.volume_driver in ("", "local") and not mount.volume_driver_opts
    return kind_of(mount) in UNNAMED_VOLUMES and is_plain and not mount.read_only


def mount_new_volumes(task: Task, paths: Collection[str], restore_id: str, dump_of: str) -> Iterator[LoadedVolume]:
    """Give the loader a volume at each path. Another attempt at the same restore finds them under the same names."""
    for path in paths:
        name = sha256(f"{restore_id} {task.service_id} {task.slot} {path}".encode()).hexdigest()
        task.spec.container.mounts.add(type=Mount.TYPE_VOLUME, source=name, target=path, inherited=True)
        yield LoadedVolume(name=name, target=path, dump_of=dump_of)


def declare_lasting(load: TaskCommand, paths: Collection[str]) -> None:
    """Let a recipe know that it may load into these paths too."""
    for index, entry in enumerate(load.env):
        if entry.startswith(_MOUNTS_VARIABLE):
            load.env[index] = "\n".join([entry, *paths])

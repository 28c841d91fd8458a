"""What it means that a node has another folder at a path than it had, or none.

Users restore a folder by making another one, so tasks start on any folder with files. But these may also be old files
below a disk that is not mounted. So the original's id is kept until that is back, or a user accepts the other.

A scratch folder is expected to vanish. So no task waits for its files to return, nor, unless it is a database,
for its node.
"""

from collections.abc import Iterator
from fnmatch import fnmatchcase

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._known_databases import is_known_database
from swarm_api.spec._mount_kinds import MountKind, writable
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.templates import as_pattern
from swarm_api.spec.written_data import NO_IDENTITY
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.types_pb2 import PATH_KIND_FILE, PATH_KIND_LOCAL, FoundData, Mount

from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.copies import Copy, copy_on, holds_data
from swarm_manager.core.data.mounts import bound_path, makes_folder
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def writable_mounts(view: View, folder: Volume, copy: Copy) -> Iterator[tuple[Service, Mount]]:
    """Yield the mounts through which the services that claim this copy may write it."""
    path = name_of(folder)
    services = (view.named(SERVICE, name) for name in sorted(services_of(copy)))
    for service in filter(None, services):
        for mount in writable(service.spec.task.container.mounts, MountKind.NODE_FOLDER):
            source = bound_path(mount)
            if path == source or fnmatchcase(path, as_pattern(source)):
                yield service, mount


def may_begin_again(view: View, folder: Volume, copy: Copy, found: FoundData) -> bool:
    """Say whether the copy is scratch, so that its tasks can do with whatever their node has found."""
    # The path of a disk that is not mounted may look temporary.
    was_lasting = copy.HasField("is_temporary") and not copy.is_temporary
    if not found.is_temporary or was_lasting or copy.path_kind == PATH_KIND_FILE:
        return False
    mounts = list(writable_mounts(view, folder, copy))
    if any(_is_declared_as_data(service, mount) for service, mount in mounts):
        return False
    return any(found.id or makes_folder(mount) for _, mount in mounts)


def is_scratch(view: View, folder: Volume, copy: Copy) -> bool:
    """Say whether a service can leave this copy behind. One that services share keeps them together."""
    if not copy.is_temporary or folder.of_containers or len(services_of(copy)) != 1:
        return False
    has_database = any(is_known_database(service.spec) for service, _ in writable_mounts(view, folder, copy))
    if has_database and cluster_version(view.cluster) >= Release(0, 8):
        return False
    return may_begin_again(view, folder, copy, FoundData(is_temporary=True))


def without_scratch(view: View, spec: TaskSpec, node_id: str) -> TaskSpec:
    """Return the spec without the mounts that a task can leave behind on this node."""
    mounts = spec.container.mounts
    lasting = [mount for mount in mounts if not _mounts_scratch(view, mount, node_id)]
    if len(lasting) == len(mounts):
        return spec
    bare = copy_of(spec)
    bare.container.ClearField("mounts")
    bare.container.mounts.extend(lasting)
    return bare


def _mounts_scratch(view: View, mount: Mount, node_id: str) -> bool:
    folder = view.named(VOLUME, data_folder(mount))
    copy = copy_on(folder, node_id)
    return folder is not None and copy is not None and is_scratch(view, folder, copy)


def _is_declared_as_data(service: Service, mount: Mount) -> bool:
    has_backups = any(backup.path == mount.target and not backup.policy.disabled for backup in service.spec.backups)
    return has_backups or (mount.HasField("bind_any_node") and not mount.bind_any_node)


def note_successor(copy: Copy, found: FoundData) -> None:
    """Keep or forget the original's id, before the copy takes that of the folder which was found."""
    original_id = copy.original_id or copy.id
    if holds_data(copy) and original_id not in ("", NO_IDENTITY, found.id):
        copy.original_id = original_id
        return
    copy.ClearField("original_id")
    if found.HasField("is_temporary"):
        copy.is_temporary = found.is_temporary


def is_replaced(copy: Copy) -> bool:
    """Say whether tasks get another folder than the original. A single file does not count: editors replace it."""
    return bool(copy.original_id) and copy.state == Copy.STATE_PRESENT and copy.path_kind == PATH_KIND_LOCAL

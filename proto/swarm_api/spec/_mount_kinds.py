"""What a mount is to the cluster. Rules ask for its kind, and read no path or name (docs/internals/data.md)."""

import re
from collections.abc import Iterable
from enum import Enum, auto

from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.written_data import is_local, is_of_one_task
from swarm_api.types_pb2 import Mount

#: Programs and the engine's files, which people bind without `ro` although they only read them.
_OF_THE_SYSTEM = re.compile(
    r"(/usr|/usr/local)?/(s?bin|lib|lib64|libexec)(/.*)?|/(boot|usr|etc/os-release|var/lib/docker(/containers|/volumes)?)"
)


class MountKind(Enum):
    """Where the files of a mount are, and who has them next. Whether it is read-only is a separate fact."""

    VOLUME = auto()  #: named and on one node, as is an empty `./folder`
    ANONYMOUS_VOLUME = auto()  #: once it is written, tasks inherit it as a `VOLUME`
    PROJECT_FOLDER = auto()  #: begins with the project's files; once it is written, tasks inherit it as a `VOLUME`
    REMOTE_VOLUME = auto()  #: on a file server, or of another driver
    NODE_FOLDER = auto()  #: a folder or file of the node that may hold data
    ANY_NODE_FOLDER = auto()  #: such a path with `x-any-node: true`
    PROGRAM = auto()  #: such as /usr/bin/docker: it holds no data, but not every node may have it
    SYSTEM_PATH = auto()  #: such as /run or /etc/localtime, of which any node's will do
    OF_ONE_TASK = auto()  #: named after its task, so no later one finds it
    IN_CONTAINER = auto()  #: a tmpfs or an image


#: The kinds whose files a later task needs, and finds only on the same node.
LOCAL_DATA = (MountKind.VOLUME, MountKind.NODE_FOLDER)
#: The paths whose files a later task may miss. Guards count programs too, because only their paths mark them as such.
NODE_PATHS = (MountKind.NODE_FOLDER, MountKind.ANY_NODE_FOLDER, MountKind.PROGRAM)
#: The volumes without a name in the spec, which each task begins anew until one is written.
UNNAMED_VOLUMES = (MountKind.ANONYMOUS_VOLUME, MountKind.PROJECT_FOLDER)


def kind_of(mount: Mount) -> MountKind:
    """Return the kind of a mount."""
    if is_of_one_task(mount):
        return MountKind.OF_ONE_TASK
    if mount.type == Mount.TYPE_BIND:
        return _kind_of_bind(mount)
    if mount.type != Mount.TYPE_VOLUME:
        return MountKind.IN_CONTAINER
    if mount.source:
        return MountKind.VOLUME if is_local(mount) else MountKind.REMOTE_VOLUME
    return MountKind.PROJECT_FOLDER if mount.project_folder else MountKind.ANONYMOUS_VOLUME


def _kind_of_bind(mount: Mount) -> MountKind:
    path = data_folder(mount)
    if not path:
        return MountKind.SYSTEM_PATH
    if _OF_THE_SYSTEM.fullmatch(path):
        return MountKind.SYSTEM_PATH if mount.bind_any_node else MountKind.PROGRAM
    return MountKind.ANY_NODE_FOLDER if mount.bind_any_node else MountKind.NODE_FOLDER


def of_kind(mounts: Iterable[Mount], *kinds: MountKind) -> list[Mount]:
    """Return the mounts of these kinds."""
    return [mount for mount in mounts if kind_of(mount) in kinds]


def writable(mounts: Iterable[Mount], *kinds: MountKind) -> list[Mount]:
    """Return the mounts of these kinds that are not read-only."""
    return [mount for mount in mounts if not mount.read_only and kind_of(mount) in kinds]

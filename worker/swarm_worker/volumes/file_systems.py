"""Which paths of this machine lie on a file system of the network, and which do not outlast a boot."""

import re
from collections.abc import Iterable
from pathlib import Path

from swarm_api.files.machine_files import runs_in_image
from swarm_api.spec.host_paths import is_below, with_parents

_SHARED_TYPES = re.compile(r"nfs4?|cifs|smb3|ceph|lustre|gfs2|ocfs2|fuse\.(glusterfs|ceph-fuse|sshfs|juicefs|rclone)")
#: These give each change the time of this machine's kernel.
_LOCAL_TYPES = frozenset({"ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "bcachefs", "tmpfs", "overlay"})
#: By the Filesystem Hierarchy Standard, no program may count on the files in it.
_TMP = "/tmp"  # noqa: S108  # nothing is written there
_ESCAPE = re.compile(r"\\([0-7]{3})")


def read_mount_table() -> str:
    """Return the machine's /proc/mounts."""
    return Path("/proc/1/mounts" if runs_in_image() else "/proc/self/mounts").read_text(errors="replace")


def on_shared_file_systems(paths: Iterable[str], mount_table: str) -> set[str]:
    """Return the paths that lie on a file system of the network, by a table as /proc/mounts has it."""
    types = _types(mount_table)

    def type_of(path: str) -> str:
        return next(types[parent] for parent in with_parents(path) if parent in types)

    return {path for path in paths if _SHARED_TYPES.fullmatch(type_of(path))}


def is_temporary(path: str, mount_table: str) -> bool:
    """Say whether a boot may empty this path, which has no links: it is in memory, or a part of /tmp.

    A disk that is mounted below /tmp is no part of it.
    """
    types = _types(mount_table)
    point = next(parent for parent in with_parents(path) if parent in types)
    is_in_memory = types[point] in ("tmpfs", "ramfs")
    return is_in_memory or (is_below(path, _TMP) and is_below(_TMP, point))


def has_own_change_times(path: str, mount_table: str) -> bool:
    """Say whether this machine's clock marks every change in and below this path, which has no links."""
    types = _types(mount_table)
    point = next(parent for parent in with_parents(path) if parent in types)
    return all(kind in _LOCAL_TYPES for other, kind in types.items() if other == point or is_below(other, path))


def shared_mount_points(mount_table: str) -> set[str]:
    """Return where file systems of the network are mounted."""
    return {point for point, kind in _types(mount_table).items() if _SHARED_TYPES.fullmatch(kind)}


def _types(mount_table: str) -> dict[str, str]:
    types = {"/": ""}
    for line in filter(None, mount_table.split("\n")):
        _, point, kind, *_ = line.split(" ")
        types[_ESCAPE.sub(lambda code: chr(int(code[1], 8)), point)] = kind
    return types

"""Which paths of this machine lie on a file system of the network."""

import re
from collections.abc import Iterable
from pathlib import Path

from swarm_api.files.machine_files import runs_in_image
from swarm_api.spec.host_paths import with_parents

_SHARED_TYPES = re.compile(r"nfs4?|cifs|smb3|ceph|lustre|gfs2|ocfs2|fuse\.(glusterfs|ceph-fuse|sshfs|juicefs|rclone)")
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


def shared_mount_points(mount_table: str) -> set[str]:
    """Return where file systems of the network are mounted."""
    return {point for point, kind in _types(mount_table).items() if _SHARED_TYPES.fullmatch(kind)}


def _types(mount_table: str) -> dict[str, str]:
    types = {"/": ""}
    for line in filter(None, mount_table.split("\n")):
        _, point, kind, *_ = line.split(" ")
        types[_ESCAPE.sub(lambda code: chr(int(code[1], 8)), point)] = kind
    return types

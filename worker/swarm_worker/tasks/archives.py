"""Unpacks the large files and folders that were sent with a deploy (`swarm_api.spec.archives`).

A link becomes a copy of its file, so nothing that is written here can leave its folder.
"""

import os
import posixpath
from collections.abc import Mapping
from pathlib import Path

from swarm_api.spec.host_paths import canonical, is_below
from swarm_api.types_pb2 import FileArchive


def unpack(archive: FileArchive, root: Path) -> None:
    """Write the archive's file or folder to `root`."""
    for entry in archive.entries:
        if entry.link_target and not entry.data:
            continue
        path = root / os.fsdecode(entry.path)
        if entry.is_folder:
            path.mkdir(exist_ok=True)
        else:
            path.write_bytes(entry.data)
        os.chown(path, entry.uid, entry.gid)
        path.chmod(entry.mode & 0o777)
        if entry.modified_ns:
            os.utime(path, ns=(entry.modified_ns, entry.modified_ns))


def add_mount_points(root: Path, target: str, is_folder_at: Mapping[str, bool]) -> None:
    """Make places for the mounts inside the folder at `target`: the engine cannot, because it is read-only."""
    for inner, is_folder in is_folder_at.items():
        if not is_below(canonical(inner), canonical(target)):
            continue
        names = Path(posixpath.relpath(canonical(inner), canonical(target))).parts
        for depth in range(1, len(names) + 1):
            path = root.joinpath(*names[:depth])
            if depth == len(names) and not is_folder:
                path.touch()
            elif not path.exists():
                path.mkdir()
                path.chmod(0o755)

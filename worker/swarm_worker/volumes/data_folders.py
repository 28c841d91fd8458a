"""Which folders of the machine a backup may read, and a restore may replace."""

import errno
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from swarm_api.files.machine_files import on_machine, real_path, runs_in_image


def data_folder(path: str, state_dir: Path, *, follows_links: bool) -> Path:
    """Return where this program finds the folder, which need not exist."""
    real, state = real_path(path), state_dir.resolve()
    if real != os.path.normpath(path) and not follows_links:  # a container may have made the link
        raise OSError(errno.ELOOP, f"a symbolic link leads from it to {real!r}; mount that path instead")
    if state.is_relative_to(real) or Path(real).is_relative_to(state):
        raise OSError(errno.EPERM, "it has the node's own keys and state")
    folder = on_machine(real)
    if folder.exists() and not folder.is_dir():
        raise OSError(errno.ENOTDIR, "it is not a folder; mount the folder that it is in")
    return folder


@contextmanager
def replaceable_folder(path: str, state_dir: Path, *, follows_links: bool) -> Iterator[Path]:
    """Yield the folder, made if it is missing.  If the block fails, leave no empty one that could pass for data."""
    folder, real = data_folder(path, state_dir, follows_links=follows_links), real_path(path)
    if any(point.is_relative_to(real) for point in _mount_points()):
        raise OSError(
            errno.EXDEV, "a file system is mounted on it or in it; restore it under another name, and copy the files"
        )
    is_new = not folder.exists()
    folder.mkdir(parents=True, exist_ok=True)
    try:
        yield folder
    except BaseException:
        if is_new:
            with suppress(OSError):
                folder.rmdir()
        raise


def _mount_points() -> Iterator[Path]:
    for line in Path("/proc/1/mounts" if runs_in_image() else "/proc/self/mounts").read_bytes().split(b"\n")[:-1]:
        point = re.sub(rb"\\([0-7]{3})", lambda escape: bytes([int(escape[1], 8)]), line.split(b" ")[1])
        yield Path(os.fsdecode(point))

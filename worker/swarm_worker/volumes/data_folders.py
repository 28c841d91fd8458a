"""Which folders of the machine a backup may read, and a restore may replace."""

import errno
import os
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from swarm_api.files._presence import is_folder, is_there
from swarm_api.files.machine_files import on_machine, real_path, runs_in_image

from swarm_worker.volumes.entry_swap import undo_entry_swap
from swarm_worker.volumes.own_entries import half_swaps
from swarm_worker.volumes.staging import Staging


def data_folder(path: str, state_dir: Path, *, follows_links: bool) -> Path:
    """Return where this program finds the folder, which need not exist."""
    real, state = real_path(path), state_dir.resolve()
    if real != os.path.normpath(path) and not follows_links:  # a container may have made the link
        raise OSError(errno.ELOOP, f"a symbolic link leads from it to {real!r}; mount that path instead")
    if state.is_relative_to(real) or Path(real).is_relative_to(state):
        raise OSError(errno.EPERM, "it has the node's own keys and state")
    folder = on_machine(real)
    if is_there(folder) and not is_folder(folder):
        raise OSError(errno.ENOTDIR, "it is not a folder; mount the folder that it is in")
    return folder


@contextmanager
def replaceable_folder(path: str, state_dir: Path, *, follows_links: bool) -> Iterator[Path]:
    """Yield the folder, made if it is missing.  If the block fails, leave no empty one that could pass for data."""
    folder = data_folder(path, state_dir, follows_links=follows_links)
    if why := why_irreplaceable(path):
        raise OSError(errno.EXDEV, why)
    is_new = not is_there(folder)
    folder.mkdir(parents=True, exist_ok=True)
    try:
        yield folder
    except BaseException:
        if is_new:
            with suppress(OSError):
                folder.rmdir()
        raise


def why_irreplaceable(path: str) -> str:
    """Say why no restore can replace the folder's files, and what to do; empty if one can."""
    real = Path(real_path(path))
    for point in _mount_points():
        if real in point.parents:
            return (
                f"a file system is mounted in it, on {str(point)!r}; unmount that for the restore, "
                "or get the files or the dump with 'backups restore --as NAME'"
            )
    return ""


def is_mount_point(path: str) -> bool:
    """Say whether a file system, or a folder of one, is mounted at this path of the machine."""
    return Path(real_path(path)) in _mount_points()


def can_be_exchanged(path: str) -> bool:
    """Say whether a folder can change places with one next to it. NFS, for one, has no call for that."""
    if is_mount_point(path):
        return False
    try:
        with tempfile.TemporaryDirectory(prefix="restoring.", dir=on_machine(path).parent) as trial:
            staging = Staging(Path(trial, "data"), "next")
            staging.data.mkdir()
            staging.files.mkdir(parents=True)
            staging.exchange()
    except OSError:
        return False
    return True


def lasting_home(path: str) -> Path:
    """Return a folder outside a volume, to which the volume's folder at this path can be renamed."""
    volumes = Path(real_path(path)).parents[1]
    if is_mount_point(str(volumes)) or on_machine(volumes).stat().st_dev != on_machine(volumes.parent).stat().st_dev:
        return on_machine(volumes)
    return on_machine(volumes.parent)  # the engine takes each folder among its volumes for one


def undo_half_swaps(folder: Path) -> None:
    """Put back the old files of restores that broke off on another node, or whose disk came after the worker."""
    for name in half_swaps(folder):
        staging = Staging.inside(folder, name)
        undo_entry_swap(staging)
        staging.clear()


def _mount_points() -> Iterator[Path]:
    for line in Path("/proc/1/mounts" if runs_in_image() else "/proc/self/mounts").read_bytes().split(b"\n")[:-1]:
        point = re.sub(rb"\\([0-7]{3})", lambda escape: bytes([int(escape[1], 8)]), line.split(b" ")[1])
        yield Path(os.fsdecode(point))

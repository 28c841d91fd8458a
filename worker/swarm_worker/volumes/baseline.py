"""Tells whether any name, inode or change time in a volume or folder differs from what it was at one moment.

Each such change gives a file, or the folder around it, the present time as its change time, which no program can set.
So the earlier reading is mostly the kernel's clock, and takes no longer for a million files than for one. Only the
folders in which the engine is about to make mount points are listed, because that changes their times.
"""

import os
import posixpath
import stat
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from swarm_api.files.machine_files import on_machine, real_path

from swarm_worker.volumes.file_systems import has_own_change_times, read_mount_table
from swarm_worker.volumes.reader import CLOCK_OF_FILES, walk

_SECOND_NS = 10**9
_CLOCK_NOISE_NS = 10**6  # two clocks are not read in the same instant


class _Listing(NamedTuple):
    """What the change time of a folder stands for."""

    inode: int
    access: tuple[int, int, int]
    entries: frozenset[tuple[bytes, int]]  # names with inodes


@dataclass(frozen=True, slots=True)
class Baseline:
    """A folder or file as it was at one moment."""

    path: Path
    inode: tuple[int, int]
    taken_ns: int
    booted_ns: int  # differs once the clock has been set
    to_make: frozenset[bytes]  # the mount points that were missing, and the missing folders around them
    listings: Mapping[bytes, _Listing]  # of the folders that get those

    def is_unchanged(self, deadline_s: float) -> bool:
        """Read the folder until this time of the monotonic clock at most. In doubt it has changed."""
        if _booted_ns() < self.booted_ns - _CLOCK_NOISE_NS:
            return False
        try:
            for file in walk(bytes(self.path)):
                if time.monotonic() > deadline_s or not self._is_as_before(file.path, file.status):
                    return False
            return _inode_of(self.path) == self.inode
        except OSError:
            return False

    def _is_as_before(self, path: bytes, status: os.stat_result) -> bool:
        if path in self.to_make:
            return stat.S_ISDIR(status.st_mode) or (stat.S_ISREG(status.st_mode) and not status.st_size)
        if path in self.listings:
            return _listing_of(self.path, path, self.to_make) == self.listings[path]
        has_whole_seconds = status.st_ctime_ns % _SECOND_NS == 0  # as on ext4 with small inodes
        latest_ns = status.st_ctime_ns + (_SECOND_NS - 1 if has_whole_seconds else 0)
        return latest_ns < self.taken_ns


def take_baseline(path: str, mount_points: Iterable[str] = ()) -> Baseline | None:
    """Note how this path of the machine is now; None if a change would not show. `mount_points` are relative to it."""
    real = real_path(path)
    root = on_machine(real)
    try:
        if not has_own_change_times(real, read_mount_table()):
            return None
        booted_ns = _booted_ns()
        taken_ns = time.clock_gettime_ns(CLOCK_OF_FILES)
        to_make = frozenset(part for point in mount_points for part in _missing_parts(root, os.fsencode(point)))
        around = {posixpath.dirname(part) for part in to_make} - to_make
        listings = {folder: _listing_of(root, folder, to_make) for folder in around}
        return Baseline(root, _inode_of(root), taken_ns, booted_ns, to_make, listings)
    except OSError:
        return None


def _missing_parts(root: Path, path: bytes) -> list[bytes]:
    missing = []
    while path and not os.path.lexists(root / os.fsdecode(path)):
        missing.append(path)
        path = posixpath.dirname(path)
    return missing


def _listing_of(root: Path, folder: bytes, left_out: frozenset[bytes]) -> _Listing:
    path = root / os.fsdecode(folder)
    status = path.lstat()
    with os.scandir(bytes(path)) as found:
        kept = (one for one in found if posixpath.join(folder, one.name) not in left_out)
        entries = frozenset((one.name, one.inode()) for one in kept)
    return _Listing(status.st_ino, (status.st_mode, status.st_uid, status.st_gid), entries)


def _inode_of(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_dev, status.st_ino


def _booted_ns() -> int:
    return time.time_ns() - time.monotonic_ns()

"""Copies of the files that a backup could not read in peace.

They all lie in one file without a name, so no container can reach them, and they vanish if the worker dies.
"""

import errno
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, NamedTuple

from swarm_api.defaults import MIN_FREE_DISK_BYTES
from swarm_api.streams.volume_chunks import parts_of
from swarm_api.volumes_pb2 import FilePart

from swarm_worker.libc import copy_range
from swarm_worker.volumes.reader import data_extents, read_exactly

_BLOCK_BYTES = 4096  # a file system that can share blocks between files needs them aligned
_STEP_BYTES = 8 * 2**20
_FULL = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EROFS)


class NoRoomError(Exception):
    """The disk cannot spare the room for a copy."""


class Copy(NamedTuple):
    """Where the data of one file are."""

    start: int
    capacity_bytes: int
    taken_bytes: int  #: of the disk
    size_bytes: int
    is_sparse: bool
    extents: list[tuple[int, int]]


def spare_bytes(disk: Path) -> int:
    """Return how much copies may take. The other half of the free room is for the tasks."""
    return max(shutil.disk_usage(disk).free - MIN_FREE_DISK_BYTES, 0) // 2


class Aside:
    """The copies on one disk."""

    def __init__(self, disk: Path) -> None:
        self._disk = disk
        self._left_bytes = spare_bytes(disk)
        self._end = 0
        self._file: IO[bytes] | None = None

    def copy(self, handle: int, size: int, earlier: Copy | None, go_on: Callable[[], None]) -> Copy:
        """Copy an open file, over its earlier copy if it fits there. `go_on` may raise. Raises NoRoomError."""
        is_sparse, found = data_extents(handle, size)
        extents = list(found)
        if earlier is None or earlier.capacity_bytes < size:
            room_to_grow = size // 8  # a hole, until it is needed
            earlier = Copy(self._end, _in_blocks(size + room_to_grow), 0, 0, is_sparse=False, extents=[])
            self._end += earlier.capacity_bytes
        taken_bytes = max(earlier.taken_bytes, _in_blocks(sum(length for _, length in extents)))
        self._left_bytes -= taken_bytes - earlier.taken_bytes
        if self._left_bytes < 0:
            raise NoRoomError
        try:
            for start, length in extents:
                for offset in range(start, start + length, _STEP_BYTES):
                    go_on()
                    self._copy_range(handle, offset, min(_STEP_BYTES, start + length - offset), earlier.start)
        except OSError as error:
            if error.errno in _FULL:
                raise NoRoomError from error
            raise
        return Copy(earlier.start, earlier.capacity_bytes, taken_bytes, size, is_sparse, extents)

    def parts(self, part: FilePart, copy: Copy) -> Iterator[FilePart]:
        """Return the parts of a file with the data of this copy."""

        def read(offset: int, length: int) -> bytes:
            return read_exactly(self._handle(), copy.start + offset, length)

        part.size_bytes, part.is_sparse = copy.size_bytes, copy.is_sparse
        return parts_of(part, copy.extents, read)

    def close(self) -> None:
        """Give the room back."""
        if self._file is not None:
            self._file.close()

    def _copy_range(self, source: int, offset: int, length: int, shift: int) -> None:
        target = self._handle()
        if copy_range(source, offset, length, target, shift + offset):
            return
        data, written = memoryview(read_exactly(source, offset, length)), 0
        while written < length:
            written += os.pwrite(target, data[written:], shift + offset + written)

    def _handle(self) -> int:
        if self._file is None:
            self._file = tempfile.TemporaryFile(dir=self._disk)  # noqa: SIM115 - `close` closes it
        return self._file.fileno()


def _in_blocks(size: int) -> int:
    return size + -size % _BLOCK_BYTES

"""Reads a folder into chunks.  The same files always give the same chunks.

A container may change the folder meanwhile, and put a link to the node's own files where a folder was.  So no path is
ever resolved: each name is opened once, in its open parent and without following it, and everything else is asked of
that handle.
"""

import errno
import hashlib
import os
import stat
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from swarm_api.streams.volume_chunks import chunks_of, parts_of
from swarm_api.volumes_pb2 import FilePart, VolumeChunk

from swarm_worker.volumes.own_entries import RESTORES

MAX_DEPTH = 256  # of folders in folders
#: The engine sets this one, by the policy of its node.
NODE_ATTRIBUTE = b"security.selinux"
_LEFT_OUT = RESTORES.encode()
_BLOCK_BYTES = 512  # the unit of st_blocks
CLOCK_OF_FILES = 5  # CLOCK_REALTIME_COARSE, which lags behind the exact one


class ChangedError(OSError):
    """Files changed while they were read."""


@dataclass
class Changes:
    """How many files changed or vanished while a folder was read.  A renamed or deleted folder counts as one."""

    changed: int = 0
    vanished: int = 0


class File(NamedTuple):
    """An entry of a folder, while `walk` has it open."""

    path: bytes
    handle: int
    status: os.stat_result

    @property
    def version(self) -> bytes:
        """Differs after any change to the file."""
        return b"%s\0%d %d %d\0" % (self.path, self.status.st_ino, self.status.st_ctime_ns, self.status.st_size)


def read_folder(folder: Path, *, live: bool = False, changes: Changes | None = None) -> Generator[VolumeChunk]:
    """The folder as it was at one moment; else ChangedError in place of the last chunk, unless `live`.

    What `live` accepts is counted in `changes`.
    """
    with closing(_all_parts(folder, changes, live=live)) as parts:
        yield from chunks_of(parts)


def fingerprint(folder: Path) -> str:
    """Differs after any change to the folder's files."""
    digest = hashlib.sha256()
    for file in walk(bytes(folder)):
        digest.update(file.version)
    return digest.hexdigest()


def disk_usage(folder: Path) -> int:
    """The bytes that the folder takes on its disk, as `du` counts them."""
    links = ((file.status, 1 if is_folder(file) else file.status.st_nlink or 1) for file in walk(bytes(folder)))
    return sum(status.st_blocks * _BLOCK_BYTES // count for status, count in links)


@contextmanager
def opened(name: bytes | str, flags: int, parent: int | None = None) -> Iterator[int]:
    """A file descriptor, closed after the block."""
    handle = os.open(name, flags, 0o600, dir_fd=parent)
    try:
        yield handle
    finally:
        os.close(handle)


def path_of(handle: int) -> bytes:
    """A path that leads to exactly the open file, also if that is a symbolic link."""
    return b"/proc/self/fd/%d" % handle


def _all_parts(folder: Path, changes: Changes | None, *, live: bool) -> Generator[FilePart]:
    began_ns = time.clock_gettime_ns(CLOCK_OF_FILES)
    before = hashlib.sha256()
    first_names: dict[tuple[int, int], bytes] = {}
    for file in walk(bytes(folder), changes=changes):
        before.update(file.version)
        part = described(file)
        is_linked = file.status.st_nlink > 1 and not is_folder(file)
        inode = (file.status.st_dev, file.status.st_ino)
        if is_linked and first_names.setdefault(inode, file.path) != file.path:
            part.same_as = first_names[inode]
        if stat.S_ISREG(part.mode) and not part.same_as:
            yield from _with_data(file, part)
        else:
            yield part
    if not live and before.hexdigest() != fingerprint(folder):
        raise ChangedError(errno.EBUSY, "its files changed while they were read")
    if changes is not None:
        changes.changed = _count_changed(folder, began_ns, before.hexdigest())


def _count_changed(folder: Path, since_ns: int, as_read: str) -> int:
    """Count the files that changed since that time.  A folder counts if no changed file in it explains its change."""
    digest, count = hashlib.sha256(), 0
    explained: set[bytes] = set()
    for file in walk(bytes(folder)):
        digest.update(file.version)
        if file.status.st_ctime_ns >= since_ns:
            count += file.path not in explained
            explained.add(file.path.rpartition(b"/")[0])
        explained.discard(file.path)
    return 0 if digest.hexdigest() == as_read else max(count, 1)  # a file server has a clock of its own


def walk(
    name: bytes,
    parent: int | None = None,
    path: bytes = b"",
    changes: Changes | None = None,
    skips: Callable[[bytes], bool] = lambda _: False,
) -> Iterator[File]:
    """What is in a folder by name, then the folder.  A handle is open until the next file is asked for."""
    if path.count(b"/") >= MAX_DEPTH:
        raise OSError(errno.ELOOP, f"it has more than {MAX_DEPTH} levels of folders")
    try:
        handle = os.open(name, os.O_PATH | (0 if parent is None else os.O_NOFOLLOW), dir_fd=parent)
    except FileNotFoundError:
        if parent is None:
            raise
        if changes is not None:
            changes.vanished += 1
        return  # deleted since its folder was listed
    try:
        file = File(path, handle, os.fstat(handle))
        if is_folder(file):
            for child in _children(handle, changes):
                child_path = path + b"/" + child if path else child
                if child != _LEFT_OUT and not skips(child_path):
                    yield from walk(child, handle, child_path, changes, skips)
        yield file
    finally:
        os.close(handle)


def _children(handle: int, changes: Changes | None) -> Iterator[bytes]:
    """Yield the names in a folder.  If files vanish meanwhile, new names follow: they may have been renamed."""
    vanished = changes.vanished if changes else 0
    names = sorted(os.listdir(path_of(handle)))  # noqa: PTH208 - names are bytes
    yield from names
    if changes and changes.vanished > vanished:
        yield from sorted(set(os.listdir(path_of(handle))).difference(names))  # noqa: PTH208 - as above


def is_folder(file: File) -> bool:
    """Say whether it is a folder, and no link to one."""
    return stat.S_ISDIR(file.status.st_mode)


def described(file: File) -> FilePart:
    """Return all of a file but its data."""
    status = file.status
    part = FilePart(path=file.path, mode=status.st_mode, uid=status.st_uid, gid=status.st_gid, device=status.st_rdev)
    part.modified_ns = max(-(2**63), min(status.st_mtime_ns, 2**63 - 1))  # ext4 has times after the year 2262
    if stat.S_ISLNK(status.st_mode):
        part.link_target = os.readlink(b"", dir_fd=file.handle)
    for name in sorted(map(os.fsencode, os.listxattr(path_of(file.handle)))):
        if name != NODE_ATTRIBUTE:
            part.attributes.add(name=name, value=os.getxattr(path_of(file.handle), name))
    return part


def _with_data(file: File, part: FilePart) -> Iterator[FilePart]:
    with opened(path_of(file.handle), os.O_RDONLY) as handle:
        yield from parts_with_data(handle, file.status.st_size, part)


def parts_with_data(handle: int, size: int, part: FilePart) -> Iterator[FilePart]:
    """Return the parts of a regular file that is open for reading."""
    part.size_bytes = size
    part.is_sparse, extents = data_extents(handle, size)
    return parts_of(part, extents, lambda offset, length: read_exactly(handle, offset, length))


def data_extents(handle: int, size: int) -> tuple[bool, Iterable[tuple[int, int]]]:
    """Return whether a file has holes, and the offsets and lengths of its data."""
    is_sparse = _seek(handle, 0, os.SEEK_HOLE, size) < size
    return is_sparse, _extents(handle, size) if is_sparse else [(0, size)]


def read_exactly(handle: int, offset: int, length: int) -> bytes:
    """Exactly so many bytes; zeros where the file has shrunk."""
    data = os.pread(handle, length, offset)
    while len(data) < length and (more := os.pread(handle, length - len(data), offset + len(data))):
        data += more
    return data.ljust(length, b"\0")


def _extents(handle: int, size: int) -> Iterator[tuple[int, int]]:
    end = 0
    while (start := _seek(handle, end, os.SEEK_DATA, size)) < size:
        end = _seek(handle, start, os.SEEK_HOLE, size)
        yield start, end - start


def _seek(handle: int, offset: int, whence: int, size: int) -> int:
    """Where the next data or hole begins; `size` if there is none before that."""
    try:
        return min(os.lseek(handle, offset, whence), size)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return size

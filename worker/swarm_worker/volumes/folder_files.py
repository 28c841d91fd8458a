"""Reads and writes single files in the volume of a project's folder.

Containers write these volumes, and this process is root. So no link is ever followed.
"""

import errno
import hashlib
import os
import posixpath
import shutil
import stat
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Literal, NamedTuple

from swarm_api.spec._sent_files import BYTECODE_FOLDER, FOLDER, LIST_NAME, SQLITE, Entry, file_digest, link_digest
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES
from swarm_api.spec.project_folders import SQLITE_HEADER

from swarm_worker.core.sent_files import ABSENT
from swarm_worker.volumes.reader import opened, path_of
from swarm_worker.volumes.staging import sync_file_system

#: A container has put something else in the way.
OBSTACLES = frozenset({errno.ENOTDIR, errno.EISDIR, errno.ENOTEMPTY, errno.EEXIST, errno.ELOOP, errno.EBUSY})
_OTHER = "other"  # the digest of what no deploy can have sent
_PARTIAL = ".raftswarm-partial"
_BLOCK_BYTES = 2**20
_MAX_SINGLE_SYNCS = 50  # one call for the file system is faster for more, but waits for all other programs' writes
_FOR_READING = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
_FOR_WRITING = os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK
_AS_FOLDER = os.O_RDONLY | os.O_NOFOLLOW | os.O_DIRECTORY


class Access(NamedTuple):
    """Who may do what with a file."""

    uid: int
    gid: int
    mode: int


def read_regular(name: str, parent: int | None, limit_bytes: int) -> bytes | None:
    """Return a file's first bytes; None if it is no regular file."""
    if not stat.S_ISREG(os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode):
        return None
    with os.fdopen(os.open(name, _FOR_READING, dir_fd=parent), "rb") as file:
        status = os.fstat(file.fileno())
        return file.read(min(limit_bytes, status.st_size)) if stat.S_ISREG(status.st_mode) else None


def digest_at(path: str, name: str, parent: int) -> str:
    """Return the digest of the entry `name` of an open folder, which has this path in the volume."""
    status = os.stat(name, dir_fd=parent, follow_symlinks=False)
    if stat.S_ISDIR(status.st_mode):
        return FOLDER
    if stat.S_ISLNK(status.st_mode):
        return link_digest(path, os.readlink(os.fsencode(name), dir_fd=parent))
    if status.st_size > MAX_ARCHIVE_BYTES:
        return SQLITE + _OTHER if read_regular(name, parent, len(SQLITE_HEADER)) == SQLITE_HEADER else _OTHER
    data = read_regular(name, parent, MAX_ARCHIVE_BYTES)
    return _OTHER if data is None else file_digest(path, data)


def entries(folder: Path, enters: Callable[[str], bool], below: str = "") -> Iterator[tuple[str, str, int]]:
    """Yield the path, the name and the open parent of each entry that may be data, in the folders that it `enters`."""
    with _opened_folder(folder, below) as top:
        for inner, folders, names, parent in os.fwalk(dir_fd=top):
            prefix = posixpath.join(below, inner[len("./") :], "")
            found = [name for name in (*folders, *names) if name not in (BYTECODE_FOLDER, _PARTIAL)]
            folders[:] = [name for name in folders if name != BYTECODE_FOLDER and enters(prefix + name)]
            yield from ((prefix + name, name, parent) for name in found if prefix + name != LIST_NAME)


@contextmanager
def _opened_folder(root: Path, path: str, *, create: bool = False) -> Iterator[int]:
    """Open a folder of the volume. Those that it has to create take the owner and mode of their parents."""
    with ExitStack() as handles:
        handle = handles.enter_context(opened(bytes(root), os.O_RDONLY | os.O_DIRECTORY))
        for name in filter(None, path.split("/")):
            if create:
                with suppress(FileExistsError):
                    os.mkdir(name, dir_fd=handle)
                    _set_access(name, handle, _access_of(os.fstat(handle)))
            handle = handles.enter_context(opened(name, _AS_FOLDER, handle))
        yield handle


class FolderFiles:
    """The files of one volume, by relative paths. All methods raise OSError."""

    def __init__(self, root: Path, is_mount_point: Callable[[str], bool] = lambda _: False) -> None:
        """An empty file at a mount point is the node's own, and counts as absent."""
        self._root = root
        self._is_mount_point = is_mount_point

    def digest(self, path: str) -> str:
        """Return the digest of what is at the path."""
        with suppress(FileNotFoundError, NotADirectoryError), self._parent_of(path) as (parent, name):
            found = digest_at(path, name, parent)
            return ABSENT if found == file_digest(path, b"") and self._is_mount_point(path) else found
        return ABSENT

    def whole_digest(self, path: str) -> str:
        """Return the digest of a file of any size, or of a link."""
        status = self.status(path)
        if status is None or not stat.S_ISREG(status.st_mode):
            return self.digest(path)
        with self._opened_file(path, _FOR_READING, "rb") as file:
            digest = hashlib.sha256()
            while block := file.read(_BLOCK_BYTES):
                digest.update(block)
        return digest.hexdigest()[:20]

    def files_below(self, folder: str) -> Iterator[str]:
        """Yield the paths of the files and links in a folder, at any depth."""
        with suppress(FileNotFoundError, NotADirectoryError):
            for path, name, parent in entries(self._root, lambda _: True, folder):
                with suppress(FileNotFoundError):
                    kind = stat.S_IFMT(os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode)
                    if kind in (stat.S_IFREG, stat.S_IFLNK):
                        yield path

    def folders(self) -> list[str]:
        """Return the paths of all folders."""
        found = ((path, self.status(path)) for path, *_ in entries(self._root, lambda _: True))
        return [path for path, status in found if status and stat.S_ISDIR(status.st_mode)]

    def is_same_in(self, other: "FolderFiles", path: str) -> bool:
        """Say whether another tree has the same file or link at the path, with the same mode."""
        mine, theirs = self.status(path), other.status(path)
        if not (mine and theirs) or (mine.st_mode, mine.st_size) != (theirs.st_mode, theirs.st_size):
            return False
        if not stat.S_ISREG(mine.st_mode):
            return self.digest(path) == other.digest(path)
        with (
            suppress(OSError),
            self._parent_of(path) as (parent, name),
            other._parent_of(path) as (other_parent, _),
            opened(name, _FOR_READING, parent) as one,
            opened(name, _FOR_READING, other_parent) as two,
        ):
            offsets = range(0, mine.st_size, _BLOCK_BYTES)
            return all(os.pread(one, _BLOCK_BYTES, at) == os.pread(two, _BLOCK_BYTES, at) for at in offsets)
        return False

    def children(self, folder: str) -> list[str]:
        """Return the paths of what lies directly in a folder."""
        with _opened_folder(self._root, folder) as handle:
            return [posixpath.join(folder, name) for name in os.listdir(handle)]  # noqa: PTH208 - it is no path

    def status(self, path: str) -> os.stat_result | None:
        """Return what the file system says of the path itself; None if there is nothing."""
        with suppress(FileNotFoundError, NotADirectoryError), self._parent_of(path) as (parent, name):
            return os.stat(name, dir_fd=parent, follow_symlinks=False)
        return None

    def access(self, path: str) -> Access | None:
        """Return the owner and mode of a file or folder; None for a link, and if there is nothing."""
        with suppress(FileNotFoundError, NotADirectoryError), self._parent_of(path) as (parent, name):
            status = os.stat(name, dir_fd=parent, follow_symlinks=False)
            return None if stat.S_ISLNK(status.st_mode) else _access_of(status)
        return None

    def set_access(self, path: str, access: Access) -> None:
        """Change an owner and a mode."""
        with self._parent_of(path) as (parent, name):
            _set_access(name, parent, access)

    def make_folder(self, path: str) -> Access:
        """Create a folder and its parents if they are missing. Return its owner and mode."""
        with _opened_folder(self._root, path, create=True) as handle:
            return _access_of(os.fstat(handle))

    def make_empty_file(self, path: str) -> None:
        """Create a file to mount another one on, unless something is there."""
        with suppress(FileExistsError), self._parent_of(path) as (parent, name):
            os.close(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644, dir_fd=parent))

    def write(self, path: str, entry: Entry, access: Access, modified_ns: int, *, is_synced: bool) -> None:
        """Put a file or link in the place of another as a whole, or create a folder. A time of 0 means now."""
        if entry.is_folder:
            self.make_folder(path)
            self.set_access(path, access)
            return
        with self._parent_of(path, create=True) as (parent, name):
            with suppress(FileNotFoundError):
                os.unlink(_PARTIAL, dir_fd=parent)
            if entry.link_target:
                os.symlink(entry.link_target, _PARTIAL, dir_fd=parent)
            else:
                _write_new(parent, entry.data, is_synced=is_synced)
            _set_access(_PARTIAL, parent, access)
            if modified_ns:
                os.utime(_PARTIAL, ns=(modified_ns, modified_ns), dir_fd=parent, follow_symlinks=False)
            os.rename(_PARTIAL, name, src_dir_fd=parent, dst_dir_fd=parent)

    def remove_bytecode(self, folder: str) -> None:
        """Remove what Python has made of the files in a folder."""
        with _opened_folder(self._root, folder) as handle:
            shutil.rmtree(BYTECODE_FOLDER, dir_fd=handle, ignore_errors=True)

    def remove_empty_folder(self, path: str) -> None:
        """Remove a folder that has nothing in it but bytecode."""
        self.remove_bytecode(path)
        with self._parent_of(path) as (parent, name):
            os.rmdir(name, dir_fd=parent)

    def move_to(self, other: "FolderFiles", path: str, *, is_synced: bool = True) -> None:
        """Move what is at the path to the same path of another tree on this file system."""
        with self._parent_of(path) as (parent, name), other._parent_of(path, create=True) as (target, _):
            os.rename(name, name, src_dir_fd=parent, dst_dir_fd=target)
            if is_synced:
                os.fsync(target)

    def copy_to(self, other: "FolderFiles", path: str) -> None:
        """Give another tree a copy of a regular file, as a whole."""
        partial = posixpath.join(posixpath.dirname(path), _PARTIAL)
        with (
            self._opened_file(path, _FOR_READING, "rb") as source,
            other._opened_file(partial, _FOR_WRITING | os.O_CREAT | os.O_TRUNC, "wb") as target,
        ):
            _copy(source, target)
        with other._parent_of(path) as (parent, name):
            os.rename(_PARTIAL, name, src_dir_fd=parent, dst_dir_fd=parent)
            os.fsync(parent)

    def truncate(self, path: str) -> None:
        """Make a regular file empty."""
        with self._opened_file(path, _FOR_WRITING, "wb") as file:
            file.truncate(0)

    def pour_into(self, other: "FolderFiles", path: str) -> None:
        """Move a regular file's content into the empty file that another tree has at the same path."""
        with (
            self._opened_file(path, _FOR_READING, "rb") as source,
            other._opened_file(path, _FOR_WRITING, "wb") as target,
        ):
            _copy(source, target)
        with self._parent_of(path) as (parent, name):
            os.unlink(name, dir_fd=parent)

    def sync(self, paths: Collection[str]) -> None:
        """Have these paths on the disk before the list names them: a file that a power cut spoils looks written."""
        if len(paths) > _MAX_SINGLE_SYNCS:
            sync_file_system(self._root)
            return
        for path in {*paths, *map(posixpath.dirname, paths)}:
            with suppress(OSError), self._parent_of(path) as (parent, name):  # it may be gone, or a link
                kind = stat.S_IFMT(os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode)
                if kind in (stat.S_IFREG, stat.S_IFDIR):
                    with opened(name, _FOR_READING, parent) as handle:
                        os.fsync(handle)

    @contextmanager
    def _opened_file(self, path: str, flags: int, mode: Literal["rb", "wb"]) -> Iterator[BinaryIO]:
        with (
            self._parent_of(path) as (parent, name),
            os.fdopen(os.open(name, flags, 0o600, dir_fd=parent), mode) as file,
        ):
            if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                raise FileExistsError(errno.EEXIST, "it is no regular file any more", path)
            yield file

    @contextmanager
    def _parent_of(self, path: str, *, create: bool = False) -> Iterator[tuple[int, str]]:
        parent, name = posixpath.split(path)
        with _opened_folder(self._root, parent, create=create) as handle:
            yield handle, name or "."


def _copy(source: BinaryIO, target: BinaryIO) -> None:
    """Write a file's content, owner, mode and time to the disk."""
    status = os.fstat(source.fileno())
    shutil.copyfileobj(source, target, _BLOCK_BYTES)
    target.flush()
    os.fchown(target.fileno(), status.st_uid, status.st_gid)
    os.fchmod(target.fileno(), _access_of(status).mode)
    os.utime(target.fileno(), ns=(status.st_atime_ns, status.st_mtime_ns))
    os.fsync(target.fileno())


def _write_new(parent: int, data: bytes, *, is_synced: bool) -> None:
    with os.fdopen(os.open(_PARTIAL, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent), "wb") as file:
        file.write(data)
        if is_synced:
            file.flush()
            os.fsync(file.fileno())


def _access_of(status: os.stat_result) -> Access:
    return Access(status.st_uid, status.st_gid, status.st_mode & 0o777)


def _set_access(name: str, parent: int, access: Access) -> None:
    with opened(name, os.O_PATH | os.O_NOFOLLOW, parent) as handle:
        os.chown(path_of(handle), access.uid, access.gid)
        if not stat.S_ISLNK(os.fstat(handle).st_mode):
            os.chmod(path_of(handle), access.mode & 0o777)  # noqa: PTH101 - the path is bytes

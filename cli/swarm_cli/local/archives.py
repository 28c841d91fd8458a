"""Files of this machine as tar archives, and archives from containers as files here.

Theory of operation
    Both directions follow `docker cp`: what is copied keeps its name in a folder that exists, and takes the name of a
    target that does not (`placed`).

    A container's archive is not trusted.  Its links are made as they are, but nothing is written through them, nor
    outside of the target; devices are left out, and so are the bits that give a file its owner's rights.
"""

import io
import os
import posixpath
import stat
import sys
import tarfile
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from swarm_api.streams.payloads import CHUNK_BYTES

from swarm_cli.errors import CliError, InputError
from swarm_cli.render.output import echo

_BLOCK = tarfile.BLOCKSIZE


@dataclass(frozen=True, slots=True)
class Place:
    """A path at either end, and what is there."""

    path: str
    exists: bool = True
    is_folder: bool = False

    @property
    def parts(self) -> tuple[str, str]:
        """The folder, and the name in it."""
        folder, name = posixpath.split(self.path.rstrip("/") or "/")
        return folder or ".", name or "/"

    @property
    def must_be_folder(self) -> bool:
        """Whether its text says so."""
        return self.path.endswith(("/", "/."))


def placed(source: Place, target: Place) -> tuple[str, str]:
    """In which folder to extract the source's archive, and what its top entry is called there.

    An empty name: it keeps its own.  InputError when the target cannot take the source.
    """
    if target.exists and target.is_folder:
        return target.path, ""
    if target.exists and source.is_folder:
        raise InputError(f"{target.path} is not a folder, so the folder {source.path} cannot be copied there.")
    if target.must_be_folder and not source.is_folder:
        raise InputError(f"There is no folder {target.path}; create it first, or leave out the slash for a file.")
    return target.parts


def local_place(path: str) -> Place:
    """A path of this machine."""
    return Place(path, os.path.lexists(path), Path(path).is_dir())


# Out of this machine


def packed(path: str, name: str, *, follow: bool, keep_owner: bool) -> Iterator[bytes]:
    """A file or folder as a tar archive with this name at its top, in chunks."""
    with tarfile.open(fileobj=io.BytesIO(), mode="w", dereference=False) as made:  # knows which files are hard links
        for file, entry in _entries(path, name, follow=follow):
            made.dereference = follow and file == path
            info = made.gettarinfo(file, entry)
            if info is None:
                continue  # a socket
            if not keep_owner:
                info.uid = info.gid = 0
                info.uname = info.gname = ""
            yield info.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")
            if info.isreg():
                yield from _content(file, info.size)
    yield bytes(2 * _BLOCK)


def _entries(path: str, name: str, *, follow: bool) -> Iterator[tuple[str, str]]:
    """Every file below a path, and its name in the archive."""
    yield path, name
    if not Path(path).is_dir() or (Path(path).is_symlink() and not follow and not path.endswith("/")):
        return
    for folder, folders, files in os.walk(path, onerror=_refuse):
        inner = posixpath.normpath(posixpath.join(name, os.path.relpath(folder, path)))
        yield from ((posixpath.join(folder, one), posixpath.join(inner, one)) for one in sorted(folders + files))


def _refuse(error: OSError) -> None:
    raise error


def _content(file: str, size: int) -> Iterator[bytes]:
    """Exactly so many bytes of a file, and what fills the last block."""
    left = size
    with Path(file).open("rb") as source:
        while left:
            data = source.read(min(left, CHUNK_BYTES))
            if not data:
                raise CliError(f"{file} became shorter while it was copied; copy it again.")
            left -= len(data)
            yield data
    if size % _BLOCK:
        yield bytes(_BLOCK - size % _BLOCK)


# Into this machine


class _Chunks(io.RawIOBase):
    """An iterator of chunks as a file that seeks only forward; tarfile's own mode for streams copies much more."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._chunks = iter(chunks)
        self._rest = memoryview(b"")
        self._position = 0

    def read(self, size: int = -1) -> bytes:
        parts = []
        while size:
            if not self._rest:
                if (chunk := next(self._chunks, None)) is None:
                    # An engine that cannot read a file just stops; between two files, tarfile would call that the end.
                    raise tarfile.StreamError("its end is missing")
                self._rest = memoryview(chunk)
            part = self._rest[:size] if size > 0 else self._rest
            parts.append(part)
            self._rest, self._position, size = self._rest[len(part) :], self._position + len(part), size - len(part)
        return b"".join(parts)

    def tell(self) -> int:
        return self._position

    def seek(self, position: int, whence: int = os.SEEK_SET) -> int:
        if whence != os.SEEK_SET or position < self._position:
            raise tarfile.StreamError("seeking backwards is not allowed")
        while self.read(min(position - self._position, CHUNK_BYTES)):
            continue
        return self._position


def pass_on(chunks: Iterable[bytes], write: Callable[[bytes], object]) -> None:
    """Write a container's archive as it is; CliError when it turns out to be damaged."""

    def written() -> Iterator[bytes]:
        for chunk in chunks:
            write(chunk)
            yield chunk

    passing = written()
    with _opened(passing) as tar:
        tar.getmembers()
    deque(passing, maxlen=0)  # the rest of its end


def top_entry(path: str) -> str:
    """The name at the top of the archive of a path from the root; "." for a folder's content.

    The node is not asked: it could name any file of the target folder.
    """
    if Place(path).parts[1] == ".":
        return "."
    return posixpath.basename(posixpath.normpath(f"/{path}")) or "."


def unpack(chunks: Iterable[bytes], folder: str, own_name: str, name: str, *, keep_owner: bool) -> None:
    """Extract a container's archive; its top entry `own_name` gets the name `name`, unless that is empty."""
    root = Path(folder).resolve()
    folders: list[tarfile.TarInfo] = []
    with _opened(chunks) as tar:
        for entry in tar:
            entry.name = _inside(root, entry.name, own_name, name)
            if entry.islnk():
                entry.linkname = _inside(root, entry.linkname, own_name, name)
            if entry.ischr() or entry.isblk() or entry.isfifo():
                echo(f"Left out: {entry.name} is not a file.", err=True)
                continue
            entry.mode &= ~(stat.S_ISUID | stat.S_ISGID)
            if not keep_owner:
                entry.uid, entry.gid, entry.uname, entry.gname = os.geteuid(), os.getegid(), "", ""
            if entry.isdir():
                folders.append(entry)
            _make_room(root / entry.name, entry)
            _extract(tar, entry, root)
        for entry in reversed(folders):  # now that nothing more is written to them
            if keep_owner:
                tar.chown(entry, str(root / entry.name), numeric_owner=True)
            (root / entry.name).chmod(entry.mode)
            os.utime(root / entry.name, (entry.mtime, entry.mtime))


@contextmanager
def _opened(chunks: Iterable[bytes]) -> Iterator[tarfile.TarFile]:
    try:
        with tarfile.open(fileobj=_Chunks(chunks), mode="r:") as tar:
            tar.extraction_filter = _unchanged
            tar.copybufsize = CHUNK_BYTES  # type: ignore[attr-defined]
            yield tar
    except tarfile.TarError as error:
        raise CliError(f"The container's archive is damaged ({error}); copy it again.") from error


def _extract(tar: tarfile.TarFile, entry: tarfile.TarInfo, root: Path) -> None:
    """Make one entry.

    Links are not left to tarfile: it sets the mode and owner of a hard link through a symbolic one, and in place of a
    link that it cannot make, it extracts another entry.
    """
    target = root / entry.name
    target.parent.mkdir(parents=True, exist_ok=True)
    if entry.islnk():
        os.link(root / entry.linkname, target, follow_symlinks=False)
    elif entry.issym():
        target.symlink_to(entry.linkname)
        tar.chown(entry, str(target), numeric_owner=True)
    else:
        tar.extract(entry, root, set_attrs=not entry.isdir(), numeric_owner=True)


def _unchanged(member: tarfile.TarInfo, _: str) -> tarfile.TarInfo:
    return member


def _make_room(target: Path, entry: tarfile.TarInfo) -> None:
    """Replace what is there, and do not write through it, unless both are folders."""
    is_folder = target.is_dir() and not target.is_symlink()
    if is_folder and not entry.isdir():
        raise CliError(f"{target} is a folder, so the file of this name cannot be copied.")
    if not is_folder and os.path.lexists(target):
        target.unlink()


def _inside(root: Path, path: str, own_name: str, name: str) -> str:
    """An entry's path below the target; CliError when it leads out of it, by its name or by a link."""
    found = posixpath.normpath(path)
    top = found.partition("/")[0]
    is_asked_for = top not in ("", "..") and own_name in (".", top)
    if name:
        found = posixpath.normpath(posixpath.join(name, posixpath.relpath(found, own_name)))
    parents = [root / found[:at] for at, character in enumerate(found) if character == "/"]
    if not is_asked_for or any(parent.is_symlink() for parent in parents):
        raise CliError(f"The container's archive leads out of the target with {path}; nothing more was copied.")
    return found


def read_stdin() -> Iterator[bytes]:
    """An archive on standard input.

    Not through `sys.stdin`: Python aborts when it ends while another thread waits in there.
    """
    parts: list[bytes] = []
    size = 0
    while data := os.read(sys.stdin.fileno(), CHUNK_BYTES - size):
        parts.append(data)
        size += len(data)
        if size >= CHUNK_BYTES // 4:  # a pipe gives little at a time
            yield b"".join(parts)
            parts, size = [], 0
    yield b"".join(parts)

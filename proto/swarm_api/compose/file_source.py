"""Where a project's files come from: the disk, or a request.

Only through `DiskFiles` does this package ask the operating system for a file, a variable, a folder or git.  So a
manager can load a user's file from `MemoryFiles`, and nothing in that file reaches the manager's own.
"""

import errno
import os
import re
import stat
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple, Protocol

from swarm_api.compose import ComposeError
from swarm_api.files._repository import Repository, repository_around
from swarm_api.files.bounded_file import read_bounded, within_limit

#: A folder, and the names of the folders and of the other entries in it.
Listing = tuple[str, list[str], list[str]]

_BLOCK_BYTES = 2**20


class FileStatus(NamedTuple):
    """What is known of a file or folder without reading it. A link stands for what it leads to."""

    is_file: bool  #: it is a regular file
    size_bytes: int
    mode: int  #: the permission bits
    owner: tuple[int, int]  #: uid and gid
    modified_ns: int = 0  #: 0 if the time means nothing


class FileSource(Protocol):
    """The files and variables that a compose file can name.  The `is_` questions never raise."""

    #: Whether a file that is not here does not exist; otherwise the user may only have forgotten to send it.
    is_complete: bool
    environ: Mapping[str, str]

    def working_folder(self) -> Path:
        """Return the absolute folder in which relative paths begin."""

    def with_home(self, path: str) -> str:
        """Replace a leading `~`."""

    def node_path(self, path: str) -> str:
        """Return an absolute path for use on a node.  Raises ValueError when its real place is not known."""

    def read(self, path: str | Path, limit_bytes: int) -> bytes:
        """Return a file's content.  Raises OSError when it is missing, unreadable or too large."""

    def exists(self, path: str | Path) -> bool:
        """Say whether the path names anything."""

    def is_file(self, path: str | Path) -> bool:
        """Say whether the path names a regular file."""

    def status(self, path: Path) -> FileStatus:
        """Describe an existing file or folder.  Raises OSError."""

    def walk(self, folder: Path) -> Iterator[Listing]:
        """List a folder and those below it, as `os.walk` does, except that a link does not count as a folder."""


def _walk(top: str, listing_of: Callable[[str], Listing | None]) -> Iterator[Listing]:
    """Walk without recursion: folders may lie deeper than Python's stack."""
    unvisited = [top]
    while unvisited:
        if (listing := listing_of(unvisited.pop())) is not None:
            yield listing
            folder, inner, _ = listing
            unvisited += (f"{folder.rstrip('/')}/{name}" for name in reversed(inner))


def _listing_on_disk(folder: str) -> Listing | None:
    folders: list[str] = []
    others: list[str] = []
    try:
        with os.scandir(folder) as entries:
            for entry in entries:
                (folders if entry.is_dir(follow_symlinks=False) else others).append(entry.name)
    except OSError:
        return None
    return folder, folders, others


class DiskFiles(FileSource):
    """The files and the environment of this process; `-` is its standard input."""

    is_complete = True
    environ: Mapping[str, str] = os.environ

    def working_folder(self) -> Path:
        return Path.cwd()

    def with_home(self, path: str) -> str:
        return path if "\0" in path else os.path.expanduser(path)  # noqa: PTH111 - pathlib raises for an unknown user

    def node_path(self, path: str) -> str:
        return path

    def read(self, path: str | Path, limit_bytes: int) -> bytes:
        return read_bounded(path, limit_bytes)

    def exists(self, path: str | Path) -> bool:
        return os.path.exists(path)  # noqa: PTH110 - never raises

    def is_file(self, path: str | Path) -> bool:
        return os.path.isfile(path)  # noqa: PTH113 - never raises

    def status(self, path: Path) -> FileStatus:
        found = path.stat()
        owner, modified_ns = (found.st_uid, found.st_gid), min(found.st_mtime_ns, 2**62)
        return FileStatus(stat.S_ISREG(found.st_mode), found.st_size, found.st_mode & 0o777, owner, modified_ns)

    def walk(self, folder: Path) -> Iterator[Listing]:
        return _walk(str(folder), _listing_on_disk)

    def expect_env_file(self, path: Path) -> None:
        """Learn that the project requires this env file. A subclass may supply one that is missing."""

    def is_readable(self, path: Path) -> bool:
        """Say whether this process may read an existing file."""
        return os.access(path, os.R_OK)

    def digest(self, path: Path) -> str:
        """Return the SHA-256 of a regular file; empty for anything else. Raises OSError."""
        from hashlib import sha256  # a listing should not pay for this import

        if path.is_symlink() or not self.is_file(path):
            return ""
        digest = sha256()
        with path.open("rb") as file:
            while block := file.read(_BLOCK_BYTES):
                digest.update(block)
        return digest.hexdigest()

    def link_target(self, path: Path) -> str:
        """Return the text of a symbolic link; empty for anything else."""
        return os.readlink(path) if os.path.islink(path) else ""  # noqa: PTH114, PTH115 - as written, and never raises

    def in_subfolders(self, folder: Path) -> Iterator[Path]:
        """Yield what lies two levels below a folder."""
        return folder.glob("*/*")

    def repository_of(self, path: Path) -> Repository | None:
        """Return the git repository that has the path."""
        return repository_around(path)


class RegularFiles(DiskFiles):
    """The same without pipes and standard input, for a reader that must use up nothing."""

    def read(self, path: str | Path, limit_bytes: int) -> bytes:
        if str(path) == "-" or (self.exists(path) and not self.is_file(path)):
            raise OSError(errno.ESPIPE, "it is not a regular file")
        return super().read(path, limit_bytes)


DISK: FileSource = DiskFiles()

#: Stands for each folder of the sender's whose name is not known.
_UNKNOWN = "/\N{MIDDLE DOT}"
#: The project lies this deep, so that `../../data` stays apart from `../data` and from `/data`.
_DEPTH = 16
_UNKNOWN_FOLDERS = re.compile(f"(?:{_UNKNOWN})+(/~)?")


@dataclass(frozen=True, slots=True)
class MemoryFile:
    """A file's content, permission bits and owner."""

    data: bytes
    mode: int = 0o644
    owner: tuple[int, int] = (0, 0)


_PLAIN_FOLDER = MemoryFile(b"", 0o755)


class MemoryFiles(FileSource):
    """Files by their paths as a compose file writes them; a path that ends with `/` is an empty folder.

    The variables HOME and PWD say where `~` and the project are.  Without them, files can still be read from there, but
    such a path cannot be mounted from a node.
    """

    is_complete = False

    def __init__(self, files: Mapping[str, MemoryFile], environ: Mapping[str, str] | None = None) -> None:
        self.environ = environ or {}
        self._folder = self._place("PWD", _UNKNOWN * _DEPTH)
        self._home = self._place("HOME", f"{_UNKNOWN}/~")
        self._files: dict[Path, MemoryFile] = {}
        self._folders: dict[Path, set[str]] = {self._folder: set()}
        self._kept_folders: dict[Path, MemoryFile] = {}
        self._read: set[Path] = set()
        self._missed: set[str] = set()  # the last parts of the paths that were not found, in lower case
        for name, file in files.items():
            self.add(name, file)

    def _place(self, variable: str, unknown: str) -> Path:
        value = self.environ.get(variable, "")
        return Path(os.path.normpath(value) if value.startswith("/") else unknown)

    def add(self, name: str, file: MemoryFile) -> None:
        """Add a file or a folder.  Raises ComposeError when its path is taken."""
        path, is_folder = self._absolute(self.with_home(name)), name.endswith("/")
        places = self._up_to_listed(path)
        if any(place in self._files for place in places) or (path in self._folders and not is_folder):
            raise ComposeError(f"The path {name!r} is given twice, or as both a file and a folder; send it once.")
        if is_folder:
            self._folders.setdefault(path, set())
        else:
            self._files[path] = file
        for inner, outer in pairwise(places):
            self._folders.setdefault(outer, set()).add(inner.name)

    def _up_to_listed(self, path: Path) -> list[Path]:
        """Return the path and its parents, up to the first that a folder lists. All above that one are folders."""
        places = [path]
        for outer in path.parents:
            if places[-1].name in self._folders.get(outer, ()):
                break
            places.append(outer)
        return places

    def discard(self, name: str) -> None:
        """Take a file away, if there is one."""
        path = self._absolute(name)
        if self._files.pop(path, None) is not None:
            self._folders[path.parent].remove(path.name)

    def keep(self, path: Path, deployed: MemoryFile, *, is_folder: bool = False) -> None:
        """Add what is deployed.  A file that was sent gets only its owner and x bits, which a browser cannot tell."""
        path = self._absolute(path)
        if is_folder:
            self.add(f"{path}/", deployed)
            self._kept_folders[path] = deployed
        elif (sent := self._files.get(path)) is not None:
            self._files[path] = MemoryFile(sent.data, sent.mode | deployed.mode & 0o111, deployed.owner)
        else:
            self.add(str(path), deployed)

    def _absolute(self, path: str | Path) -> Path:
        if isinstance(path, Path) and path.is_absolute() and ".." not in path.parts:
            return path  # parsing it again would be most of the work on a large folder
        return Path(os.path.normpath(self._folder / path))

    def as_written(self, message: str) -> str:
        """Rewrite the paths in a message as the sender knows them: beginning with `.`, `..` or `~`."""

        def start(match: re.Match[str]) -> str:
            return "~" if match[1] else "/".join([".."] * (_DEPTH - match[0].count(_UNKNOWN))) or "."

        return _UNKNOWN_FOLDERS.sub(start, message)

    def working_folder(self) -> Path:
        return self._folder

    def with_home(self, path: str) -> str:
        if path.partition("/")[0] == "~":
            return f"{self._home}{path[1:]}"
        return f"{_UNKNOWN}/{path}" if path.startswith("~") else path

    def node_path(self, path: str) -> str:
        if path.startswith(_UNKNOWN):
            raise ValueError(
                f"{path} would be mounted from the node, but the manager does not know your folders; "
                "write an absolute path"
            )
        return path

    def read(self, path: str | Path, limit_bytes: int) -> bytes:
        if not self.is_file(path):
            raise OSError(errno.ENODATA, "it is not among the files that were sent")
        self._read.add(self._absolute(path))
        return within_limit(self._files[self._absolute(path)].data, limit_bytes)

    def exists(self, path: str | Path) -> bool:
        is_there = self.is_file(path) or self._absolute(path) in self._folders
        if not is_there:
            self._missed.add(Path(path).name.lower())
        return is_there

    def seems_misnamed(self, name: str) -> bool:
        """Say whether nothing has read a sent file, whose path is in the style of Windows or like a missing one."""
        path = self._absolute(self.with_home(name))
        if path in self._read or path in self._folders:
            return False
        return "\\" in name or not self._missed.isdisjoint(name.lower().split("/"))

    def is_file(self, path: str | Path) -> bool:
        return self._absolute(path) in self._files

    def status(self, path: Path) -> FileStatus:
        path = self._absolute(path)
        entry = self._files.get(path) or self._kept_folders.get(path, _PLAIN_FOLDER)
        return FileStatus(path in self._files, len(entry.data), entry.mode, entry.owner)

    def walk(self, folder: Path) -> Iterator[Listing]:
        return _walk(str(folder), self._listing)

    def _listing(self, path: str) -> Listing | None:
        folder = self._absolute(path)
        if (entries := self._folders.get(folder)) is None:
            return None
        names = {name for name in entries if self.is_file(folder / name)}
        return path, sorted(entries - names), sorted(names)

"""Lists a mounted path of the project with what git knows of it, and leaves out what cannot go into an archive.

Files that belong together are left out together. Such a *piece* is an ignored folder, or else the outermost file or
folder in which git tracks nothing. A database has its journals with it. Tracked files are in no piece: they are sent,
or the folder is not.
"""

import os
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from swarm_api.compose._file_scan import FileScan
from swarm_api.compose.nested_folders import is_empty
from swarm_api.files._repository import Repository
from swarm_api.spec._ignore_rules import IgnoreRules, parents_of
from swarm_api.spec._sent_files import (
    BYTECODE_FOLDER,
    GIT_FOLDER,
    IGNORED,
    JOURNAL_ENDINGS,
    STAMP_SEPARATOR,
    TRACKED,
    UNTRACKED,
    Entry,
    database_of,
    is_of_git,
    stamp_of,
)
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES, MAX_ARCHIVE_ENTRIES
from swarm_api.types_pb2 import Checkout, FileArchive, GitState

_MAX_IGNORE_FILE_BYTES = 256 * 1024
_SUBMODULE_PATH = re.compile(rb"^[ \t]*path[ \t]*=([^\0\n]+)", re.MULTILINE)
_ENTRY_BYTES = 32  # that an entry takes in an archive, besides its path and data
_TOO_LARGE = f"does not fit into the {MAX_ARCHIVE_BYTES // 2**20} MiB and {MAX_ARCHIVE_ENTRIES:,} files of a deploy"


class _IgnoreFiles:
    """The `.gitignore` files that concern a mounted path. It notes the patterns that it reads in the checkout."""

    def __init__(
        self, files: FileScan, top: Path, source: Path, checkout: Checkout, exclude_files: Collection[Path] = ()
    ) -> None:
        self._files, self._top, self._checkout = files, top, checkout
        self._prefix = "/".join(source.relative_to(top).parts)
        self._rules = IgnoreRules()
        checkout.path_in_repository = os.fsencode(self._prefix)
        for file in exclude_files:
            self._read(file, "")
        for folder in parents_of(self._prefix):
            self._read(top / folder / ".gitignore", folder)

    def enter(self, folder: str) -> GitState.ValueType:
        """Read a folder's patterns, and return its state."""
        path = self._in_repository(folder)
        if is_of_git(folder) or self._rules.ignores_folder(path):
            return IGNORED
        self._read(self._top / path / ".gitignore", path)
        return IGNORED if self._rules.ignores_content(path) else UNTRACKED

    def _in_repository(self, path: str) -> str:
        return posixpath.join(self._prefix, path).rstrip("/")

    def _read(self, file: Path, folder: str) -> None:
        if not self._files.is_file(file):
            return
        with suppress(OSError):  # git goes on, too
            # Git reads no UTF-16, and these rules must be git's.
            lines = self._files.read(file, _MAX_IGNORE_FILE_BYTES).decode("utf-8-sig", errors="replace").splitlines()
            if patterns := [line for line in lines if line and not line.startswith("#")]:
                self._rules.add(self._checkout.ignore_files.add(folder=os.fsencode(folder), text="\n".join(patterns)))


class _GitStates(_IgnoreFiles):
    """What git knows of the paths below a mounted one."""

    def __init__(self, files: FileScan, repository: Repository, source: Path, outer: Path, checkout: Checkout) -> None:
        """`outer` is the source, or a folder around it and the other mounted paths."""
        super().__init__(files, repository.top, source, checkout, repository.exclude_files)
        self._repository = repository
        self._tracked = repository.tracked_below(self._prefix, "/".join(outer.relative_to(repository.top).parts))
        innermost = {path.rpartition("/")[0] for path in self._tracked}
        self._tracked_folders = innermost.union(*map(parents_of, innermost))
        checkout.has_git = True
        for submodule in self._submodules():
            if files.exists(submodule) and is_empty(submodule, files):
                self._note_empty_submodule(source, submodule)

    def ignores_project(self, project: Path) -> bool:
        """Say whether the project only happens to lie in this repository, as in one of a home folder."""
        top = self._repository.top
        if self._repository.is_one_commit or not project.is_relative_to(top):
            return False
        path = "/".join(project.relative_to(top).parts)
        return self._rules.ignores_folder(path) and not self._repository.tracked_below(path, path)

    def of_file(self, file: str) -> GitState.ValueType:
        """Return the state of a file or link."""
        path = self._in_repository(file)
        if self._repository.is_one_commit or path in self._tracked:
            return TRACKED
        return IGNORED if is_of_git(file) or self._rules.ignores_file(path) else UNTRACKED

    def tracks_in(self, folder: str) -> bool:
        """Say whether git tracks any file below the folder."""
        return self._repository.is_one_commit or self._in_repository(folder) in self._tracked_folders

    def _submodules(self) -> list[Path]:
        top = self._repository.top
        with suppress(OSError):
            if self._files.is_file(top / ".gitmodules"):
                paths = _SUBMODULE_PATH.findall(self._files.read(top / ".gitmodules", _MAX_IGNORE_FILE_BYTES))
                return [top / os.fsdecode(path.strip().strip(b'"/')) for path in paths if b".." not in path]
        return []

    def _note_empty_submodule(self, source: Path, submodule: Path) -> None:
        if source.is_relative_to(submodule):
            self._checkout.empty_submodules.append(b"")
        elif submodule.is_relative_to(source):
            self._checkout.empty_submodules.append(os.fsencode(submodule.relative_to(source)))


@dataclass(slots=True)
class _Piece:
    path: str | None  #: None for the tracked files
    is_ignored: bool = False
    entries: dict[str, Entry] = field(default_factory=dict)
    size_bytes: int = 0
    obstacle: str = ""  #: why it cannot be sent


class FolderListing:
    """The entries at and below a mounted path, without their data."""

    def __init__(
        self,
        files: FileScan,
        source: Path,
        project: Path,
        is_shown: Callable[[Path], bool],
        apart: Collection[Path],
        *,
        asks_git: bool = True,
    ) -> None:
        """The folders in `apart` lie inside this one, and come to the cluster by mounts of their own."""
        self._files, self._source, self._is_shown, self._apart = files, source, is_shown, apart
        self._disk = files.disk
        self._checkout = Checkout(path=os.fsencode(os.path.relpath(source, project)))
        top = project if source.is_relative_to(project) else source
        self._git = self._ask_git(top, project) if asks_git else None
        self._ignore_files = self._git or _IgnoreFiles(files, top, source, self._checkout)
        self._tracked = _Piece(None)
        self._pieces: dict[str, _Piece] = {}
        self._piece_of_folder: dict[str, _Piece] = {}
        if files.is_file(source):
            self._add(self._tracked, "", source, self._file_entry("", source))
        elif files.exists(source):
            self._walk()

    def fit_into(self, room_bytes: int) -> bool:
        """Leave out the largest pieces until the rest fits into an archive. Return whether it does."""
        sendable = (piece for piece in self._pieces.values() if not piece.obstacle)
        pieces = sorted(sendable, key=lambda piece: (piece.path == GIT_FOLDER, piece.is_ignored, _share(piece)))
        size_bytes = sum(piece.size_bytes for piece in (self._tracked, *pieces))
        count = sum(len(piece.entries) for piece in (self._tracked, *pieces))
        while pieces and (size_bytes > room_bytes or count > MAX_ARCHIVE_ENTRIES):
            largest = pieces.pop()
            largest.obstacle = _TOO_LARGE
            size_bytes -= largest.size_bytes
            count -= len(largest.entries)
        return size_bytes <= room_bytes and not self._tracked.obstacle

    def leave_out(self, path: str) -> None:
        """Note that there was no room for this piece."""
        if path in self._pieces:
            self._pieces[path].obstacle = _TOO_LARGE

    def note_apart(self, inner: Path) -> None:
        """Note that a folder inside this one comes to the cluster by a mount of its own."""
        self._checkout.left_out.add(path=os.fsencode(inner.relative_to(self._source)))

    def entries(self) -> dict[str, Entry]:
        """Return those that are not left out."""
        found = dict(self._tracked.entries)
        for piece in self._pieces.values():
            if not piece.obstacle:
                found |= piece.entries
        gone = {path for path, piece in self._pieces.items() if piece.obstacle and path not in found}
        return {path: found[path] for path in sorted(found) if not gone or gone.isdisjoint(parents_of(path))}

    def archive(self, *, reads_data: bool = False) -> FileArchive:
        """Return the listing as a request has it. With `reads_data`, the stamps also stand for contents."""
        listing = FileArchive(entries=self.entries().values(), checkout=self._checkout)
        for path, piece in sorted(self._pieces.items()):
            if not piece.obstacle:
                continue
            is_installed = bool(path) and self._is_installed_here(path)
            reason = "is installed for this computer" if is_installed else piece.obstacle
            journals = (path + ending for ending in JOURNAL_ENDINGS if path + ending in piece.entries)
            is_data = path != GIT_FOLDER and not is_installed
            for left_out in (path, *journals):
                stamp = self._stamp(self._source / left_out, reads_data=reads_data) if is_data else ""
                listing.checkout.left_out.add(path=os.fsencode(left_out), reason=reason, is_data=is_data, stamp=stamp)
        return listing

    def _stamp(self, top: Path, *, reads_data: bool) -> str:
        versions = list(self._versions(top))
        if not (reads_data and self._disk):
            return stamp_of(versions)
        return stamp_of(versions) + STAMP_SEPARATOR + stamp_of(self._contents(top, (name for name, *_ in versions)))

    def _versions(self, top: Path) -> Iterator[tuple[str, int, int]]:
        """Yield the name, size and time of each file at or below a path."""
        source = self._files.source  # the scan would hold on to what may be millions of files
        files = [top] if source.is_file(top) else []
        for inner, folders, names in source.walk(top):
            folders[:] = [name for name in folders if name != BYTECODE_FOLDER]
            files += map(Path(inner).joinpath, names)
        for file in files:
            with suppress(OSError):
                status = source.status(file)
                yield str(file).removeprefix(str(top)), status.size_bytes, status.modified_ns

    def _contents(self, top: Path, names: Iterable[str]) -> Iterator[tuple[str, str]]:
        """Yield the name and a digest of each regular file among these, which are at or below a path."""
        for name in names:
            with suppress(OSError):  # the upload names a file that cannot be read
                if self._disk and (digest := self._disk.digest(Path(f"{top}{name}"))):
                    yield name, digest

    def _is_installed_here(self, folder: str) -> bool:
        """Say whether a subfolder of this one links to a program of this computer, as in a virtual environment."""
        if self._disk is None:
            return False
        with suppress(OSError):
            for file in self._disk.in_subfolders(self._source / folder):
                target = Path(self._disk.link_target(file))
                leads_out = target.is_absolute() and not target.is_relative_to(self._source)
                if leads_out and self._files.is_file(file) and self._files.status(file).mode & 0o111:
                    return True
        return False

    def _ask_git(self, start: Path, project: Path) -> _GitStates | None:
        repository = self._files.repository_of(start)
        if repository is None:
            return None
        checkout = Checkout(path=self._checkout.path)
        git = _GitStates(self._files, repository, self._source, start, checkout)
        if git.ignores_project(project):
            return None
        self._checkout = checkout
        return git

    def _walk(self) -> None:
        self._add_folder("", self._source)
        unread, depth = {""}, len(self._source.parts)
        for inner, folders, others in self._files.walk(self._source):
            here = "/".join(inner.parts[depth:])
            unread.discard(here)
            for file in filter(self._is_shown, others):
                with suppress(FileNotFoundError):
                    self._add_file(_joined(here, file.name), file)
            shown = (folder for folder in folders if folder.name != BYTECODE_FOLDER and self._is_shown(folder))
            folders[:] = [folder for folder in shown if self._add_folder(_joined(here, folder.name), folder)]
            unread.update(_joined(here, folder.name) for folder in folders)
        for folder in unread:
            piece = self._piece_of_folder[folder]
            if piece is self._tracked and not self._tracks_in(folder):
                piece = self._piece(folder, is_ignored=False)
            piece.obstacle = "cannot be read"

    def _add_folder(self, path: str, folder: Path) -> bool:
        """Add a folder, and say whether to look into it."""
        if folder in self._apart:
            self.note_apart(folder)
            return False
        by_patterns = self._ignore_files.enter(path)
        state = by_patterns if self._git else UNTRACKED
        is_always_sent = not path or self._tracks_in(path)
        piece = self._piece_for(path, state, may_begin=state == IGNORED or not is_always_sent)
        self._piece_of_folder[path] = piece
        home = self._tracked if is_always_sent else piece
        self._add(home, path, folder, Entry(is_folder=True, git=state))
        return not home.obstacle

    def _add_file(self, path: str, file: Path) -> None:
        entry, is_file = self._file_entry(path, file), self._files.is_file(file)
        if not (entry.link_target or is_file):
            self._checkout.left_out.add(path=os.fsencode(path), reason="is a socket, a pipe or a device")
            return
        main_file = database_of(path, lambda other: other != path and self._files.is_file(self._source / other)) or path
        piece = self._tracked if entry.git == TRACKED else self._piece_for(main_file, entry.git, may_begin=True)
        self._add(piece, path, file, entry)
        if is_file:
            if self._disk and not self._disk.is_readable(file):
                piece.obstacle = "cannot be read"
        elif piece.is_ignored and piece.path not in ("", main_file) and self._files.exists(file):
            piece.obstacle = "has a link to a folder"  # a tool has installed it for this machine, as with a .venv

    def _file_entry(self, path: str, file: Path) -> Entry:
        entry = Entry(git=self._git.of_file(path) if self._git else UNTRACKED)
        if self._disk is None:
            return entry
        is_file = self._files.is_file(file)
        if path and (target := self._disk.link_target(file)):
            leads_out = posixpath.normpath(posixpath.join(posixpath.dirname(path), target)).startswith(("/", "../"))
            if not (is_file and leads_out):  # the container would not find that file, so it gets a copy
                entry.link_target = os.fsencode(target)
        if is_file:
            entry.modified_ns = self._files.status(file).modified_ns
        return entry

    def _piece_for(self, path: str, state: int, *, may_begin: bool) -> _Piece:
        outer = self._piece_of_folder.get(posixpath.dirname(path), self._tracked)
        begins = outer is self._tracked or (state == IGNORED and not outer.is_ignored)
        return self._piece(path, is_ignored=state == IGNORED) if begins and may_begin else outer

    def _piece(self, path: str, *, is_ignored: bool) -> _Piece:
        return self._pieces.setdefault(path, _Piece(path, is_ignored))

    def _add(self, piece: _Piece, path: str, file: Path, entry: Entry) -> None:
        entry.path = os.fsencode(path)
        data_bytes = self._files.status(file).size_bytes if self._files.is_file(file) else 0
        piece.entries[path] = entry
        piece.size_bytes += data_bytes + len(entry.path) + _ENTRY_BYTES
        if _share(piece) > 1:
            piece.obstacle = _TOO_LARGE

    def _tracks_in(self, folder: str) -> bool:
        return self._git is not None and self._git.tracks_in(folder)


def _joined(folder: str, name: str) -> str:
    return f"{folder}/{name}" if folder else name


def _share(piece: _Piece) -> float:
    """Return how much of an archive the piece would take."""
    return max(piece.size_bytes / MAX_ARCHIVE_BYTES, len(piece.entries) / MAX_ARCHIVE_ENTRIES)

"""The files that a deploy sends for one mounted path, and what the absence of a file among them means.

The manager asks when it makes a release from a checkout, and a node when it merges a release into a written volume.
The rule is the table in docs/reference/project-files.md. Paths are relative, and the empty one is the folder itself.
"""

import os
import posixpath
from collections.abc import Callable, Container, Iterable
from dataclasses import dataclass
from functools import cached_property
from hashlib import sha256

from swarm_api.spec._ignore_rules import IgnoreRules, parents_of
from swarm_api.spec.project_folders import SQLITE_HEADER, is_cache
from swarm_api.spec.project_folders import is_ignored as is_placeholder
from swarm_api.types_pb2 import GIT_STATE_IGNORED, GIT_STATE_TRACKED, GIT_STATE_UNSPECIFIED, Checkout, FileArchive

Entry = FileArchive.Entry
UNTRACKED, TRACKED, IGNORED = GIT_STATE_UNSPECIFIED, GIT_STATE_TRACKED, GIT_STATE_IGNORED

#: Python writes it next to all code, and makes it again. It is not sent, and to write it is not to keep data.
BYTECODE_FOLDER = "__pycache__"
GIT_FOLDER = ".git"
#: A node's record of what it has put into a volume.
LIST_NAME = ".raftswarm-sent"
#: Among the paths to overwrite: all that both sides have changed.
ALL_NAMED = "*"
#: SQLite keeps a database in one file and these. Any of them without the others destroys it.
JOURNAL_ENDINGS = ("-wal", "-shm", "-journal")
#: Stands between the parts of a stamp. The first has names, sizes and times, and any others have contents.
STAMP_SEPARATOR = "+"

FOLDER = "folder"  #: the digest of any folder
SQLITE = "sqlite:"  #: begins the digest of such a database


def file_digest(path: str, data: bytes) -> str:
    """Return what stands for the content of a regular file."""
    kind = SQLITE if data.startswith(SQLITE_HEADER) else ""
    return kind + sha256(os.fsencode(path) + b"\0" + data).hexdigest()[:20]


def link_digest(path: str, target: bytes) -> str:
    """Return what stands for the content of a symbolic link."""
    return f"link:{file_digest(path, target)}"


def entry_digest(path: str, entry: Entry) -> str:
    """Return what stands for the content of an entry at this path of a volume."""
    if entry.is_folder:
        return FOLDER
    if entry.link_target:
        return link_digest(path, entry.link_target)
    return entry.digest or file_digest(path, entry.data)


def stamp_of(files: Iterable[tuple[object, ...]]) -> str:
    """Return a digest of what is known of some files without reading them, such as their names, sizes and times."""
    return sha256("".join(sorted(map(ascii, files))).encode()).hexdigest()[:20]


def is_database(entry: Entry | None) -> bool:
    """Say whether the entry is an SQLite database."""
    return entry is not None and not entry.link_target and entry.data.startswith(SQLITE_HEADER)


def database_of(path: str, is_database_at: Callable[[str], bool]) -> str | None:
    """Return the SQLite database that this path is, or is a journal of."""
    if path.endswith(JOURNAL_ENDINGS) and is_database_at(database := path.rpartition("-")[0]):
        return database
    return path if is_database_at(path) else None


def is_within(path: str, places: Container[str]) -> bool:
    """Say whether the path is one of these, or lies below one."""
    return path in places or any(parent in places for parent in parents_of(path))


def is_of_git(path: str) -> bool:
    """Say whether the path is one of git's own, which change with every fetch."""
    return GIT_FOLDER in path.split("/")


def paths_to_overwrite(asked: Iterable[str], folder: str) -> list[str]:
    """Return those of a `FileOverwrite`'s paths that concern this folder, relative to its volume."""
    prefix = f"{folder}/"
    return [path.removeprefix(prefix) for path in asked if path == ALL_NAMED or path.startswith(prefix)]


def next_mode(old: int, entry: Entry, *, is_deliberate: bool) -> int:
    """Return the mode of a path that was sent before. Of a mode, git passes on only whether a file can be run."""
    if is_deliberate:
        return entry.mode
    if entry.is_folder or (old ^ entry.mode) & 0o100 == 0:
        return old
    may_run = (old & 0o444) >> 2 if entry.mode & 0o100 else 0
    return old & ~0o111 | may_run


@dataclass(frozen=True)
class SentFiles:
    """The entries of an archive by their paths. `checkout` is None in an archive that 0.5 has stored."""

    entries: dict[str, Entry]
    checkout: Checkout | None = None

    @classmethod
    def of(cls, archive: FileArchive, file_name: str = "") -> "SentFiles":
        """Read an archive. One that is a single file gets this name. Raises ValueError."""
        if ".." in file_name.split("/"):
            raise ValueError("a path leaves their folder")
        paths = {os.fsdecode(entry.path) or file_name: entry for entry in archive.entries}
        wanted = (path for path in paths if path != LIST_NAME and BYTECODE_FOLDER not in path.split("/"))
        return cls({path: paths[path] for path in wanted}, archive.checkout if archive.HasField("checkout") else None)

    def archive(self) -> FileArchive:
        """Return the archive that has these entries."""
        in_order = sorted(self.entries, key=lambda path: path.split("/"))
        return FileArchive(entries=(self.entries[path] for path in in_order), checkout=self.checkout)

    @cached_property
    def facts(self) -> Checkout:
        """The checkout, of which nothing may be known."""
        return self.checkout or Checkout()

    @property
    def follows_checkout(self) -> bool:
        """Whether the mount has `x-files: checkout`."""
        return self.facts.files == Checkout.FILES_CHECKOUT

    @property
    def belongs_to_cluster(self) -> bool:
        """Whether the mount has `x-files: cluster`."""
        return self.facts.files == Checkout.FILES_CLUSTER

    @cached_property
    def files(self) -> list[str]:
        """The paths of files and links, without those that leave a folder empty, such as `.gitkeep`."""
        paths = (path for path, entry in self.entries.items() if not entry.is_folder)
        return [path for path in paths if not is_placeholder(posixpath.basename(path))]

    @cached_property
    def left_out(self) -> frozenset[str]:
        """The paths that the checkout has, and could not send."""
        return frozenset(os.fsdecode(item.path) for item in self.facts.left_out)

    @cached_property
    def deleted(self) -> frozenset[str]:
        """The ignored paths that the only checkout is known to have deleted."""
        return frozenset(map(os.fsdecode, self.facts.deleted))

    @property
    def uploads(self) -> dict[str, Checkout.Upload]:
        """The data that have come by a stream, by their paths."""
        return {os.fsdecode(upload.path): upload for upload in self.facts.uploads}

    @cached_property
    def folders_with_files(self) -> frozenset[str]:
        """The folders that are not empty."""
        return _folders_around(self.files)

    @cached_property
    def tracked_folders(self) -> frozenset[str]:
        """The folders in which git tracks a file, so that every checkout has them."""
        return _folders_around(path for path, entry in self.entries.items() if entry.git == TRACKED)

    @cached_property
    def ignored_databases(self) -> list[str]:
        """The SQLite databases that count as written from the start."""
        return [path for path, entry in self.entries.items() if entry.git == IGNORED and is_database(entry)]

    def ignored_folder(self, path: str) -> str | None:
        """Return the outermost ignored folder around the path, if the checkout has one."""
        return min(self._ignored_parents(path), key=len, default=None)

    def state_of_missing(self, path: str, when_sent: int, *, is_folder: bool = False) -> int:
        """Return how to treat a path that an earlier deploy has sent in this state, and that the checkout lacks."""
        if not self.facts.has_git:
            return IGNORED if when_sent == IGNORED or self._is_ignored_without_git(path, is_folder) else UNTRACKED
        if when_sent != UNTRACKED:
            return when_sent
        return IGNORED if is_of_git(path) or self._matches_pattern(path, is_folder) else UNTRACKED

    def is_ignored(self, path: str) -> bool:
        """Say whether other checkouts may lack this entry, or have their own."""
        entry = self.entries[path]
        return entry.git == IGNORED or (entry.git == UNTRACKED and self._is_ignored_without_git(path, entry.is_folder))

    def _is_ignored_without_git(self, path: str, is_folder: bool) -> bool:
        """The patterns protect or name the files of other checkouts. The only one has sent all that it lacks."""
        uses_patterns = self.follows_checkout or not self.facts.is_sole
        return uses_patterns and not self.facts.has_git and self._matches_pattern(path, is_folder)

    def _matches_pattern(self, path: str, is_folder: bool) -> bool:
        in_repository = posixpath.join(os.fsdecode(self.facts.path_in_repository), path).rstrip("/")
        ignores = self._rules.ignores_content if is_folder else self._rules.ignores_file
        return bool(self.facts.ignore_files) and ignores(in_repository)

    def has_own_owner(self, path: str) -> bool:
        """Say whether an entry belongs to another user or group than its folder."""
        entry, folder = self.entries[path], self.entries.get(posixpath.dirname(path))
        return folder is not None and (folder.uid, folder.gid) != (entry.uid, entry.gid)

    def is_out_of_sight(self, path: str, state: int) -> bool:
        """Say whether the checkout may have a path that is not among the entries."""
        may_be_left_out = state != TRACKED or bool(self.facts.files)
        return self.facts.is_edit or (may_be_left_out and is_within(path, self.left_out))

    def says_nothing_of(self, path: str, state: int) -> bool:
        """Say whether a missing path in this state may be missing for another reason than that the user deleted it."""
        if self.is_out_of_sight(path, state) or is_within(path, self._empty_submodules):
            return True
        if self.follows_checkout:
            return False
        if not self.facts.path and any(map(is_cache, path.split("/"))):
            return True
        if state != IGNORED:
            return False
        made_here = (folder for folder in self._ignored_parents(path) if folder not in self._in_every_checkout)
        return self.folders_with_files.isdisjoint(made_here)

    def _ignored_parents(self, path: str) -> list[str]:
        return [folder for folder in parents_of(path) if folder in self.entries and self.is_ignored(folder)]

    @cached_property
    def _in_every_checkout(self) -> frozenset[str]:
        """The folders with a tracked file. Without git, any file that is not ignored counts as one."""
        if self.facts.has_git:
            return self.tracked_folders
        files = (path for path, entry in self.entries.items() if not entry.is_folder)
        guessed = (path for path in files if self.facts.ignore_files and not self.is_ignored(path))
        return self.tracked_folders | _folders_around(guessed)

    @cached_property
    def _empty_submodules(self) -> frozenset[str]:
        return frozenset(map(os.fsdecode, self.facts.empty_submodules))

    @cached_property
    def _rules(self) -> IgnoreRules:
        return IgnoreRules(self.facts.ignore_files)


def _folders_around(paths: Iterable[str]) -> frozenset[str]:
    return frozenset(folder for path in paths for folder in parents_of(path))

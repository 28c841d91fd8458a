"""Puts the files that a command has written into a folder of the checkout. They are trusted as little as a container's.

All files first arrive in a private folder, and each then takes its place by a rename. It replaces only a version that
the cluster has had before the command, so no edit is lost.
"""

import filecmp
import os
import posixpath
import stat
import tempfile
import unicodedata
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import dropwhile
from pathlib import Path
from typing import NamedTuple

from swarm_api.compose._file_scan import RECORD_FOLDER
from swarm_api.spec._sent_files import (
    BYTECODE_FOLDER,
    GIT_FOLDER,
    JOURNAL_ENDINGS,
    LIST_NAME,
    database_of,
    file_digest,
    link_digest,
)
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES
from swarm_api.spec.project_folders import SQLITE_HEADER
from swarm_api.volumes_pb2 import FilePart

EDITED = "your folder has another version"
BEHIND_LINK = "a symbolic link is in the way"
HELD = "the folder has 'x-files: cluster', so it gets all files or none"
OF_GIT = "nothing is written into .git"
LEAVING_LINK = "a link must not lead out of the folder"
OWN_DATABASE = "you have your own version of the database"


class BadFilesError(OSError):
    """The node has sent what no command can have written."""


@dataclass
class Outcome:
    """The files that have come back, and the paths of the others by the reason."""

    placed: dict[Path, tuple[int, int]] = field(default_factory=dict)  #: with their sizes and times
    failed: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    left_out: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))  #: by a rule; nothing has failed


class _Arrived(NamedTuple):
    staged: Path
    earlier: FilePart.Earlier


class CheckoutWriter:
    """Writes the files of one mount."""

    def __init__(self, project: Path, source: Path, *, is_file: bool) -> None:
        """`source` is the mounted path. It may lie outside the `project`, as `../shared` does."""
        self._root = source.parent if is_file else source
        self._only_name = source.name if is_file else None
        self._base = Path(os.path.commonpath([project, self._root]))  # links above it are the user's own way here
        self._arrived: dict[str, _Arrived] = {}
        self._folder_modes: dict[str, int] = {}
        self._outcome = Outcome()

    def write(self, parts: Iterable[FilePart], *, is_all_or_nothing: bool) -> Outcome:
        """Receive all parts, and then put the files in place. An error of `parts` or an OSError changes nothing."""
        with tempfile.TemporaryDirectory(prefix=f"{RECORD_FOLDER}-fetching.", dir=self._nearest_folder()) as private:
            unread = iter(parts)
            for part in unread:
                self._receive(part, unread, Path(private))
            groups = [group for group in self._groups() if self._may_place(group)]
            for path in (path for group in groups for path in group):
                if is_all_or_nothing and self._outcome.failed:
                    self._outcome.failed[HELD].append(path)
                    continue
                try:
                    self._place(path)
                except OSError as error:
                    self._outcome.failed[error.strerror or str(error)].append(path)
        return self._outcome

    # Receiving

    def _nearest_folder(self) -> Path:
        """Return where the files can wait, so that a rename brings them to their places."""
        nearest = self._base
        for folder in self._way_to(self._root):
            if folder.is_symlink() or not folder.is_dir() or _is_git(folder.name):
                break
            nearest = folder
        return nearest

    def _way_to(self, folder: Path) -> Iterator[Path]:
        """Yield the folders from the base down to this one."""
        step = self._base
        for name in folder.relative_to(self._base).parts:
            step /= name
            yield step

    def _receive(self, first: FilePart, others: Iterator[FilePart], private: Path) -> None:
        path = os.fsdecode(first.path)
        names = path.split("/")
        if "\0" in path or not {"", ".", ".."}.isdisjoint(names) or self._only_name not in (None, path):
            raise BadFilesError(f"the node has sent a path outside the folder, {path!r}")
        if path in self._arrived:
            raise BadFilesError(f"the node has sent {path!r} twice")
        staged = private / str(len(self._arrived))
        if stat.S_ISDIR(first.mode):
            self._folder_modes[path] = first.mode & 0o777 | stat.S_IRWXU
            return
        if stat.S_ISREG(first.mode):
            _save(first, others, staged)
        elif stat.S_ISLNK(first.mode) and self._only_name is None and _stays_inside(path, first.link_target):
            staged.symlink_to(os.fsdecode(first.link_target))
        else:
            if stat.S_ISLNK(first.mode):
                self._outcome.left_out[LEAVING_LINK].append(path)
            return
        os.utime(staged, ns=(first.modified_ns, first.modified_ns), follow_symlinks=False)
        if any(map(_is_git, (self._root / path).relative_to(self._base).parts)):
            self._outcome.left_out[OF_GIT].append(path)
        elif path != LIST_NAME and BYTECODE_FOLDER not in names:
            earlier = FilePart.Earlier()
            earlier.CopyFrom(first.earlier)  # a part of a message would keep all its data in memory
            self._arrived[path] = _Arrived(staged, earlier)
            return
        staged.unlink()

    # Judging

    def _groups(self) -> Iterable[list[str]]:
        """Return the files that only go together: an SQLite database and its journals, or any other by itself."""
        groups: dict[str, list[str]] = defaultdict(list)
        for path in sorted(self._arrived):
            groups[database_of(path, self._is_database) or path].append(path)
        return groups.values()

    def _is_database(self, path: str) -> bool:
        if path not in self._arrived or self._arrived[path].staged.is_symlink():
            return False
        with self._arrived[path].staged.open("rb") as file:
            return file.read(len(SQLITE_HEADER)) == SQLITE_HEADER

    def _may_place(self, group: list[str]) -> bool:
        """Say whether these files can take their places, and note the reason otherwise."""
        first = group[0]
        is_database = self._is_database(first)
        try:
            if any(folder.is_symlink() for folder in self._way_to((self._root / first).parent)):
                self._outcome.failed[BEHIND_LINK] += group
                return False
            journals = {first + ending for ending in JOURNAL_ENDINGS if is_database} - set(group)
            has_own_journal = any(os.path.lexists(self._root / journal) for journal in journals)
            if not has_own_journal and all(map(self._may_replace, group)):
                return True
        except OSError as error:
            self._outcome.failed[error.strerror or str(error)] += group
            return False
        # A database that the cluster had before is a live one, and no deploy fails for that either.
        if is_database and self._arrived[first].earlier.HasField("modified_ns"):
            self._outcome.left_out[OWN_DATABASE] += group
        else:
            self._outcome.failed[EDITED] += group
        return False

    def _may_replace(self, path: str) -> bool:
        local, (staged, earlier) = self._root / path, self._arrived[path]
        try:
            status = local.lstat()
        except FileNotFoundError:
            return True
        if stat.S_ISLNK(status.st_mode):
            if not staged.is_symlink():  # the user's link says where the file belongs
                return False
            digest = link_digest(path, os.readlink(bytes(local)))  # noqa: PTH115 - a Path would tidy the text
            if digest in earlier.digests or local.readlink() == staged.readlink():
                return True
        elif not stat.S_ISREG(status.st_mode):
            return False
        is_as_before = (status.st_size, status.st_mtime_ns) == (earlier.size_bytes, earlier.modified_ns)
        if earlier.HasField("modified_ns") and is_as_before:
            return True
        if stat.S_ISLNK(status.st_mode):
            return False
        if status.st_size <= MAX_ARCHIVE_BYTES and file_digest(path, local.read_bytes()) in earlier.digests:
            return True
        return not staged.is_symlink() and filecmp.cmp(local, staged, shallow=False)

    # Placing

    def _place(self, path: str) -> None:
        local, staged = self._root / path, self._arrived[path].staged
        for folder in self._way_to(local.parent):
            if folder.is_symlink():  # it has arrived with this file
                raise BadFilesError(BEHIND_LINK)
            if not folder.exists():
                self._make_folder(folder)
        if os.path.lexists(local) and not staged.is_symlink():  # a power cut must not cost both versions
            with staged.open("rb") as file:
                os.fsync(file.fileno())
        _give_owner(staged, local if os.path.lexists(local) else local.parent)
        status = staged.lstat()
        staged.rename(local)
        self._outcome.placed[local] = (status.st_size, status.st_mtime_ns)

    def _make_folder(self, folder: Path) -> None:
        folder.mkdir()
        _give_owner(folder, folder.parent)
        if (mode := self._folder_modes.get(os.path.relpath(folder, self._root))) is not None:
            folder.chmod(mode)


def _save(first: FilePart, others: Iterator[FilePart], staged: Path) -> None:
    """Write the regular file that begins with this part."""
    with staged.open("xb") as file:
        file.write(first.data)
        part = first
        while part.has_more:
            part = next(others, FilePart())
            if part.path != first.path:
                break
            file.write(part.data)
        if part.path != first.path or file.tell() != first.size_bytes:
            raise BadFilesError(f"the node has sent only a part of {os.fsdecode(first.path)!r}")
        os.fchmod(file.fileno(), first.mode & 0o777 | stat.S_IRUSR)  # the next deploy has to read it


def _is_git(name: str) -> bool:
    """The file systems of macOS ignore case, and some of them invisible characters too."""
    visible = name if name.isascii() else "".join(char for char in name if unicodedata.category(char) != "Cf")
    return visible.casefold() == GIT_FOLDER


def _stays_inside(path: str, target: bytes) -> bool:
    """Say whether a link leads to a place in the folder. A deploy reads the file that it leads to."""
    names = os.fsdecode(target).split("/")
    downwards = list(dropwhile({".", ".."}.__contains__, names))
    reached = posixpath.normpath(posixpath.join(posixpath.dirname(path), *names))
    is_plain = bool(names[0]) and b"\0" not in target and ".." not in downwards  # other links would change its meaning
    return is_plain and reached.partition("/")[0] != ".."


def _give_owner(path: Path, model: Path) -> None:
    """Another owner would look like the user's `chown` to the next deploy, as under sudo."""
    status = model.lstat()
    with suppress(OSError):
        os.lchown(path, status.st_uid, status.st_gid)

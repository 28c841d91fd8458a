"""Finds and reads the files that a command has made or changed in the volume of a project's folder.

The folder is listed before the start and after the end, and only the files that differ are read. No clock is asked, so
it does not matter if one is set meanwhile. Containers write these volumes, so no link is followed.
"""

import errno
import os
import stat
from collections.abc import Generator, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import JOURNAL_ENDINGS, SQLITE, database_of, is_within
from swarm_api.streams.volume_chunks import parts_of
from swarm_api.volumes_pb2 import FilePart

from swarm_worker.core.sent_files import Record
from swarm_worker.volumes.folder_files import FolderFiles, entries
from swarm_worker.volumes.reader import ChangedError, opened
from swarm_worker.volumes.sent_list import FolderVolume, is_untouched, key_of, read_list


class _Version(NamedTuple):
    inode: int
    size_bytes: int
    modified_ns: int
    changed_ns: int


class CommandFiles:
    """Make it when the volume has the project's files, and the command has not started. All methods raise OSError."""

    def __init__(self, folder: Path, only_file: str = "", mount_points: frozenset[str] = frozenset()) -> None:
        """The engine may make empty files at the `mount_points`, which are paths in the volume."""
        self._folder, self._only_file, self._mount_points = folder, only_file, mount_points
        self._files = FolderFiles(folder)
        self._was_unwritten = is_untouched(folder)
        self._sent = read_list(folder).files
        self._before = self._list()

    def changed(self) -> list[str]:
        """Return the paths of the new and changed files and links. An SQLite database comes with its journals."""
        try:
            present = self._list()
        except FileNotFoundError:
            if self._was_unwritten:  # such a volume goes with its container, unless a file was written
                return []
            raise
        changed = {path for path, version in present.items() if self._has_changed(path, version)}
        with_journal = {path.rpartition("-")[0] for path in present if path.endswith(JOURNAL_ENDINGS)}
        for database in with_journal:
            members = present.keys() & {database + ending for ending in ("", *JOURNAL_ENDINGS)}
            if members & changed and database_of(database, self._is_database):
                changed |= members
        return sorted(changed)

    def parts(self, paths: list[str]) -> Generator[FilePart]:
        """Yield these files, and the folders around them."""
        may_go = self._was_unwritten and not FolderVolume("", self._folder).is_written()
        folders = {parent for path in paths for parent in parents_of(path)} - {""}
        unread = set(paths)
        with suppress(FileNotFoundError):
            for path, name, parent in entries(self._folder, folders.__contains__):
                if path in folders or path in unread:
                    yield from self._read(path, name, parent)
                    unread.discard(path)
        if unread and not may_go:
            raise ChangedError(errno.EBUSY, "another container has deleted a file", min(unread))

    def _list(self) -> dict[str, _Version]:
        found = {}
        for path, name, parent in entries(self._folder, self._is_seen):
            with suppress(FileNotFoundError):
                status = os.stat(name, dir_fd=parent, follow_symlinks=False)
                if self._is_seen(path) and stat.S_IFMT(status.st_mode) in (stat.S_IFREG, stat.S_IFLNK):
                    found[path] = _version_of(status)
        return found

    def _is_seen(self, path: str) -> bool:
        if self._only_file:
            return is_within(self._only_file, {path})
        return path not in self._mount_points

    def _has_changed(self, path: str, version: _Version) -> bool:
        before = self._before.get(path)
        if before == version:
            return False
        if before is None or before._replace(changed_ns=version.changed_ns) != version:
            return True
        # Entrypoints run `chown -R`, which changes nothing of note. But an archive may bring a file with its old time.
        sent = self._sent_digests(path)
        return bool(sent) and self._files.digest(path) != sent[-1]

    def _sent_digests(self, path: str) -> list[str]:
        """Return the digests of the versions that deploys have sent, the latest last."""
        record = self._sent.get(key_of(path), Record())
        return [digest for digest in (record.digest, record.copied_back) if digest]

    def _is_database(self, path: str) -> bool:
        return self._files.digest(path).startswith(SQLITE)

    def _read(self, path: str, name: str, parent: int) -> Iterator[FilePart]:
        status = os.stat(name, dir_fd=parent, follow_symlinks=False)
        part = FilePart(path=os.fsencode(path), mode=status.st_mode)
        part.modified_ns = _as_int64(status.st_mtime_ns)
        part.earlier.digests.extend(self._sent_digests(path))
        if (before := self._before.get(path)) is not None:
            part.earlier.size_bytes, part.earlier.modified_ns = before.size_bytes, _as_int64(before.modified_ns)
        if stat.S_ISLNK(status.st_mode):
            part.link_target = os.readlink(os.fsencode(name), dir_fd=parent)
        if not stat.S_ISREG(status.st_mode):
            yield part
            return
        part.size_bytes = status.st_size
        with opened(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, parent) as handle:
            _require_version(handle, status, path)
            yield from parts_of(part, [(0, status.st_size)], lambda offset, length: os.pread(handle, length, offset))
            _require_version(handle, status, path)


def _version_of(status: os.stat_result) -> _Version:
    return _Version(status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)


def _require_version(handle: int, status: os.stat_result, path: str) -> None:
    now = os.fstat(handle)
    if (now.st_ino, now.st_size, now.st_mtime_ns) != (status.st_ino, status.st_size, status.st_mtime_ns):
        raise ChangedError(errno.EBUSY, "another container is writing a file", path)


def _as_int64(time_ns: int) -> int:
    return max(-(2**63), min(time_ns, 2**63 - 1))  # ext4 has times after the year 2262

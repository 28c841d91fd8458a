"""Judges large data without `x-files` as a whole: a deploy may replace them only if no container has written there."""

import os
from pathlib import Path

from swarm_api.spec._sent_files import (
    JOURNAL_ENDINGS,
    SQLITE,
    STAMP_SEPARATOR,
    SentFiles,
    database_of,
    is_within,
    stamp_of,
)

from swarm_worker.volumes.folder_files import FolderFiles
from swarm_worker.volumes.sent_list import SentList, key_of
from swarm_worker.volumes.upload_records import Uploaded, stamps_of
from swarm_worker.volumes.written_folder import WrittenFolder


class LargeData:
    """What a volume has at the paths of uploads. All methods raise OSError."""

    def __init__(self, folder: Path, listed: SentList, known: Uploaded) -> None:
        self._folder, self._listed, self._known = folder, listed, known
        self._files = FolderFiles(folder)

    def is_database(self, path: str) -> bool:
        """Say whether the path is an SQLite database, or a journal of one."""
        return self._database_of(path) is not None

    def is_unwritten(self, path: str) -> bool:
        """Say whether all files there are as an upload or a deploy has brought them, and none is missing."""
        database = self._database_of(path)
        tops = [path] if database is None else [database + ending for ending in ("", *JOURNAL_ENDINGS)]
        present = stamps_of(self._files, tops)
        if any(is_within(file, tops) and file not in present for file in self._known.files):
            return False
        if not all(self._is_as_it_came(file, stamp) for file, stamp in present.items()):
            return False
        return path in self._known.paths or not self._lacks_sent_file(path)

    def is_as_in(self, listing: SentFiles, path: str) -> bool:
        """Say whether the files there have the names, sizes and times of a checkout's."""
        items = (item for item in listing.facts.left_out if item.is_data)
        stamps = {os.fsdecode(item.path): item.stamp.partition(STAMP_SEPARATOR)[0] for item in items}
        if path in stamps:
            return self._stamp(listing, path) == stamps[path]
        # The folder is uploaded as a whole, with its small files.
        if any(not is_within(file, stamps) and file not in listing.entries for file in self._known.files):
            return False
        times = ((self._files.status(file), listing.entries[file].modified_ns) for file in listing.files)
        has_small_files = all(status and status.st_mtime_ns == modified_ns for status, modified_ns in times)
        return has_small_files and all(self._stamp(listing, top) == stamp for top, stamp in stamps.items())

    def _stamp(self, listing: SentFiles, top: str) -> str:
        """Return the stamp that a client would compute of the files at a path."""
        statuses = {file: self._files.status(file) for file in stamps_of(self._files, [top])}
        versions = {file: (status.st_size, status.st_mtime_ns) for file, status in statuses.items() if status}
        for file, entry in listing.entries.items():  # such as a `.gitkeep`, which a folder that began empty lacks
            if not entry.is_folder and is_within(file, [top]):
                versions[file] = (versions.get(file, (0, 0))[0], entry.modified_ns)
        return stamp_of((file.removeprefix(top) if top else f"/{file}", *version) for file, version in versions.items())

    def _database_of(self, path: str) -> str | None:
        return database_of(path, lambda other: self._files.digest(other).startswith(SQLITE))

    def _is_as_it_came(self, file: str, stamp: str) -> bool:
        if self._known.files.get(file) == stamp:
            return True
        if (record := self._listed.files.get(key_of(file))) is not None:
            return record.digest == self._files.digest(file)
        return stamp.startswith("0 ") and key_of(file) in self._listed.mount_points

    def _lacks_sent_file(self, path: str) -> bool:
        """Say whether a container has deleted a file that was sent while the data still fitted into a deploy."""
        if key_of(path) in self._listed.files and self._files.status(path) is None:
            return True
        written = WrittenFolder(self._folder, self._listed, SentFiles({}))
        return any(is_within(folder, [path]) for folder in written.deleted_in())

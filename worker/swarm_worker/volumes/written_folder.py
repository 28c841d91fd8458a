"""Carries out the merge of `core/sent_files.py` in a volume, and keeps its list true at every moment."""

import os
import posixpath
import stat
import threading
from collections.abc import Collection, Container, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from pathlib import Path

from swarm_api.spec._sent_files import FOLDER, SentFiles, is_within

from swarm_worker.core.sent_files import ABSENT, Fate, Merge, Record, merge
from swarm_worker.volumes import removed_files
from swarm_worker.volumes.changed_owners import change_owners
from swarm_worker.volumes.folder_files import OBSTACLES, Access, FolderFiles, entries
from swarm_worker.volumes.partial_exchange import empty_in_place
from swarm_worker.volumes.removed_files import undo_overwrite
from swarm_worker.volumes.sent_list import Overwrite, SentList, key_of, placed, write_list

#: Held by whatever reads a list in order to merge.
merging = threading.Lock()


class WrittenFolder:
    """A volume and a release that is to go into it. All methods raise OSError."""

    def __init__(self, folder: Path, listed: SentList, sent: SentFiles) -> None:
        self._folder, self._listed, self._sent = folder, listed, sent
        mount_points = set(listed.mount_points)
        self._files = FolderFiles(
            folder, lambda path: key_of(path) in mount_points and key_of(path) not in listed.files
        )
        self._aside = cache(partial(removed_files.new_place, folder))
        self._kind_of_overwrite = removed_files.OVERWRITTEN
        self._failed: set[str] = set()
        self._is_first_release = not listed.release and self._is_owned_as_sent()
        self.before = self._records_by_path()

    def plan(self, overwrite: Collection[str], release: str = "") -> Merge:
        """Decide, and change nothing."""
        is_loaded = self._listed.is_loaded
        return merge(
            self.before,
            self._sent,
            self._files,
            release=release,
            overwrite=overwrite,
            is_loaded=is_loaded,
            is_repeated=bool(release) and release == self._listed.release,
            deleted_in=self.deleted_in(),
            superseded=self.superseded,
        )

    @property
    def superseded(self) -> set[str]:
        """The files that are still as a checkout has received them, and that it has replaced or deleted."""
        return set(self._find_superseded())

    def _find_superseded(self) -> Iterator[str]:
        sent, uploads = self._sent, self._sent.uploads
        own_name = "" if "" in sent.entries else next(iter(sent.entries), "")  # of a single file
        for version in () if sent.belongs_to_cluster else sent.facts.superseded:
            path = os.fsdecode(version.path) or own_name
            is_inside = "\0" not in path and {"", ".", ".."}.isdisjoint(path.split("/"))
            is_meant = path in sent.entries or (version.is_deleted and not is_within(path, uploads))
            status = self._files.status(path) if is_inside and is_meant else None
            if status is None or stat.S_ISDIR(status.st_mode):
                continue
            if (status.st_size, status.st_mtime_ns) == (version.size_bytes, version.modified_ns):
                yield path

    def apply(self, release: str, overwrite: Collection[str], mount_points: Container[str]) -> list[str]:
        """Merge the files, and update the list, which the caller has to store.

        Return the paths at which a running container has got in the way.
        """
        if self._listed.last_overwrite.release == release:
            undo_overwrite(self._folder, self._listed, self.before)
            self.before = self._records_by_path()
        change_owners(self._folder, self._listed, self._sent, release)
        decided = self.plan(overwrite, release)
        if not overwrite:  # that may happen at every deploy, so it cannot stay for good
            self._kind_of_overwrite = removed_files.REPLACED
        if overwritten := [path for path, fate in decided.fates.items() if fate is Fate.OVERWRITE]:
            self._note_overwrite(release, overwritten)
        records = dict(decided.records)
        for path in (decided.found.keys() & records.keys()) - self.before.keys():
            records[path] = records[path]._replace(absent_from=self._listed.release)
        folders = (path for path, found in decided.found.items() if found == FOLDER and self._sent.facts.files)
        of_others = {path for path in folders if key_of(path) in self._listed.mount_points}
        paths = sorted(
            path for path in decided.found if path in records or not (path in mount_points or path in of_others)
        )
        if paths:  # after a power cut, our own writes must not look like a container's
            self._listed.pending = {key_of(path): records.get(path, Record()) for path in paths}
            write_list(self._folder, self._listed, is_inside=True)
            self._change_files(paths, decided)
        for path in (decided.found.keys() & self.before.keys()) - set(paths):
            self._empty_under_mount(path)
        for path in (records.keys() & self.before.keys()) - self._failed:
            self._change_mode(path, records[path].mode)
        self._update_list(release, records)
        return sorted(path for path in self._failed if path in records or decided.found[path] != FOLDER)

    def _note_overwrite(self, release: str, paths: list[str]) -> None:
        if release != self._listed.release:
            records = {key_of(path): self.before.get(path, Record()) for path in paths}
            place = self._aside(self._kind_of_overwrite).name
            self._listed.last_overwrite = Overwrite(self._listed.release, place, records)

    def deleted_in(self) -> set[str]:
        """Return the nearest known folders around the listed files that neither the volume nor the release has."""
        files, paths = self._listed.files, {key_of(path): path for path in self.before}
        keys = {record.folder for key, record in files.items() if key not in paths and record.digest != FOLDER}
        while outer := {files[key].folder for key in keys - paths.keys() if key in files} - keys:
            keys |= outer
        return {paths[key] for key in keys & paths.keys()}

    def _is_owned_as_sent(self) -> bool:
        top, access = self._sent.entries.get(""), self._files.access("")
        return top is None or access is None or (access.uid == top.uid and not self._listed.is_loaded)

    def _records_by_path(self) -> dict[str, Record]:
        """Find the paths behind the list's keys, and complete the list after an interrupted merge."""
        listed = self._listed
        keys = listed.files.keys() | listed.pending.keys()
        paths = {key: path for path in self._sent.entries if (key := key_of(path)) in keys}
        if len(paths) < len(keys):
            present = (path for path, *_ in entries(self._folder, lambda path: key_of(path) in keys))
            paths |= {key: path for path in present if (key := key_of(path)) in keys}
        for key, record in listed.pending.items():
            found = self._files.digest(paths[key]) if key in paths else ABSENT
            if found == ABSENT:
                listed.files.pop(key, None)
            elif found == record.digest:
                listed.files[key] = record
        listed.pending = {}
        return {path: listed.files[key] for key, path in paths.items() if key in listed.files}

    def _change_files(self, paths: list[str], decided: Merge) -> None:
        access = {path: self._files.access(path) for path in paths if decided.found[path] != FOLDER}
        for path in reversed(paths):
            with self._noting_obstacle(path):
                self._make_way(path, decided)
        for path in paths:
            if path in self._failed or (entry := self._sent.entries.get(path)) is None:
                continue
            with self._noting_obstacle(path):
                record, own = decided.records[path], None if entry.is_folder else access.get(path)
                if self._files.digest(path) not in (ABSENT, decided.found[path]):
                    raise FileExistsError
                self._files.write(
                    path, entry, own or self._first_access(path, record), record.modified_ns, is_synced=True
                )
        self._files.sync(paths)

    def _first_access(self, path: str, record: Record) -> Access:
        """Return the owner of a new file: its folder's, unless it has its own or is of the volume's first release."""
        entry = self._sent.entries[path]
        if self._is_first_release or self._sent.has_own_owner(path):
            return Access(entry.uid, entry.gid, record.mode)
        return self._files.make_folder(posixpath.dirname(path))._replace(mode=record.mode)

    def _make_way(self, path: str, decided: Merge) -> None:
        """Take away what is at the path, unless a rename can replace it and the user's own files have had it."""
        found, entry = decided.found[path], self._sent.entries.get(path)
        is_asked_for = decided.fates[path] is Fate.OVERWRITE
        if found == ABSENT or (found == FOLDER and entry is not None and entry.is_folder):
            return
        if found == FOLDER and not (is_asked_for and entry):
            self._files.remove_empty_folder(path)
        elif is_asked_for:
            with suppress(FileNotFoundError):
                self._files.move_to(FolderFiles(self._aside(self._kind_of_overwrite)), path)
        elif entry is None or entry.is_folder:
            if self._files.digest(path) != found:
                raise FileExistsError
            self._files.move_to(FolderFiles(self._aside(removed_files.REMOVED)), path)

    def _empty_under_mount(self, path: str) -> None:
        """Remove a deleted file's content, which other services would still see. The file carries this task's mount."""
        if self._files.digest(path) not in (ABSENT, FOLDER):
            empty_in_place(self._files, FolderFiles(self._aside(removed_files.REMOVED)), path)

    def _change_mode(self, path: str, mode: int) -> None:
        """Apply a mode that the user has changed, unless a container has changed it too."""
        old_mode = self.before[path].mode
        if mode != old_mode and (access := self._files.access(path)) and access.mode == old_mode:
            self._files.set_access(path, access._replace(mode=mode))

    @contextmanager
    def _noting_obstacle(self, path: str) -> Iterator[None]:
        """Leave the path as it is if a running container has changed it since the decision."""
        try:
            yield
        except OSError as error:
            if error.errno not in OBSTACLES and not isinstance(error, FileExistsError | FileNotFoundError):
                raise
            self._failed.add(path)

    def _update_list(self, release: str, records: dict[str, Record]) -> None:
        listed = self._listed
        # A file that neither the release nor the volume has was deleted by a container. No rollback brings it back.
        # With `x-files: checkout` the checkout has deleted it too, so its return is a change.
        is_forgotten = listed.is_loaded or self._sent.follows_checkout
        unfound = set() if is_forgotten else listed.files.keys() - set(map(key_of, self.before))
        files = {key: listed.files[key]._replace(is_written=listed.files[key].digest != FOLDER) for key in unfound}
        files |= {key_of(path): placed(path, record) for path, record in records.items() if path not in self._failed}
        files |= {key_of(path): self.before[path] for path in self._failed & self.before.keys()}
        listed.files = files
        listed.pending = {}
        listed.release = release
        listed.is_loaded = False

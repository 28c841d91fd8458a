"""Remembers which files of a volume have come by uploads, so that `x-files: checkout` replaces only those.

A record has the size and time of each such file, as it came, which show a container's change. With the key it also has
a digest, which shows the checkout's. There is one record for each state of the volume's uploads, so the right one is
found after a rollback too. Without a record, as for an upload of 0.6, no file is removed.
"""

import json
import os
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from functools import cache
from pathlib import Path
from stat import S_ISDIR
from typing import Any

from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import write_private
from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import JOURNAL_ENDINGS, SQLITE, database_of

from swarm_worker.core.sent_files import Record
from swarm_worker.volumes.folder_files import FolderFiles, read_regular
from swarm_worker.volumes.removed_files import KEPT_REMOVALS, RECORD_PREFIX, removed_files_of
from swarm_worker.volumes.sent_list import SentList, key_of

Stamps = dict[str, str]  #: by path
Ids = dict[str, list[str]]  #: as `SentList.uploads`
_MAX_RECORD_BYTES = 2**30


def stamps_of(files: FolderFiles, tops: Iterable[str]) -> Stamps:
    """Return the size and time of the files at and below these paths."""
    found = ((path, files.status(path)) for top in tops for path in (top, *files.files_below(top)))
    return {path: _stamp(status) for path, status in found if status and not S_ISDIR(status.st_mode)}


def _stamp(status: os.stat_result) -> str:
    return f"{status.st_size} {status.st_mtime_ns}"


def _file_of(folder: Path, uploads: Ids) -> Path:
    return removed_files_of(folder) / f"{RECORD_PREFIX}{key_of(json.dumps(uploads, sort_keys=True))}"


@dataclass(slots=True)
class Uploaded:
    """What the uploads of a volume have brought."""

    paths: list[str] = field(default_factory=list)  #: those of the uploads themselves
    files: Stamps = field(default_factory=dict)
    digests: dict[str, str] = field(default_factory=dict)  #: of those that came with `x-files: checkout`

    def without(self, is_gone: Callable[[str], bool]) -> "Uploaded":
        """Return the record of the other files."""
        files = {path: stamp for path, stamp in self.files.items() if not is_gone(path)}
        return Uploaded(self.paths, files, {path: self.digests[path] for path in files.keys() & self.digests.keys()})


def record_of(files: FolderFiles, paths: Iterable[str], stamps: Stamps, *, reads_files: bool) -> Uploaded:
    """Return the record of the files that have these stamps."""
    return Uploaded(list(paths), stamps, {path: files.whole_digest(path) for path in stamps} if reads_files else {})


def read_record(folder: Path, uploads: Ids) -> Uploaded | None:
    """Return what these uploads have brought; None if that is not known."""
    with suppress(FileNotFoundError, ValueError, AttributeError, LookupError, TypeError):
        return decoded_record(json.loads(read_regular(str(_file_of(folder, uploads)), None, _MAX_RECORD_BYTES) or b""))
    return None


def decoded_record(stored: dict[str, Any]) -> Uploaded:
    """Return the record that has this JSON form. Raises AttributeError, LookupError and TypeError."""
    files = {path: str(stamp) for path, stamp in stored["files"].items()}
    digests = {path: str(digest) for path, digest in stored.get("digests", {}).items()}
    return Uploaded(list(map(str, stored["paths"])), files, digests)


def write_record(folder: Path, uploads: Ids, uploaded: Uploaded) -> None:
    """Store a record, and delete those to which no rollback can return. Raises OSError."""
    home = removed_files_of(folder)
    home.mkdir(mode=0o700, exist_ok=True)
    for old in sorted(home.glob(f"{RECORD_PREFIX}*"), key=lambda file: file.lstat().st_mtime_ns)[:-KEPT_REMOVALS]:
        old.unlink()
    write_private(_file_of(folder, uploads), json.dumps(asdict(uploaded)).encode())


def has_record(folder: Path) -> bool:
    """Say whether any upload of the volume was recorded, or has replaced files."""
    return is_there(removed_files_of(folder))


@dataclass(slots=True)
class Sorting:
    """What becomes of a volume's files when an upload replaces only those of the checkout."""

    leaving: set[str] = field(default_factory=set)  #: no other file of the volume is touched
    arriving: set[str] = field(default_factory=set)
    blocked: list[str] = field(default_factory=list)  #: the upload has a file where containers have filled a folder
    removed: list[str] = field(default_factory=list)  #: the upload lacks them
    replaced_writes: list[str] = field(default_factory=list)  #: a container has changed them
    databases: list[str] = field(default_factory=list)  #: they stay, although the upload has changed them


def sort_files(
    volume: FolderFiles,
    present: Stamps,
    record: Uploaded,
    new: Stamps,
    new_digest: Callable[[str], str],
    listed: SentList,
) -> Sorting:
    """Decide for the `present` files, given those that the earlier uploads have brought and those of the new one."""
    known, mount_points = record.files, set(listed.mount_points)
    new_folders = {folder for path in new for folder in parents_of(path)}

    def has_checkout_changed(path: str) -> bool:
        if path in known and path in new and path in record.digests:
            return record.digests[path] != new_digest(path)
        return new.get(path) != known.get(path)

    def is_only_mount_point(path: str) -> bool:
        is_empty = present[path].startswith("0 ")
        return is_empty and key_of(path) in mount_points and path not in known and path not in new_folders

    def sent_digest(path: str) -> str:
        return listed.files.get(key_of(path), Record()).digest

    def is_as_it_came(path: str) -> bool:
        if present[path] in (known.get(path), new.get(path)):
            return True
        return bool(sent_digest(path)) and sent_digest(path) == volume.digest(path)

    placeholders = set(filter(is_only_mount_point, present))
    present = {path: stamp for path, stamp in present.items() if path not in placeholders}
    written = {path for path in present if not is_as_it_came(path)}
    live, unused_journals = _databases_among(volume, written, present)
    sorting = Sorting(databases=sorted(filter(has_checkout_changed, live)))
    for path in sorted(present.keys() - live - unused_journals):
        is_of_checkout = path in known or path in new or path in new_folders or bool(sent_digest(path))
        if path not in written:
            sorting.leaving.add(path)
            sorting.removed += [] if path in new else [path]
        elif is_of_checkout and (path not in new or has_checkout_changed(path)):
            sorting.leaving.add(path)
            sorting.replaced_writes.append(path)
    staying_folders = {folder for path in present.keys() - sorting.leaving for folder in parents_of(path)}
    sorting.blocked = sorted(staying_folders & new.keys())
    changed = {path for path in new if path not in present and has_checkout_changed(path)}
    sorting.arriving = (changed | (sorting.leaving & new.keys())) - live - staying_folders
    return sorting


def spare_same_files(sorting: Sorting, volume: FolderFiles, source: FolderFiles) -> None:
    """Leave the files in place that the source has too, since a container may have them open."""
    both = sorting.leaving & sorting.arriving
    alike = (path for path in both if stamps_of(volume, [path]) == stamps_of(source, [path]))
    same = {path for path in alike if volume.is_same_in(source, path)}
    sorting.leaving -= same
    sorting.arriving -= same
    # A database and its journals only go together.
    is_database = cache(lambda path: any(files.digest(path).startswith(SQLITE) for files in (volume, source)))
    moving = sorting.leaving | sorting.arriving
    named = {path.rpartition("-")[0] if path.endswith(JOURNAL_ENDINGS) else path for path in moving}
    for database in named:
        members = [database + ending for ending in ("", *JOURNAL_ENDINGS)]
        others = [path for path in members if path not in moving and volume.status(path)]
        if others and is_database(database):
            sorting.leaving.update(others)
            sorting.arriving.update(path for path in others if source.status(path))


def _databases_among(
    volume: FolderFiles, written: Collection[str], present: Mapping[str, str]
) -> tuple[set[str], set[str]]:
    """Return all files of the SQLite databases that have a container's rows, and the journals of readers."""
    is_database = cache(lambda path: volume.digest(path).startswith(SQLITE))
    live: set[str] = set()
    of_readers: set[str] = set()
    for path in written:
        if (database := database_of(path, is_database)) is None:
            continue
        if path == f"{database}-shm" or present[path].startswith("0 "):
            of_readers.add(path)
        else:
            live.update(database + ending for ending in ("", *JOURNAL_ENDINGS))
    return live, of_readers - live

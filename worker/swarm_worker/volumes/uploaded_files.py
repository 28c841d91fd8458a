"""Replaces data of a written folder with an upload, when a task starts whose release names that upload.

The upload waits among the files that deploys have set aside. An exchange moves the volume's files out, and then the
new ones in. A note says how far it is, so that the next task finishes one that a power cut has interrupted.

When an earlier release returns, the exchanges since are undone, the latest first. For that, each one puts the note of
the one before among the files that it sets aside. An exchange stays if a container has changed one of its files.

With `x-files: checkout` an upload is partial: the files that only containers have made stay (`upload_records.py`).
"""

import json
import os
import re
import shutil
from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path
from stat import S_ISDIR

from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder, write_private
from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import (
    FOLDER,
    JOURNAL_ENDINGS,
    LIST_NAME,
    SQLITE,
    SentFiles,
    database_of,
    is_within,
)

from swarm_worker.volumes.folder_files import FolderFiles, read_regular
from swarm_worker.volumes.own_entries import is_real_folder
from swarm_worker.volumes.removed_files import (
    KEPT_REMOVALS,
    OVERWRITTEN,
    REMOVED,
    REPLACED,
    SUPERSEDED,
    new_place,
    removed_files_of,
)
from swarm_worker.volumes.sent_list import SentList, key_of
from swarm_worker.volumes.staging import Staging, sync_file_system
from swarm_worker.volumes.upload_records import (
    Ids,
    Sorting,
    Stamps,
    has_record,
    read_record,
    sort_files,
    stamps_of,
    write_record,
)
from swarm_worker.volumes.written_folder import merging

_NOTE = "exchange.json"
_PLACE = re.compile(r"[a-z]+-[\w.-]+")
_MAX_NOTE_BYTES = 2**30


@dataclass
class _Exchange:
    """The note of the latest exchange."""

    paths: list[str]
    staying: list[str]  #: what lies in them and is no part of the data: sent files and other mounts
    source: str  #: the name of the place that has the new files
    target: str  #: and of the one that gets the volume's
    uploads: Ids  #: those of the volume's list afterwards
    earlier_uploads: Ids = field(default_factory=dict)
    earlier_release: str = ""  #: its return undoes the exchange
    is_undo: bool = False
    is_emptied: bool = False
    files: dict[str, str] | None = None  #: the stamp of each new file, once all are in the volume


def keep_upload(staging: Staging, upload_id: str) -> None:
    """Let complete files wait for their deploy, in the place of any whose deploy never came. Raises OSError."""
    home = removed_files_of(staging.data)
    with merging:
        home.mkdir(mode=0o700, exist_ok=True)
        UploadedFiles(staging.data).finish()
        for unused in home.glob("upload-*"):
            shutil.rmtree(unused)
        staging.files.rename(home / _place_of(upload_id))
        sync_folder(home)


def _place_of(upload_id: str) -> str:
    return f"upload-{key_of(upload_id)}"


class UploadedFiles:
    """The uploads of one volume. All methods raise OSError and ValueError."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._files = FolderFiles(folder)
        self._home = removed_files_of(folder)
        self._last = self._read_note()

    def apply(self, listed: SentList, sent: SentFiles, release: str, mount_points: Collection[str]) -> list[str]:
        """Give the volume this release's uploads, and update its list. Return the paths of those that it lacks."""
        self.finish()
        due = {path: upload.id for path, upload in sent.uploads.items()}
        _check_paths(list(due))
        if due and self._last is None and not (listed.release or listed.is_loaded or any(due.values())):
            self._note_first_upload(sent, mount_points)
        for upload_id in self._waiting(listed, sent):
            (self._home / _place_of(upload_id)).mkdir(mode=0o700, parents=True, exist_ok=True)  # for an empty one
            self._take(upload_id, listed, sent, mount_points)
        while self._last and _came_after(self._last, release, due) and self._can_undo(self._last, sent):
            self._undo(self._last, sent)
        if self._last:
            self._forget_emptied(listed, sent)
            listed.uploads = self._last.uploads
        return [path for path in due if _ids(listed.uploads, path)[-1] != due[path]]

    def preview(self, listed: SentList, sent: SentFiles) -> tuple[list[Sorting], Stamps]:
        """Return what the release's uploads or their return would do, and the files that earlier ones have brought."""
        sortings = [self._sort(upload_id, listed, sent, ()) for upload_id in self._waiting(listed, sent)]
        due = {path: upload.id for path, upload in sent.uploads.items()}
        if self._last and not self._last.is_undo and _names_earlier_upload(self._last, due):
            sortings.append(self._sort_for_undo(self._last))
        return sortings, self._known_files(listed)

    def _waiting(self, listed: SentList, sent: SentFiles) -> list[str]:
        """Return the ids of the uploads to take. Empty ones come first: they make room for the others."""
        present = self._uploads(listed)
        empty = {one.id for path, one in sent.uploads.items() if not one.stamp and one.id not in _ids(present, path)}
        others = {one.id for one in sent.uploads.values() if is_real_folder(self._home / _place_of(one.id))}
        return [*sorted(empty), *sorted(others - empty)]

    def _uploads(self, listed: SentList) -> Ids:
        return self._last.uploads if self._last else listed.uploads

    def _known_files(self, listed: SentList) -> Stamps:
        """Release 0.6 has recorded only the files of its latest exchange."""
        known = read_record(self._folder, self._uploads(listed))
        if known is None and self._last and not self._last.is_undo:
            known = self._last.files
        return known or {}

    def _sort(self, upload_id: str, listed: SentList, sent: SentFiles, mount_points: Collection[str]) -> Sorting:
        """Decide for the paths at which an upload is partial."""
        paths = self._with_journals(
            [path for path, one in sent.uploads.items() if one.id == upload_id and one.is_partial]
        )
        known = self._known_files(listed)
        apart = set(_staying(paths, sent, mount_points, known))
        present = {path: stamp for path, stamp in stamps_of(self._files, paths).items() if not is_within(path, apart)}
        new = stamps_of(FolderFiles(self._home / _place_of(upload_id)), paths)
        return sort_files(self._files, present, known, new, listed)

    def _with_journals(self, named: list[str]) -> list[str]:
        databases = (path for path in named if self._files.digest(path).startswith(SQLITE))
        return sorted({*named, *(path + ending for path in databases for ending in JOURNAL_ENDINGS)})

    def _forget_emptied(self, listed: SentList, sent: SentFiles) -> None:
        """Let the merge write the files that a partial upload has taken away, because they are now sent."""
        partial = (path for path, upload in sent.uploads.items() if upload.is_partial)
        emptied = {path for path in partial if _ids(listed.uploads, path) != _ids(self._uploads(listed), path)}
        for path in sent.entries if emptied else ():
            if is_within(path, emptied) and self._files.status(path) is None:
                listed.files.pop(key_of(path), None)

    def finish(self) -> None:
        """Carry out what is left of the latest exchange."""
        exchange = self._last
        if exchange is None:
            return
        if not exchange.is_emptied:
            self._move(exchange, self._files, self._place(exchange.target))
            exchange.is_emptied = True
            self._write_note(exchange)
        if exchange.files is None:
            self._move(exchange, self._place(exchange.source), self._files)
            exchange.files = self._present_files(exchange)
            self._write_note(exchange)
        source = self._home / exchange.source
        if not exchange.is_undo:
            shutil.rmtree(source, ignore_errors=True)
        elif is_real_folder(source) and is_there(source / LIST_NAME):
            (source / LIST_NAME).rename(self._home / _NOTE)
            self._last = self._read_note()

    def _note_first_upload(self, sent: SentFiles, mount_points: Collection[str]) -> None:
        """Record the volume's first files. They are an exchange for none, if the folder was small enough before."""
        if not has_record(self._folder):
            write_record(self._folder, {}, stamps_of(self._files, sent.uploads))
        if paths := [path for path, upload in sent.uploads.items() if upload.follows_sent_files]:
            target = new_place(self._folder, REMOVED).name
            exchange = _Exchange(paths, _staying(paths, sent, mount_points), _place_of(""), target, {}, is_emptied=True)
            exchange.earlier_release = sent.facts.predecessor
            exchange.files = self._present_files(exchange)
            self._write_note(exchange)

    def _take(self, upload_id: str, listed: SentList, sent: SentFiles, mount_points: Collection[str]) -> None:
        named = [path for path, upload in sent.uploads.items() if upload.id == upload_id]
        paths, earlier, last = self._with_journals(named), self._uploads(listed), self._last
        known, sorting = self._known_files(listed), self._sort(upload_id, listed, sent, mount_points)
        is_partial = all(sent.uploads[path].is_partial for path in named)
        if is_partial:
            kind = REPLACED if sorting.replaced_writes else SUPERSEDED
        elif last and not last.is_undo and last.paths == paths and last.files == self._present_files(last):
            kind = REMOVED  # otherwise each build of a large folder would stay on the disk for good
        else:
            kind = OVERWRITTEN
        exchange = _Exchange(
            paths=paths,
            staying=[*_staying(paths, sent, mount_points, known if is_partial else ()), *sorting.staying],
            source=_place_of(upload_id),
            target=new_place(self._folder, kind).name,
            uploads=earlier | {key_of(path): [*_ids(earlier, path), upload_id][-KEPT_REMOVALS:] for path in named},
            earlier_uploads=earlier,
            earlier_release=sent.facts.predecessor,
        )
        for path in paths:
            self._give_owner(self._place(exchange.source), path)
        elsewhere = {path: stamp for path, stamp in known.items() if not is_within(path, paths)}
        write_record(self._folder, exchange.uploads, elsewhere | stamps_of(self._place(exchange.source), paths))
        if last and not last.is_undo:
            (self._home / exchange.target / LIST_NAME).hardlink_to(self._home / _NOTE)
        self._write_note(exchange)
        self.finish()

    def _can_undo(self, done: _Exchange, sent: SentFiles) -> bool:
        if not is_real_folder(self._home / done.target):
            return False
        if sent.follows_checkout:
            return True
        brought, present = done.files or {}, self._present_files(done)
        has_new_journal = any(database_of(path, brought.__contains__) for path in present.keys() - brought.keys())
        return brought.items() <= present.items() and not has_new_journal

    def _undo(self, done: _Exchange, sent: SentFiles) -> None:
        if sent.follows_checkout:
            sorting = self._sort_for_undo(done)
            kept, kind = sorting.staying, REPLACED if sorting.replaced_writes else SUPERSEDED
        else:
            kept, kind = list(self._present_files(done).keys() - (done.files or {}).keys()), REMOVED
        target = new_place(self._folder, kind, sparing=done.target).name
        staying = [*done.staying, *kept]
        self._write_note(_Exchange(done.paths, staying, done.target, target, done.earlier_uploads, is_undo=True))
        self.finish()

    def _sort_for_undo(self, done: _Exchange) -> Sorting:
        """Decide as if the files that the exchange has set aside were a partial upload."""
        present, brought = self._present_files(done), done.files or {}
        returning = stamps_of(FolderFiles(self._home / done.target), done.paths)
        sorting = sort_files(self._files, present, brought, returning, SentList())
        sorting.removed.clear()  # they came with the release that is undone
        return sorting

    def _present_files(self, exchange: _Exchange) -> dict[str, str]:
        staying = set(exchange.staying)
        stamps = stamps_of(self._files, exchange.paths)
        return {path: stamp for path, stamp in stamps.items() if not is_within(path, staying)}

    def _give_owner(self, upload: FolderFiles, top: str) -> None:
        """Give uploaded files the owner of what they replace, or of its folder."""
        nearest_first = sorted((top, *parents_of(top)), key=len, reverse=True)
        owner = next(filter(None, map(self._files.access, nearest_first)))
        unseen = [top]
        while unseen:
            path = unseen.pop()
            if (status := upload.status(path)) is not None:
                upload.set_access(path, owner._replace(mode=status.st_mode))
                unseen += upload.children(path) if S_ISDIR(status.st_mode) else ()

    def _move(self, exchange: _Exchange, source: FolderFiles, target: FolderFiles) -> None:
        staying = set(exchange.staying)
        fixed_folders = {"", *(parent for path in staying for parent in parents_of(path))}
        unseen = list(exchange.paths)
        while unseen:
            path = unseen.pop()
            if path in staying or (status := source.status(path)) is None:
                continue
            # A container that still runs may have made a folder again.
            if S_ISDIR(status.st_mode) and (path in fixed_folders or target.digest(path) == FOLDER):
                unseen += source.children(path)
            else:
                source.move_to(target, path)

    def _place(self, name: str) -> FolderFiles:
        if not is_real_folder(self._home / name):
            raise ValueError(f"the folder {name} of an upload is missing")
        return FolderFiles(self._home / name)

    def _read_note(self) -> _Exchange | None:
        note = self._home / _NOTE
        if not is_there(note):
            return None
        exchange = _Exchange(**json.loads(read_regular(str(note), None, _MAX_NOTE_BYTES) or b""))
        _check_paths(exchange.paths)  # a move brings the note from another node
        if not all(map(_PLACE.fullmatch, (exchange.source, exchange.target))):
            raise ValueError(f"its {_NOTE} is damaged")
        return exchange

    def _write_note(self, exchange: _Exchange) -> None:
        sync_file_system(self._folder)
        write_private(self._home / _NOTE, json.dumps(vars(exchange)).encode())
        self._last = exchange


def _ids(uploads: Ids, path: str) -> list[str]:
    """Return the uploads that the path has had, the present one last. What the volume began with has no id."""
    return uploads.get(key_of(path)) or [""]


def _came_after(exchange: _Exchange, release: str, due: dict[str, str]) -> bool:
    """Say whether the exchange is later than this release, which names these uploads."""
    if exchange.is_undo or exchange.source in map(_place_of, due.values()):
        return False
    return _names_earlier_upload(exchange, due) or exchange.earlier_release == release


def _names_earlier_upload(exchange: _Exchange, due: dict[str, str]) -> bool:
    return any(due[path] in _ids(exchange.uploads, path)[:-1] for path in due)


def _staying(
    paths: list[str], sent: SentFiles, mount_points: Collection[str], uploaded: Collection[str] = ()
) -> list[str]:
    """Return what lies in the paths and is no part of their data. A sent file that was `uploaded` before still is."""
    others = (os.fsdecode(item.path) for item in sent.facts.left_out if not item.is_data)
    sent_files = (path for path, entry in sent.entries.items() if not entry.is_folder and path not in uploaded)
    return [path for path in (LIST_NAME, *mount_points, *others, *sent_files) if is_within(path, paths)]


def _check_paths(paths: list[str]) -> None:
    if any(path and {"", ".", ".."}.intersection(path.split("/")) for path in paths):
        raise ValueError("the path of an upload leaves their folder")

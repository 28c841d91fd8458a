"""Replaces data of a written folder with an upload, when a task starts whose release names that upload.

The upload waits among the files that deploys have set aside. An exchange moves the volume's files out, and then the
new ones in. A note says how far it is, so that the next task finishes one that a power cut has interrupted.

When an earlier release returns, the exchanges since are undone, the latest first. For that, each one puts the note of
the one before among the files that it sets aside. An exchange stays if a container has changed one of its files.

With `x-files: checkout` an upload is partial: it moves only the files that the checkout has changed
(`upload_records.py`, `partial_exchange.py`). Its undoing leaves a note too, so that a later release can return.
"""

import json
import os
import re
import shutil
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from stat import S_ISDIR, S_ISREG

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
    stamp_of,
)
from swarm_api.types_pb2 import Checkout

from swarm_worker.volumes.folder_files import FolderFiles, read_regular
from swarm_worker.volumes.large_data import LargeData
from swarm_worker.volumes.own_entries import is_real_folder
from swarm_worker.volumes.partial_exchange import bring_in, take_out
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
    Uploaded,
    has_record,
    read_record,
    record_of,
    sort_files,
    spare_same_files,
    stamps_of,
    write_record,
)
from swarm_worker.volumes.written_folder import merging

_NOTE = "exchange.json"
_PLACE = re.compile(r"[a-z]+-[\w.-]+")
_MAX_NOTE_BYTES = 2**30
_UNDONE = "undone"  # the id of what a path has after its first upload was undone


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
    moves: dict[str, list[str]] | None = None  #: of a partial one, as `_moves` returns them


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


def forget_other_exchanges(folder: Path, uploads: Ids) -> None:
    """Let a volume count as having these uploads, because a restore has brought their files. Raises OSError."""
    home = removed_files_of(folder)
    with suppress(ValueError, TypeError):  # a damaged note goes too
        last = _read_note(home / _NOTE)
        if last is None or (last.uploads == uploads and last.files is not None):
            return
        if last.source.startswith("upload-"):  # what is left of it would pass for a whole upload
            shutil.rmtree(home / last.source, ignore_errors=True)
    (home / _NOTE).unlink()
    sync_folder(home)


def _place_of(upload_id: str) -> str:
    return f"upload-{key_of(upload_id)}"


class UploadedFiles:
    """The uploads of one volume. All methods raise OSError and ValueError."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._files = FolderFiles(folder)
        self._home = removed_files_of(folder)
        self._last = _read_note(self._home / _NOTE)

    def apply(self, listed: SentList, sent: SentFiles, release: str, mount_points: Mapping[str, bool]) -> None:
        """Give the volume this release's uploads, and update its list.

        `mount_points` says of each mount inside the volume whether it is a folder.
        """
        self.finish()
        due = {path: upload.id for path, upload in sent.uploads.items()}
        check_paths(list(due))
        if due and self._last is None and not (listed.release or listed.is_loaded or any(due.values())):
            self._note_first_upload(sent, mount_points)
        self._take_waiting(listed, sent, mount_points)
        while self._last and _came_after(self._last, release, due) and self._can_undo(self._last, sent):
            self._reverse(self._last, listed, sent)
        if sent.follows_checkout:
            for undo in self._way_forward(self._uploads(listed), due) or ():
                self._reverse(undo, listed, sent)
            sent = self._with_gone_uploads(listed, sent)
            self._take_waiting(listed, sent, mount_points)
        if self._last:
            self._forget_emptied(listed, sent)
            listed.uploads = self._last.uploads

    def conflicts(self, listed: SentList, sent: SentFiles, mount_points: Mapping[str, bool]) -> list[str]:
        """Return the paths at which the release's waiting uploads cannot arrive."""
        waiting = self._waiting(listed, sent)
        written = [path for upload_id in waiting for path in self._written_paths(upload_id, listed, sent)]
        sortings = (self._sort(upload_id, listed, sent, mount_points) for upload_id in waiting)
        return [path for sorting in sortings for path in sorting.blocked] if sent.follows_checkout else written

    def large_data(self, listed: SentList) -> LargeData:
        """Return the judge of what the volume has now."""
        return LargeData(self._folder, listed, self._known(listed))

    def _written_paths(self, upload_id: str, listed: SentList, sent: SentFiles) -> list[str]:
        """Return where a container has written since the deploy has found nothing in the way of this upload."""
        if any(upload_id in ids for ids in self._uploads(listed).values()):  # its exchange has begun
            return []
        paths = (path for path, upload in sent.uploads.items() if upload.id == upload_id and upload.needs_unwritten)
        return [path for path in paths if not self.large_data(listed).is_unwritten(path)]

    def preview(self, listed: SentList, sent: SentFiles) -> tuple[list[Sorting], Stamps]:
        """Return what the release's uploads or their return would do, and the files that earlier ones have brought."""
        whole = self._with_gone_uploads(listed, sent)
        sortings = [self._sort(upload_id, listed, whole, {}) for upload_id in self._waiting(listed, whole)]
        if way := self._way_to(listed, sent):
            sortings.append(self._sort_for_reversal(way, listed))
        return sortings, self._known(listed).files

    def out_of_reach(self, listed: SentList, sent: SentFiles) -> list[str]:
        """Return the paths at which an earlier release has uploads that the node can no longer bring back."""
        way = self._way_to(listed, sent)
        due = {path: upload.id for path, upload in sent.uploads.items()}
        waiting = self._waiting(listed, sent)
        lacking = _lacking(way[-1].earlier_uploads if way else self._uploads(listed), due)
        blocked = [] if way or not sent.follows_checkout else self._blocked()
        lacking += (path for path in due if any(is_within(file, [path]) for file in blocked))
        return [path for path in lacking if due[path] not in waiting]

    def _way_to(self, listed: SentList, sent: SentFiles) -> list[_Exchange]:
        """Return the exchanges that `apply` would reverse for the release's uploads."""
        due = {path: upload.id for path, upload in sent.uploads.items()}
        way: list[_Exchange] = []
        done = self._last
        while done and not done.is_undo and _names_earlier_upload(done, due) and self._can_undo(done, sent):
            if done in way:
                raise ValueError(f"its {_NOTE} is damaged")
            way.append(done)
            done = _read_note(self._home / done.target / LIST_NAME)
        return way + (self._way_forward(way[-1].earlier_uploads if way else self._uploads(listed), due) or [])

    def _way_forward(self, uploads: Ids, due: dict[str, str]) -> list[_Exchange] | None:
        """Return the undoings whose reversal leads from these uploads to the due ones; None if there are none."""

        def search(state: Ids, undos: list[_Exchange]) -> list[_Exchange] | None:
            if not _lacking(state, due):
                return []
            for undo in (undo for undo in undos if undo.uploads == state):
                if (rest := search(undo.earlier_uploads, [one for one in undos if one is not undo])) is not None:
                    return [undo, *rest]
            return None

        return search(uploads, list(self._undos())) if _lacking(uploads, due) else []

    def _undos(self) -> Iterator[_Exchange]:
        for place in sorted(filter(is_real_folder, self._home.glob("*-*")), reverse=True):
            if (note := _read_note(place / LIST_NAME)) and note.is_undo and note.target == place.name:
                yield note

    def _with_gone_uploads(self, listed: SentList, sent: SentFiles) -> SentFiles:
        """Add an empty upload for each one that the release does not know of, as after `down --volumes`."""
        facts, of_release = Checkout(), {*sent.uploads, *sent.left_out}
        facts.CopyFrom(sent.facts)
        paths = [] if facts.is_edit else self._known(listed).paths
        check_paths(paths)
        for path in (path for path in paths if not is_within(path, of_release)):
            upload_id = stamp_of([(path, _ids(self._uploads(listed), path))])
            facts.uploads.add(path=os.fsencode(path), id=upload_id, is_partial=True)
        return SentFiles(sent.entries, facts)

    def _take_waiting(self, listed: SentList, sent: SentFiles, mount_points: Mapping[str, bool]) -> None:
        for upload_id in self._waiting(listed, sent):
            if self._written_paths(upload_id, listed, sent):
                continue
            (self._home / _place_of(upload_id)).mkdir(mode=0o700, parents=True, exist_ok=True)  # for an empty one
            self._take(upload_id, listed, sent, mount_points)

    def _blocked(self) -> list[str]:
        return self._last.moves["blocked"] if self._last and self._last.moves else []

    def _waiting(self, listed: SentList, sent: SentFiles) -> list[str]:
        """Return the ids of the uploads to take. Empty ones come first: they make room for the others."""
        present = self._uploads(listed)
        empty = {one.id for path, one in sent.uploads.items() if not one.stamp and one.id not in _ids(present, path)}
        others = {one.id for one in sent.uploads.values() if is_real_folder(self._home / _place_of(one.id))}
        return [*sorted(empty), *sorted(others - empty)]

    def _uploads(self, listed: SentList) -> Ids:
        return self._last.uploads if self._last else listed.uploads

    def _known(self, listed: SentList) -> Uploaded:
        """Release 0.6 has recorded only the files of its latest exchange."""
        known = read_record(self._folder, self._uploads(listed))
        if known is None and self._last and not self._last.is_undo:
            known = Uploaded(files=self._last.files or {})
        return known or Uploaded()

    def _sort(self, upload_id: str, listed: SentList, sent: SentFiles, mount_points: Mapping[str, bool]) -> Sorting:
        """Decide for the paths at which an upload is partial."""
        paths = self._with_journals(
            [path for path, one in sent.uploads.items() if one.id == upload_id and one.is_partial]
        )
        known = self._known(listed)
        apart = {*_staying(paths, sent, _folders_among(mount_points), known.files), *_spared_by_empty(upload_id, sent)}
        present = _without(stamps_of(self._files, paths), apart)
        upload = FolderFiles(self._home / _place_of(upload_id))
        new = _without(stamps_of(upload, paths), apart)
        return sort_files(self._files, present, known, new, upload.whole_digest, listed)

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
            self._move_out(exchange)
            exchange.is_emptied = True
            self._write_note(exchange)
        if exchange.files is None:
            exchange.files = self._move_in(exchange)
            if exchange.is_undo and exchange.moves:
                write_private(self._home / exchange.target / LIST_NAME, _encoded(exchange))
            self._write_note(exchange)
        source = self._home / exchange.source
        if not is_real_folder(source):
            return
        if exchange.is_undo and is_there(source / LIST_NAME):
            (source / LIST_NAME).rename(self._home / _NOTE)
            self._last = _read_note(self._home / _NOTE)
        elif exchange.moves:
            (source / LIST_NAME).unlink(missing_ok=True)
        # An emptied set must not count among those that are kept.
        if source.match("upload-*") or (exchange.moves and not stamps_of(FolderFiles(source), [""])):
            shutil.rmtree(source, ignore_errors=True)

    def _move_out(self, exchange: _Exchange) -> None:
        if moves := exchange.moves:
            take_out(self._files, self._place(exchange.target), moves["leaving"], moves["emptied"], moves["mounted_on"])
        else:
            self._move(exchange, self._files, self._place(exchange.target))

    def _move_in(self, exchange: _Exchange) -> Stamps:
        """Return the stamps of the new files."""
        if not exchange.moves:
            self._move(exchange, self._place(exchange.source), self._files)
            return self._present_files(exchange)
        rescue = cache(lambda: FolderFiles(new_place(self._folder, OVERWRITTEN)))
        source = self._place(exchange.source)
        blocked = bring_in(source, self._files, exchange.moves["arriving"], exchange.moves["mounted_on"], rescue)
        exchange.moves["blocked"] += blocked
        known = read_record(self._folder, exchange.uploads)
        if known and blocked:  # otherwise they would look deleted by a container
            write_record(self._folder, exchange.uploads, known.without(set(blocked).__contains__))
        return stamps_of(self._files, set(exchange.moves["arriving"]) - set(blocked))

    def _moves(self, sorting: Sorting, paths: list[str], source: str, listed: SentList) -> dict[str, list[str]]:
        """Return what a partial exchange is to do."""
        new = self._place(source)
        spare_same_files(sorting, self._files, new)
        around = {folder for path in sorting.leaving for folder in parents_of(path)} - {"", *new.folders()}
        emptied = (
            folder for folder in around if is_within(folder, paths) and key_of(folder) not in listed.mount_points
        )
        mount_points = set(listed.mount_points)
        mounted_on = (path for path in sorting.leaving | sorting.arriving if key_of(path) in mount_points)
        return {
            "mounted_on": sorted(path for path in mounted_on if _is_regular_or_absent(new, path)),
            "leaving": sorted(sorting.leaving),
            "emptied": sorted(emptied),
            "arriving": sorted(sorting.arriving),
            "blocked": [*sorting.blocked, *(path for path in self._blocked() if not is_within(path, paths))],
        }

    def _note_first_upload(self, sent: SentFiles, mount_points: Mapping[str, bool]) -> None:
        """Record the volume's first files. They are an exchange for none, if the folder was small enough before."""
        if not has_record(self._folder):
            stamps = stamps_of(self._files, sent.uploads)
            record = record_of(self._files, sent.uploads, stamps, reads_files=sent.follows_checkout)
            write_record(self._folder, {}, record)
        if paths := [path for path, upload in sent.uploads.items() if upload.follows_sent_files]:
            target = new_place(self._folder, REMOVED).name
            staying = _staying(paths, sent, _folders_among(mount_points) if sent.follows_checkout else mount_points)
            exchange = _Exchange(paths, staying, _place_of(""), target, {}, is_emptied=True)
            exchange.earlier_release = sent.facts.predecessor
            if sent.follows_checkout:
                exchange.earlier_uploads = {key_of(path): [_UNDONE] for path in paths}
            exchange.files = self._present_files(exchange)
            self._write_note(exchange)

    def _take(self, upload_id: str, listed: SentList, sent: SentFiles, mount_points: Mapping[str, bool]) -> None:
        named = [path for path, upload in sent.uploads.items() if upload.id == upload_id]
        paths, earlier, last = self._with_journals(named), self._uploads(listed), self._last
        known, sorting = self._known(listed), self._sort(upload_id, listed, sent, mount_points)
        is_partial = all(sent.uploads[path].is_partial for path in named)
        if is_partial:
            kind = REPLACED if sorting.replaced_writes else SUPERSEDED
        elif all(sent.uploads[path].needs_unwritten for path in named):
            kind = REMOVED
        elif last and not last.is_undo and last.paths == paths and last.files == self._present_files(last):
            kind = REMOVED  # otherwise each build of a large folder would stay on the disk for good
        else:
            kind = OVERWRITTEN
        if is_partial:
            staying = _staying(paths, sent, _folders_among(mount_points), known.files)
        else:
            staying = _staying(paths, sent, mount_points)
        exchange = _Exchange(
            paths=paths,
            staying=[*staying, *_spared_by_empty(upload_id, sent)],
            source=_place_of(upload_id),
            target=new_place(self._folder, kind).name,
            uploads=earlier | {key_of(path): [*_ids(earlier, path), upload_id][-KEPT_REMOVALS:] for path in named},
            earlier_uploads=earlier,
            earlier_release=sent.facts.predecessor,
        )
        for path in paths:
            self._give_owner(self._place(exchange.source), path)
        if any(sent.uploads[path].is_partial for path in named):
            self._add_whole_paths(sorting, exchange, sent)
            exchange.moves = self._moves(sorting, paths, exchange.source, listed)
        elif sent.facts.files:
            exchange.staying += self._holding_mount_points(listed)
        write_record(self._folder, exchange.uploads, self._known_after(exchange, known, sent, sorting.blocked))
        self._begin(exchange)

    def _add_whole_paths(self, sorting: Sorting, exchange: _Exchange, sent: SentFiles) -> None:
        """Add all files at the paths that the user has asked to overwrite in the same upload."""
        asked = [path for path in exchange.paths if path in sent.uploads and not sent.uploads[path].is_partial]
        paths, apart = self._with_journals(asked), set(exchange.staying)
        sorting.leaving.update(_without(stamps_of(self._files, paths), apart))
        sorting.arriving.update(_without(stamps_of(self._place(exchange.source), paths), apart))

    def _holding_mount_points(self, listed: SentList) -> list[str]:
        """Return a path in each folder on which any service has a mount. While that stays, so does the folder."""
        keys = set(listed.mount_points)
        return [f"{folder}/{LIST_NAME}" for folder in (self._files.folders() if keys else ()) if key_of(folder) in keys]

    def _known_after(self, exchange: _Exchange, known: Uploaded, sent: SentFiles, blocked: list[str]) -> Uploaded:
        apart = set(exchange.staying)

        def is_untouched(path: str) -> bool:
            return not is_within(path, exchange.paths) or is_within(path, apart)

        source = self._place(exchange.source)
        stamps = _without(stamps_of(source, exchange.paths), {*apart, *blocked})
        brought = record_of(source, (), stamps, reads_files=sent.follows_checkout)
        filled = (path for path, upload in sent.uploads.items() if upload.stamp and path in exchange.paths)
        kept = known.without(lambda path: not is_untouched(path))
        others = set(filter(is_untouched, known.paths)) - set(exchange.paths)
        return Uploaded(sorted({*others, *filled}), kept.files | brought.files, kept.digests | brought.digests)

    def _begin(self, exchange: _Exchange) -> None:
        if self._last and not (self._last.is_undo or exchange.is_undo):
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

    def _reverse(self, done: _Exchange, listed: SentList, sent: SentFiles) -> None:
        """Undo the latest exchange, or take back an undoing."""
        undo = _Exchange(done.paths, done.staying, done.target, "", done.earlier_uploads, is_undo=not done.is_undo)
        if sent.follows_checkout or done.moves:
            sorting = self._sort_for_reversal([done], listed)
            undo.moves = self._moves(sorting, done.paths, done.target, listed)
            undo.earlier_uploads, undo.earlier_release = done.uploads, done.earlier_release
            # The new set takes the place of the one that returns, and the next step may need any other.
            others = {place.name for place in self._home.iterdir()}
            undo.target = new_place(self._folder, REPLACED if sorting.replaced_writes else SUPERSEDED, others).name
        else:
            undo.staying = [*done.staying, *(self._present_files(done).keys() - (done.files or {}).keys())]
            undo.target = new_place(self._folder, REMOVED, sparing=[done.target]).name
        self._begin(undo)

    def _sort_for_reversal(self, way: list[_Exchange], listed: SentList) -> Sorting:
        """Decide as if the files that these exchanges have set aside were a partial upload."""
        present: Stamps = {}
        brought: Stamps = {}
        returning: Stamps = {}
        place_of: dict[str, FolderFiles] = {}
        for done in way:
            present |= self._present_files(done)
            brought = _without(done.files or {}, returning) | brought
            returning = _without(returning, done.files or {})
            place = FolderFiles(self._home / done.target)
            set_aside = stamps_of(place, done.paths)
            returning |= set_aside
            place_of |= dict.fromkeys(set_aside, place)

        def returning_digest(path: str) -> str:
            return place_of[path].whole_digest(path)

        known = Uploaded(files=brought, digests=self._known(listed).digests)
        only_mount_points = SentList(mount_points=listed.mount_points)
        sorting = sort_files(self._files, present, known, returning, returning_digest, only_mount_points)
        sorting.removed.clear()  # they came with the release that is undone
        return sorting

    def _present_files(self, exchange: _Exchange) -> dict[str, str]:
        return _without(stamps_of(self._files, exchange.paths), set(exchange.staying))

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

    def _write_note(self, exchange: _Exchange) -> None:
        sync_file_system(self._folder)
        write_private(self._home / _NOTE, _encoded(exchange))
        self._last = exchange


def _read_note(note: Path) -> _Exchange | None:
    if not is_there(note):
        return None
    exchange = _Exchange(**json.loads(read_regular(str(note), None, _MAX_NOTE_BYTES) or b""))
    for paths in (exchange.paths, *(exchange.moves or {}).values()):
        check_paths(paths)  # a move brings the note from another node
    if not all(map(_PLACE.fullmatch, (exchange.source, exchange.target))):
        raise ValueError(f"its {_NOTE} is damaged")
    return exchange


def _encoded(exchange: _Exchange) -> bytes:
    return json.dumps(vars(exchange)).encode()


def _without(stamps: Stamps, places: Collection[str]) -> Stamps:
    return {path: stamp for path, stamp in stamps.items() if not is_within(path, places)}


def _folders_among(mount_points: Mapping[str, bool]) -> list[str]:
    """A partial exchange can change the file under a mount, which other services may see."""
    return [path for path, is_folder in mount_points.items() if is_folder]


def _is_regular_or_absent(files: FolderFiles, path: str) -> bool:
    return (status := files.status(path)) is None or S_ISREG(status.st_mode)


def _lacking(uploads: Ids, due: dict[str, str]) -> list[str]:
    return [path for path in due if _ids(uploads, path)[-1] != due[path]]


def _spared_by_empty(upload_id: str, sent: SentFiles) -> list[str]:
    """Return the paths that an empty upload leaves alone, because the checkout has data there."""
    if any(upload.stamp for upload in sent.uploads.values() if upload.id == upload_id):
        return []
    emptied = [path for path, upload in sent.uploads.items() if upload.id == upload_id]
    with_data = (path for path, upload in sent.uploads.items() if upload.stamp)
    return [path for path in (*with_data, *sent.left_out) if is_within(path, emptied)]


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


def check_paths(paths: list[str]) -> None:
    """Raise ValueError unless all these paths of uploads lie in their folder."""
    if any(path and {"", ".", ".."}.intersection(path.split("/")) for path in paths):
        raise ValueError("the path of an upload leaves their folder")

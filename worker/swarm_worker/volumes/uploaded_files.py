"""Replaces data of a written folder with an upload, when a task starts whose release names that upload.

The upload waits among the files that deploys have set aside. An exchange moves the volume's files out, and then the
new ones in. A note says how far it is, so that the next task finishes one that a power cut has interrupted. If the
release from before returns while no container has written the new files, a second exchange brings the old ones back.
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
from swarm_api.spec._sent_files import FOLDER, JOURNAL_ENDINGS, LIST_NAME, SQLITE, SentFiles, is_within, stamp_of

from swarm_worker.volumes.folder_files import FolderFiles, read_regular
from swarm_worker.volumes.own_entries import is_real_folder
from swarm_worker.volumes.removed_files import OVERWRITTEN, REMOVED, new_place, removed_files_of
from swarm_worker.volumes.sent_list import SentList, key_of
from swarm_worker.volumes.staging import Staging, sync_file_system
from swarm_worker.volumes.written_folder import merging

_NOTE = "exchange.json"
_PLACE = re.compile(r"[a-z]+-[\w.-]+")
_MAX_NOTE_BYTES = 32 * 2**20


@dataclass
class _Exchange:
    """The note of the latest exchange."""

    paths: list[str]
    staying: list[str]  #: what lies in them and is no part of the data: sent files and other mounts
    source: str  #: the name of the place that has the new files
    target: str  #: and of the one that gets the volume's
    uploads: dict[str, str]  #: those of the volume's list afterwards
    earlier_uploads: dict[str, str] = field(default_factory=dict)
    earlier_release: str = ""  #: its return undoes the exchange
    is_emptied: bool = False
    stamp: str = ""  #: of the new files, once all are in the volume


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
        if self._last and self._last.earlier_release == release and self._is_unwritten(self._last):
            self._undo(self._last)
        due = {path: upload.id for path, upload in sent.uploads.items() if upload.id}
        for upload_id in set(due.values()):
            if is_real_folder(self._home / _place_of(upload_id)):
                self._take(upload_id, self._last.uploads if self._last else listed.uploads, sent, mount_points)
        if self._last:
            listed.uploads = self._last.uploads
        return [path for path in due if listed.uploads.get(key_of(path)) != due[path]]

    def finish(self) -> None:
        """Carry out what is left of the latest exchange."""
        exchange = self._last
        if exchange is None:
            return
        if not exchange.is_emptied:
            self._move(exchange, self._files, self._place(exchange.target))
            exchange.is_emptied = True
            self._write_note(exchange)
        if not exchange.stamp:
            self._move(exchange, self._place(exchange.source), self._files)
            exchange.stamp = self._stamp(exchange)
            self._write_note(exchange)
        shutil.rmtree(self._home / exchange.source, ignore_errors=True)

    def _take(self, upload_id: str, earlier: dict[str, str], sent: SentFiles, mount_points: Collection[str]) -> None:
        named = [path for path, upload in sent.uploads.items() if upload.id == upload_id]
        _check_paths(named)
        databases = (path for path in named if self._files.digest(path).startswith(SQLITE))
        paths = sorted({*named, *(path + ending for path in databases for ending in JOURNAL_ENDINGS)})
        others = (os.fsdecode(item.path) for item in sent.facts.left_out if not item.is_data)
        sent_files = (path for path, entry in sent.entries.items() if not entry.is_folder)
        staying = [path for path in (LIST_NAME, *mount_points, *others, *sent_files) if is_within(path, paths)]
        # Otherwise each build of a large folder would stay on the disk for good.
        is_only_users = self._last is not None and self._last.paths == paths and self._is_unwritten(self._last)
        exchange = _Exchange(
            paths=paths,
            staying=staying,
            source=_place_of(upload_id),
            target=new_place(self._folder, REMOVED if is_only_users else OVERWRITTEN).name,
            uploads=earlier | {key_of(path): upload_id for path in named},
            earlier_uploads=earlier,
            earlier_release=sent.facts.predecessor,
        )
        for path in paths:
            self._give_owner(self._place(exchange.source), path)
        self._write_note(exchange)
        self.finish()

    def _undo(self, done: _Exchange) -> None:
        target = new_place(self._folder, REMOVED).name
        if is_real_folder(self._home / done.target):
            self._write_note(_Exchange(done.paths, done.staying, done.target, target, done.earlier_uploads))
            self.finish()

    def _is_unwritten(self, exchange: _Exchange) -> bool:
        """Say whether the exchange brought a user's files, and no container has changed them."""
        return bool(exchange.earlier_release) and exchange.stamp == self._stamp(exchange)

    def _stamp(self, exchange: _Exchange) -> str:
        staying = set(exchange.staying)
        paths = (path for top in exchange.paths for path in (top, *self._files.files_below(top)))
        found = ((path, self._files.status(path)) for path in paths if not is_within(path, staying))
        return stamp_of((path, one.st_size, one.st_mtime_ns) for path, one in found if one and not S_ISDIR(one.st_mode))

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


def _check_paths(paths: list[str]) -> None:
    if any(path and {"", ".", ".."}.intersection(path.split("/")) for path in paths):
        raise ValueError("the path of an upload leaves their folder")

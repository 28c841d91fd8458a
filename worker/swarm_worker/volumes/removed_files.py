"""Keeps what deploys have removed from a written folder, or overwritten there, for `volume backup --removed`.

The files lie next to those of the volume, so no container serves them, and the engine deletes them with the volume.
"""

import shutil
from collections.abc import Container, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from swarm_api.files.atomic_file import sync_folder
from swarm_api.spec._sent_files import FOLDER, JOURNAL_ENDINGS

from swarm_worker.core.sent_files import Record
from swarm_worker.volumes.folder_files import FolderFiles
from swarm_worker.volumes.own_entries import is_real_folder
from swarm_worker.volumes.sent_list import Overwrite, SentList, key_of

KEPT_REMOVALS = 20
REMOVED, OVERWRITTEN = "removed", "overwritten"
#: With `x-files: checkout`: what a deploy has warned of, and earlier uploads that no container had changed.
REPLACED, SUPERSEDED = "replaced", "superseded"
_KEPT_PLACES = {REMOVED: KEPT_REMOVALS, REPLACED: 3, SUPERSEDED: 3}
#: Begins the names of the files of `upload_records.py`.
RECORD_PREFIX = "uploaded-"


def removed_files_of(folder: Path) -> Path:
    """Return where they are for the volume that has its files in this folder."""
    return folder.with_name("removed")


def has_removed_files(folder: Path) -> bool:
    """Say whether a deploy has set anything aside for the volume."""
    home = removed_files_of(folder)
    return is_real_folder(home) and any(not path.name.startswith(RECORD_PREFIX) for path in home.iterdir())


def new_place(folder: Path, kind: str, sparing: Container[str] = ()) -> Path:
    """Make a folder for one deploy's files. Overwritten ones stay for good: no one else has what a container wrote."""
    home = removed_files_of(folder)
    home.mkdir(mode=0o700, exist_ok=True)
    place = home / f"{kind}-{datetime.now(UTC):%Y-%m-%dT%H%M%S.%f}"
    if kind in _KEPT_PLACES:
        for old in sorted(home.glob(f"{kind}-*"), reverse=True)[_KEPT_PLACES[kind] - 1 :]:
            if old.name not in sparing:
                shutil.rmtree(old)
    place.mkdir()
    sync_folder(home)
    return place


def undo_overwrite(folder: Path, listed: SentList, before: Mapping[str, Record]) -> None:
    """Put back what the latest overwrite has set aside, because the release from before it returns.

    If a container has written one of the user's versions since, all of them stay, and are the cluster's.
    """
    overwrite, volume = listed.last_overwrite, FolderFiles(folder)
    listed.last_overwrite = Overwrite("", "", {})
    put = [path for path, record in before.items() if key_of(path) in overwrite.files and record.digest != FOLDER]
    # A container can write the list, so its text never becomes a path.
    place = next((one for one in removed_files_of(folder).glob("*") if one.name == overwrite.place), None)
    set_aside = list(FolderFiles(place).files_below("")) if place else []
    related = (path + ending for path in (*put, *set_aside) for ending in ("", *JOURNAL_ENDINGS))
    if place is None or any(volume.digest(path) != before.get(path, Record()).digest for path in related):
        listed.files |= {key_of(path): before[path]._replace(is_written=True) for path in put}
        return
    removed = FolderFiles(new_place(folder, REMOVED))
    for path in put:
        with suppress(FileNotFoundError):
            volume.move_to(removed, path)
    for path in set_aside:
        FolderFiles(place).move_to(volume, path)
    if place.name.startswith(REPLACED):  # it is empty, and must not count among the sets that are kept
        shutil.rmtree(place)
    listed.files |= overwrite.files

"""Replaces the files of several volumes, all or none.

A journal names them all first, so that the next worker can take back what was done if this one dies among them.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import structlog
from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder, write_private

from swarm_worker.volumes.entry_swap import swap_entries, undo_entry_swap
from swarm_worker.volumes.staging import Staging

log = structlog.get_logger(__name__)


@contextmanager
def swapped(stagings: Sequence[Staging], journal: Path, marks: Sequence[Path] = ()) -> Iterator[None]:
    """Put the staged files in place. They, and the marks that the block writes, stay only if it succeeds."""
    entries = [(str(staging.data), str(staging.files.parent), staging.files.stat().st_ino) for staging in stagings]
    journal.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_private(journal, json.dumps({"folders": entries, "marks": list(map(str, marks))}).encode())
    sync_folder(journal.parent.parent)
    try:
        for staging in stagings:
            if staging.is_inside:
                swap_entries(staging)
            else:
                staging.exchange()
                staging.sync_name()
        yield
    except BaseException:
        _undo(journal)
        raise
    journal.unlink()
    sync_folder(journal.parent)


def undo_swaps(journals: Path) -> bool:
    """Take back what the last worker left half done. Say whether all the old files are in place again."""
    try:
        files = list(journals.iterdir()) if is_there(journals) else []  # `glob` would hide a disk's errors
        for file in files:
            if file.suffix == ".json":
                _undo(file)
    except OSError as error:
        log.warning("an interrupted restore could not be taken back", error=str(error))
        return False
    return True


def _undo(journal: Path) -> None:
    noted = json.loads(journal.read_bytes())
    for mark in filter(is_there, map(Path, noted["marks"])):
        mark.unlink()
        sync_folder(mark.parent)
    for data, private, new_inode in noted["folders"]:
        staging = Staging(Path(data), Path(private).name, Path(private).parent)
        if staging.is_inside:
            undo_entry_swap(staging)
        elif is_there(staging.files) and is_there(staging.data) and staging.data.stat().st_ino == new_inode:
            staging.exchange()
            staging.sync_name()
    journal.unlink()
    sync_folder(journal.parent)

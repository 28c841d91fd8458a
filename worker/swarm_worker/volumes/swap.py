"""Replaces the files of several volumes, all or none.

Each exchange of two folders is atomic. A journal names them all first, so that the next worker can take back those that
were made if this one dies among them.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import structlog
from swarm_api.files.atomic_file import sync_folder, write_private

from swarm_worker.volumes.staging import Staging

log = structlog.get_logger(__name__)


@contextmanager
def swapped(stagings: Sequence[Staging], journal: Path) -> Iterator[None]:
    """Put the staged files in place. They stay there only if the block succeeds."""
    entries = [(str(staging.data), staging.files.parent.name, staging.files.stat().st_ino) for staging in stagings]
    journal.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_private(journal, json.dumps(entries).encode())
    sync_folder(journal.parent.parent)
    try:
        for staging in stagings:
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
        for journal in journals.glob("*.json"):
            _undo(journal)
    except OSError as error:
        log.warning("an interrupted restore could not be taken back", error=str(error))
        return False
    return True


def _undo(journal: Path) -> None:
    for data, name, new_inode in json.loads(journal.read_bytes()):
        staging = Staging(Path(data), name)
        if staging.files.exists() and staging.data.exists() and staging.data.stat().st_ino == new_inode:
            staging.exchange()
            staging.sync_name()
    journal.unlink()
    sync_folder(journal.parent)

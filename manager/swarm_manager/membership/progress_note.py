"""Keeps the note of this manager's progress current; `swarm_api/_kept_data.py` says what it is for."""

import asyncio

import structlog
from swarm_api._kept_data import Progress, note_progress, progress_at

from swarm_manager.config import Settings
from swarm_manager.pace import until_next
from swarm_manager.store.interface import Store

_log = structlog.get_logger("managers")
_INTERVAL_S = 1.0


class ProgressNote:
    """Writes only while the log grows."""

    def __init__(self, settings: Settings, store: Store) -> None:
        self._settings = settings
        self._store = store
        self._tried: Progress | None = None

    async def run(self) -> None:
        """Update the note until cancelled."""
        while True:
            await self.update()
            await asyncio.sleep(until_next(_INTERVAL_S))

    async def update(self) -> None:
        """Note the progress if it has changed.  If the disk refuses, the earlier note stays."""
        raft = self._store.raft
        progress = progress_at(raft.term, raft.commit_index)
        if progress == self._tried:
            return
        try:
            await asyncio.to_thread(note_progress, self._settings, progress)
        except OSError as error:
            _log.warning("this manager cannot note how far its log is committed", why=str(error))
        self._tried = progress

"""The state machine's side of Raft: applies committed entries to it, and loads snapshots into it.

PySyncObj would retry an entry that raises forever, and continue with an empty state when a snapshot does not load.
Here every entry is applied exactly once, an exception is its result, and a snapshot that does not load is fatal.
"""

import logging
from collections.abc import Callable
from functools import partial

from swarm_manager.raft.codec import COMMAND_REGULAR, Entry
from swarm_manager.raft.consensus.context import RaftContext
from swarm_manager.raft.errors import CommittedEntryLost, CorruptData
from swarm_manager.raft.machine import StateMachine
from swarm_manager.raft.storage.journal import Journal
from swarm_manager.raft.storage.snapshot import SnapshotStore
from swarm_manager.raft.storage.snapshot_file import Snapshot

_log = logging.getLogger(__name__)
SLICE_S = 0.01
FETCH_ENTRIES = 32
LARGE_BYTES = 4096  # on a slow machine, applying a larger entry may outlast the election timeout

#: Runs the work and returns its result. The leader's heartbeats go on meanwhile.
Attend = Callable[[Callable[[], object]], object]


class Applier:
    """Used by the Raft thread only."""

    def __init__(
        self, raft: RaftContext, journal: Journal, snapshots: SnapshotStore, machine: StateMachine, attend: Attend
    ) -> None:
        self._raft = raft
        self._journal = journal
        self._snapshots = snapshots
        self._machine = machine
        self._attend = attend
        self._behind_since: float | None = None
        self.total_s = 0.0  # that all entries since the start have taken

    @property
    def applying_s(self) -> float:
        """For how long every slice has left committed entries over; 0 if the last one left none."""
        return 0.0 if self._behind_since is None else self._raft.now() - self._behind_since

    def apply_committed(self) -> bool:
        """Apply committed entries for a slice of time; True when any was applied."""
        raft = self._raft
        self._retract_unsynced_commit()
        first, began = raft.applied_index, raft.now()
        end = began + SLICE_S
        while raft.applied_index < raft.commit_index and raft.now() < end:
            count = min(FETCH_ENTRIES, raft.commit_index - raft.applied_index)
            for entry in self._journal.entries_after(raft.applied_index, count):
                self._apply(entry)
                if raft.now() >= end:  # one large entry can take as long as hundreds of small ones
                    break
        if raft.applied_index >= raft.commit_index:
            self._behind_since = None
        elif self._behind_since is None:
            self._behind_since = began
        has_applied = raft.applied_index > first
        if has_applied:
            self.total_s += raft.now() - began
        return has_applied

    def _retract_unsynced_commit(self) -> None:
        """PySyncObj has just counted this leader for its whole log: what is not on disk does not count."""
        raft, journal = self._raft, self._journal
        if raft.is_leader and raft.commit_index > journal.durable_index and not journal.sync():
            raft.set_commit_index(max(raft.applied_index, journal.durable_index))
        journal.note_commit(raft.commit_index)

    def _apply(self, entry: Entry) -> None:
        command, index, term = entry
        if index != self._raft.applied_index + 1:
            raise CommittedEntryLost(f"entry {index} would follow entry {self._raft.applied_index}")
        result: object = None
        if command[0] == COMMAND_REGULAR:
            apply = partial(self._machine.apply, index, term, command[1:])
            try:
                result = self._attend(apply) if self._raft.is_leader and len(command) > LARGE_BYTES else apply()
            except Exception as error:  # noqa: BLE001 - it fails alike on every member, and raising would stop them all
                _log.exception("applying entry %d failed; its result is the error", index)
                result = error
        self._raft.set_applied_index(index)
        self._raft.entry_applied(entry, result)

    def load(self, snapshot: Snapshot) -> None:
        """Load our own snapshot at the start; CorruptData when the state machine cannot."""
        try:
            image = self._machine.read(snapshot.body)
        except Exception as error:
            where = self._snapshots.describe()
            raise CorruptData(f"the snapshot at entry {snapshot.last[1]} in {where} cannot be read: {error}") from error
        self._snapshots.stage(snapshot, image)
        self._raft.load_staged_snapshot()
        self.snapshot_loaded(snapshot)

    def snapshot_loaded(self, snapshot: Snapshot) -> None:
        """PySyncObj was given this snapshot to load; it only logs a failure, so check."""
        raft = self._raft
        if raft.applied_index != snapshot.last[1]:
            raise CorruptData(
                f"the snapshot at entry {snapshot.last[1]} could not be loaded into the state machine: "
                "see the log above for the cause"
            )
        raft.set_commit_index(max(raft.commit_index, snapshot.last[1]))  # everything in a snapshot is committed
        self._journal.rebase(snapshot.membership)

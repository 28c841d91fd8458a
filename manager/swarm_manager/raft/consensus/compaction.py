"""When a member compacts its log: takes a snapshot of the state, and drops the entries that it covers.

Theory of operation
    A snapshot is due after so many entries, or so many bytes of them.  Members take turns: each begins at a different
    index, a fraction of the usual log apart, so that a majority is free while one writes its snapshot.  A snapshot
    begins with a new segment of the journal, which is created in the background: a tick that finds none requests it,
    and a later one begins.

    A snapshot is also due when the entries since the last one took long to apply.  A restart applies them again, and
    the member cannot lead until that is done.  A state that takes long to write gets a longer log.

    While a follower installs a snapshot it was sent, the next one waits, up to a limit: otherwise the log would begin
    after the entry that the follower continues from.  A snapshot that failed is tried again every `RETRY_S`.
"""

from swarm_manager.raft.consensus.context import RaftContext
from swarm_manager.raft.storage.journal import Journal
from swarm_manager.raft.storage.snapshot import SnapshotStore

RETRY_S = 10.0
REPLAY_S = 0.6  # for the first member in turn; for the last one less than twice as much
REPLAY_PER_WRITING = 4  # applying may take this many times as long as writing the last snapshot did
MAX_LOGS_KEPT = 4  # for a follower that installs a snapshot: this many times the usual log


class Compaction:
    """Used by the Raft thread only."""

    def __init__(self, raft: RaftContext, journal: Journal, snapshots: SnapshotStore) -> None:
        self._raft = raft
        self._journal = journal
        self._snapshots = snapshots
        self._not_before = 0.0
        self._bytes_before = 0  # in the journal when the last snapshot was begun or installed
        self._apply_before_s = 0.0  # spent until then
        self._began_at: float | None = None  # of the snapshot that is being written
        self._writing_s = 0.0

    def snapshot_installed(self) -> None:
        """The state was replaced by a snapshot."""
        self._count_from_here()

    def _count_from_here(self) -> None:
        self._bytes_before = self._journal.bytes_added
        self._apply_before_s = self._raft.total_apply_s

    def begin_when_due(self) -> None:
        """Let PySyncObj take a snapshot at the end of this tick, if it is time."""
        raft, snapshots = self._raft, self._snapshots
        if self._began_at is not None and not snapshots.writing:
            self._writing_s = raft.now() - self._began_at
            self._began_at = None
        due = self._log_since_snapshot()
        if snapshots.is_being_installed and due < MAX_LOGS_KEPT:
            return
        # A failure is tried again, however little was written since.
        is_due = due >= 1 or snapshots.last_error or self._would_replay_long()
        is_newer = raft.applied_index > snapshots.last_index + 1
        may_begin = is_newer and not snapshots.busy and raft.now() >= self._not_before
        if is_due and may_begin and self._journal.rotate():
            self._not_before = raft.now() + (RETRY_S if snapshots.last_error else 0.0)
            self._count_from_here()
            self._began_at = raft.now()
            raft.compact()

    def _would_replay_long(self) -> bool:
        raft = self._raft
        replay_s = raft.total_apply_s - self._apply_before_s
        if raft.applying_s or replay_s < REPLAY_PER_WRITING * self._writing_s:  # catching up comes first
            return False
        return replay_s > REPLAY_S * (1 + self._turn())

    def _log_since_snapshot(self) -> float:
        """The log after the last snapshot, as a fraction of the usual one: at 1 the next snapshot is due."""
        config, turn = self._raft.config, self._turn()
        usual, last = config.compact_entries, self._snapshots.last_index
        entries = self._raft.applied_index - last + (last + int(turn * usual)) % usual
        data_bytes = self._journal.bytes_added - self._bytes_before
        return max(entries / usual, data_bytes / (config.compact_bytes * (1 + turn)))

    def _turn(self) -> float:
        """This member's place among all, from 0 to less than 1."""
        ids = sorted(self._journal.membership.members)
        return ids.index(self._raft.node_id) / len(ids) if self._raft.node_id in ids else 0.0

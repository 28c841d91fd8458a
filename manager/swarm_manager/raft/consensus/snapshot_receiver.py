"""Snapshots from the leader: collected, then read and saved in the background, then installed in one step.

Theory of operation
    The chunks of one transfer are collected until the last; a gap discards what came before it.  Then two jobs run in
    the background, with a decision on the Raft thread after each:

        read    checksum, and the state machine's image     -> is it sound, newer, and not covered by our log?
        save    the file replaces our snapshot, durably     -> log and state are replaced, by reference

    So reading a state of many megabytes makes no tick long.  Until both are done, whatever the leader sends is a
    heartbeat to this member and is answered as such: neither log nor commit index move, and no snapshot of our own is
    begun, so what was decided still holds when a job ends.  Unless the term changed: then only the file has become
    newer, and a restart loads it, because everything in a snapshot is committed.

    The replaced state is released in the background too, part by part: freed as a whole, a state of many megabytes
    blocks every thread of the interpreter for a fifth of a second.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass, field

from swarm_manager.raft.codec import Message
from swarm_manager.raft.consensus.context import RaftContext
from swarm_manager.raft.errors import CorruptData
from swarm_manager.raft.machine import StateMachine
from swarm_manager.raft.storage.journal import Journal
from swarm_manager.raft.storage.snapshot import SnapshotStore
from swarm_manager.raft.storage.snapshot_file import Snapshot, parse

_log = logging.getLogger(__name__)
MAX_SNAPSHOT_BYTES = 2 << 30
READING, READ, SAVING, SAVED = range(4)


@dataclass(slots=True)
class _Transfer:
    """Chunks of one snapshot, in order."""

    source: tuple[str, int, int]  # peer, term, the transfer's number
    parts: list[bytes] = field(default_factory=list)
    size_bytes: int = 0


@dataclass(slots=True)
class _Received:
    """A snapshot that was received completely; each job moves `stage` on as its last act."""

    peer: str
    message: Message  # its last chunk, without the data
    parts: list[bytes]
    stage: int = READING
    data: bytes = b""
    snapshot: Snapshot | None = None
    image: object = None
    error: Exception | None = None


class SnapshotReceiver:
    """Everything but the jobs runs on the Raft thread."""

    def __init__(
        self,
        raft: RaftContext,
        journal: Journal,
        snapshots: SnapshotStore,
        machine: StateMachine,
        background: Callable[[Callable[[], None]], None],
    ) -> None:
        self._raft = raft
        self._journal = journal
        self._snapshots = snapshots
        self._machine = machine
        self._background = background
        self._transfer: _Transfer | None = None
        self._received: _Received | None = None

    @property
    def busy(self) -> bool:
        """Whether a snapshot is being read or saved: the log must stay as it is."""
        return self._received is not None

    def forget(self, peer: str) -> None:
        """The link to this peer is down, and the rest of its transfer will not come."""
        if self._transfer is not None and self._transfer.source[0] == peer:
            self._transfer = None

    def receive_chunk(self, peer: str, message: Message) -> bool:
        """Take the next chunk; False when one is missing before it, so that the leader must start over."""
        if self.busy:
            return True
        source = (peer, message["term"], message["snapshot"])
        if message["offset"] == 0:
            self._transfer = _Transfer(source)
        transfer, self._transfer = self._transfer, None
        if transfer is None or transfer.source != source or transfer.size_bytes != message["offset"]:
            return False
        transfer.parts.append(message["data"])
        transfer.size_bytes += len(message["data"])
        if transfer.size_bytes > MAX_SNAPSHOT_BYTES:
            return False
        if message["last"]:
            received = self._received = _Received(peer, {**message, "data": b""}, transfer.parts)
            self._background(lambda: self._read(received))
        else:
            self._transfer = transfer
        return True

    # ---------------------------------------------------------------------------------- in the background

    def _read(self, received: _Received) -> None:
        try:
            received.data = b"".join(received.parts)
            received.parts.clear()
            received.snapshot = parse(received.data)
            received.image = self._machine.read(received.snapshot.body)
        except Exception as error:  # noqa: BLE001 - judged on the Raft thread
            received.error = error
        received.stage = READ

    def _save(self, received: _Received) -> None:
        try:
            self._snapshots.save(received.data)
        except Exception as error:  # noqa: BLE001 - judged on the Raft thread, which waits for this job
            received.error = error
        received.stage = SAVED

    def _release(self, replaced: list[object]) -> None:
        """Free the state in this list, which holds the last reference to it, part by part."""
        parts = self._machine.parts(replaced.pop())
        while parts:
            parts.pop()

    # ---------------------------------------------------------------------------------- on the Raft thread

    def advance(self) -> None:
        """Decide about what the jobs have finished."""
        received = self._received
        if received is None or received.stage in (READING, SAVING):
            return
        if received.stage == READ and self._is_wanted(received):
            received.stage = SAVING
            self._snapshots.begin_saving()
            self._background(lambda: self._save(received))
            return
        self._received = None
        if received.stage == SAVED:
            self._install(received)

    def _is_wanted(self, received: _Received) -> bool:
        """Whether to install it; if not, the leader learns how to continue."""
        raft, journal = self._raft, self._journal
        if received.snapshot is None:
            _log.error("the snapshot from %s is unusable: %s", received.peer, received.error)
            raft.reject_snapshot(received.peer, received.message)
            return False
        if received.error is not None:
            raise CorruptData(f"the state machine cannot read the snapshot of {received.peer}") from received.error
        if self._term_changed(received) or not journal.healthy:
            return False
        _, index, _ = received.snapshot.last
        if journal.holds(received.snapshot.last):  # our log covers it: keep what we acknowledged after it
            raft.confirm_snapshot(received.peer, received.message, index)
            return False
        if index <= max(raft.commit_index, raft.applied_index) or self._snapshots.writing:
            raft.reject_snapshot(received.peer, received.message)
            return False
        return True

    def _install(self, received: _Received) -> None:
        snapshot = received.snapshot
        assert snapshot is not None
        self._snapshots.end_saving(None if received.error else snapshot.last[1])
        if received.error is not None:
            self._journal.fail(received.error)
        elif not self._term_changed(received) and self._journal.healthy:
            replaced = [self._machine.snapshot()]
            self._raft.install_snapshot(received.peer, received.message, snapshot, received.image)
            self._background(lambda: self._release(replaced))

    def _term_changed(self, received: _Received) -> bool:
        return self._raft.is_leader or self._raft.term != received.message["term"]

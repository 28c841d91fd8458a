"""Proposals: from any thread into the log, and their outcome back.

Theory of operation
    Callers queue; the Raft thread drains the queue once a tick, and stops when one message is full.
    Leadership, term and the disk are checked in the same call that appends, so "not the leader" always means "not
    appended".  Each proposal is one log entry, so its index is its own; those of one tick share one message to each
    follower and one fdatasync.  Such a round costs every member several times as much as an entry.  So while one is
    under way, new proposals wait for the next.  A lone writer never waits.

    Once appended, a proposal ends in one of three ways: its entry is applied (the result), another entry is applied
    at its index (NotLeader: it is gone for good), or this member stops leading or the deadline passes first
    (OutcomeUnknown).  During a leadership transfer the queue waits, so a planned transfer shows as a definite
    NotLeader, which may be retried at the new leader.
"""

import heapq
import itertools
import threading
from collections import deque
from concurrent.futures import Future
from dataclasses import dataclass

from swarm_manager.raft.codec import regular_command
from swarm_manager.raft.consensus.context import RaftContext
from swarm_manager.raft.errors import (
    JournalUnavailable,
    OutcomeUnknown,
    Overloaded,
    ProposalTooLarge,
    RaftError,
)
from swarm_manager.raft.futures import fail, resolve
from swarm_manager.raft.storage.journal import Journal

BATCH_WINDOW_S = 0.005  # at most: with distant members or slow disks, several rounds are under way at a time


@dataclass(slots=True)
class _Proposal:
    deadline: float
    payload: bytes
    term: int | None
    future: "Future[object]"


class Proposals:
    """`submit` and `is_batching` from any thread; everything else on the Raft thread."""

    def __init__(self, raft: RaftContext, journal: Journal) -> None:
        self._raft = raft
        self._journal = journal
        self._queued_bytes = 0
        self._lock = threading.Lock()  # guards the byte count only
        self._queue: deque[_Proposal] = deque()
        self._numbers = itertools.count()
        self._deadlines: list[tuple[float, int, Future[object]]] = []  # a heap; the number decides between equals
        self._pending: dict[int, tuple[int, _Proposal]] = {}  # index: (term, proposal)
        self.batches_until = 0.0  # clock time

    @property
    def queued(self) -> bool:
        """Whether anything waits to be appended."""
        return bool(self._queue)

    @property
    def is_batching(self) -> bool:
        """Whether new proposals wait for the round under way.  The Raft thread then needs no wake-up for them."""
        return bool(self._pending) and self._raft.now() < self.batches_until

    @property
    def next_deadline(self) -> float:
        """When the earliest deadline passes (clock time), infinite for none."""
        return self._deadlines[0][0] if self._deadlines else float("inf")

    def submit(self, payload: bytes, term: int | None, deadline: float) -> "Future[object]":
        """Queue a proposal until this clock time; refused at once when it is too large or too much waits."""
        future: Future[object] = Future()
        refusal = self._admit(len(payload))
        if refusal is not None:
            fail(future, refusal)
            return future
        self._queue.append(_Proposal(deadline, payload, term, future))
        return future

    def _admit(self, size_bytes: int) -> RaftError | None:
        """Reserve room in the queue, or say why there is none."""
        config = self._raft.config
        if size_bytes > config.max_proposal_bytes:
            return ProposalTooLarge(
                f"one change may hold at most {config.max_proposal_bytes} bytes, this one has {size_bytes}: split it"
            )
        with self._lock:
            if self._queued_bytes + size_bytes > config.proposal_queue_bytes:
                return Overloaded("too many changes wait to be written: try again in a moment")
            self._queued_bytes += size_bytes
        return None

    def drain(self) -> None:
        """Append what is queued if this member leads, otherwise refuse it."""
        raft, journal = self._raft, self._journal
        if not self._queue or raft.is_transferring or self.is_batching:
            return
        last, end_bytes = journal.last_index, journal.bytes_added + raft.config.append_batch_bytes
        for _ in range(len(self._queue)):
            self._append(self._queue.popleft())
            if journal.bytes_added >= end_bytes:  # the rest in the next tick: no tick may take long
                break
        if journal.last_index > last:
            raft.replicate()
            is_full = journal.bytes_added >= end_bytes
            self.batches_until = 0.0 if is_full else raft.now() + BATCH_WINDOW_S

    def _append(self, proposal: _Proposal) -> None:
        with self._lock:
            self._queued_bytes -= len(proposal.payload)
        refusal = self._refusal(proposal)
        if refusal is not None:
            fail(proposal.future, refusal)
            return
        if proposal.future.cancelled():
            return
        index = self._raft.append(regular_command(proposal.payload))
        proposal.payload = b""  # the log holds it now
        self._pending[index] = (self._raft.term, proposal)
        heapq.heappush(self._deadlines, (proposal.deadline, next(self._numbers), proposal.future))

    def _refusal(self, proposal: _Proposal) -> RaftError | None:
        raft = self._raft
        if not self._journal.healthy:
            return JournalUnavailable(self._journal.problem)
        if not raft.is_ready or proposal.term not in (None, raft.term):
            return raft.not_leader("writes")
        if proposal.deadline <= raft.now():
            return Overloaded("the change waited too long to be written: try again in a moment")
        return None

    def applied(self, index: int, term: int, result: object) -> None:
        """The entry at this index was applied with this result."""
        pending = self._pending.pop(index, None)
        if pending is None:
            return
        proposed_in, proposal = pending
        if proposed_in == term:
            resolve(proposal.future, result)
        else:
            fail(proposal.future, self._raft.not_leader("writes"))

    def stepped_down(self) -> None:
        """This member no longer leads: what was appended may or may not survive."""
        pending, self._pending = self._pending, {}
        self._deadlines.clear()
        for _, proposal in pending.values():
            fail(proposal.future, OutcomeUnknown("this manager lost the leadership before the change was committed"))

    def expire(self) -> None:
        """Fail the proposals whose deadline has passed."""
        now = self._raft.now()
        while self._deadlines and (self._deadlines[0][2].done() or self._deadlines[0][0] <= now):
            _, _, late = heapq.heappop(self._deadlines)
            if not late.done():
                fail(late, OutcomeUnknown("the change was not committed in time: no quorum answered"))
        for _ in range(len(self._queue)):
            if self._queue[0].deadline > now:
                break
            self._append(self._queue.popleft())

    def close(self) -> None:
        """Fail everything: the member stops."""
        self.stepped_down()
        while self._queue:
            fail(self._queue.popleft().future, self._raft.not_leader("writes"))

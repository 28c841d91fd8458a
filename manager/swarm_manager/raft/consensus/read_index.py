"""Linearizable reads: one read-index round for all reads that are submitted within a tick.

The leader notes its commit index, then hears from a majority, *after* that, that it still leads.  A read that waits
until the state machine has applied that index sees every write that was acknowledged before the read was submitted.

Any member can read so (`catch_up`): a follower asks the leader for the index of such a round, and waits until it has
applied it itself.  It keeps asking, whichever member leads by then, until the read's deadline.
"""

import itertools
import math
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial

from swarm_manager.raft.codec import Message
from swarm_manager.raft.config import request_timeout_of
from swarm_manager.raft.consensus.context import RaftContext
from swarm_manager.raft.errors import NotLeader
from swarm_manager.raft.futures import fail, resolve
from swarm_manager.raft.storage.journal import Journal

RESEND_S = 0.25


@dataclass(slots=True)
class _Read:
    future: Future[int]
    deadline: float


@dataclass(slots=True)
class _Round:
    term: int
    index: int
    sent_at: float
    reads: list[_Read]
    confirmed: set[str] = field(default_factory=set)


@dataclass(slots=True)
class _Question:
    """What a follower asks the leader, for all reads that were submitted within a tick."""

    reads: list[_Read]
    sent_at: float = -math.inf
    sent_to: str | None = None
    index: int | None = None  # the leader's answer


class ReadIndex:
    """`submit` from any thread; everything else on the Raft thread."""

    def __init__(self, raft: RaftContext, journal: Journal) -> None:
        self._raft = raft
        self._journal = journal
        self._submitted: deque[_Read] = deque()
        self._rounds: dict[int, _Round] = {}
        self._numbers = itertools.count(1)
        self._catching_up: deque[_Read] = deque()
        self._questions: dict[int, _Question] = {}
        # Not the numbers of the process before this one: the leader may still answer that one's questions.
        self._question_numbers = itertools.count(int(raft.now() * 1e6))

    @property
    def waiting(self) -> bool:
        """Whether any read waits."""
        return bool(self._submitted or self._rounds or self._catching_up or self._questions)

    def submit(self, deadline: float) -> Future[int]:
        """Wait for a read index until this clock time."""
        future: Future[int] = Future()
        self._submitted.append(_Read(future, deadline))
        return future

    def catch_up(self, deadline: float) -> Future[int]:
        """The same on any member; it fails only at the deadline."""
        future: Future[int] = Future()
        self._catching_up.append(_Read(future, deadline))
        return future

    def drain(self) -> None:
        """Start a round for the reads submitted since the last tick, complete the confirmed ones, expire the late."""
        raft = self._raft
        self._drain_questions()
        if not raft.is_ready:
            self.fail_all()
            return
        if self._submitted:
            reads = [self._submitted.popleft() for _ in range(len(self._submitted))]
            number = next(self._numbers)
            self._rounds[number] = _Round(raft.term, raft.commit_index, raft.now(), reads, {raft.node_id})
            self._send(number)
        for number in list(self._rounds):
            self._advance(number)

    def fail_all(self) -> None:
        """This member does not lead, or no longer."""
        reads = [self._submitted.popleft() for _ in range(len(self._submitted))]
        for stale in self._rounds.values():
            reads += stale.reads
        self._rounds.clear()
        for read in reads:
            fail(read.future, self._raft.not_leader("reads"))

    def close(self) -> None:
        """Fail every read."""
        self.fail_all()
        waiting = [read for question in self._questions.values() for read in question.reads]
        self._questions.clear()
        for read in (*self._catching_up, *waiting):
            fail(read.future, NotLeader("this manager is stopping"))
        self._catching_up.clear()

    def on_request(self, peer: str, message: Message) -> None:
        """Confirm to a leader that we still follow its term."""
        if message["term"] == self._raft.term:
            self._raft.send(peer, {**message, "type": "read_index_reply"})

    def on_reply(self, peer: str, message: Message) -> None:
        """A member still followed our term after the round began."""
        asked = self._rounds.get(message["round"])
        if asked is not None and asked.term == message["term"] == self._raft.term:
            asked.confirmed.add(peer)

    # ------------------------------------------------------------------------------- as a follower

    def _drain_questions(self) -> None:
        if self._catching_up:
            reads = [self._catching_up.popleft() for _ in range(len(self._catching_up))]
            self._questions[next(self._question_numbers)] = _Question(reads)
        for number in list(self._questions):
            self._ask(number)

    def _ask(self, number: int) -> None:
        raft, question = self._raft, self._questions[number]
        if question.index is not None and raft.applied_index >= question.index:
            for read in self._questions.pop(number).reads:
                resolve(read.future, question.index)
            return
        question.reads = _unexpired(question.reads, raft.now(), "no leading manager answered in time")
        leader = None if raft.is_leader and not raft.is_ready else raft.leader_id
        is_due = leader != question.sent_to or raft.now() - question.sent_at > RESEND_S
        if not question.reads:
            del self._questions[number]
        elif question.index is None and is_due:
            question.sent_at = raft.now()
            question.sent_to = leader
            if raft.is_leader:
                self._answer(partial(self._note_answer, number))
            elif raft.leader_id:
                raft.send(raft.leader_id, {"type": "catch_up", "question": number})

    def _answer(self, answer: Callable[[int], None]) -> None:
        """Call back with the index of a round; never when there is none, as the question will be repeated."""

        def done(future: Future[int]) -> None:
            if future.exception() is None:
                answer(future.result())

        deadline = self._raft.now() + request_timeout_of(self._raft.config.election_min_s)
        self.submit(deadline).add_done_callback(done)

    def _note_answer(self, number: int, index: int) -> None:
        if number in self._questions:
            self._questions[number].index = index
            self._raft.wake_soon()

    def on_question(self, peer: str, message: Message) -> None:
        """Answer a follower that catches up, if this member leads."""
        if self._raft.is_leader:
            reply = {"type": "catch_up_reply", "question": message["question"]}
            self._answer(lambda index: self._raft.send(peer, {**reply, "index": index}))

    def on_answer(self, message: Message) -> None:
        """The leader's answer to our question."""
        self._note_answer(message["question"], message["index"])

    # ------------------------------------------------------------------------------------ the rounds

    def _send(self, number: int) -> None:
        asked = self._rounds[number]
        asked.sent_at = self._raft.now()
        for peer in self._journal.membership.voters - asked.confirmed:
            self._raft.send(peer, {"type": "read_index", "term": asked.term, "round": number})

    def _advance(self, number: int) -> None:
        raft, asked = self._raft, self._rounds[number]
        if asked.term != raft.term:
            for read in self._rounds.pop(number).reads:
                fail(read.future, raft.not_leader("reads"))
        elif self._journal.membership.is_quorum(asked.confirmed):
            if raft.applied_index >= asked.index:
                for read in self._rounds.pop(number).reads:
                    resolve(read.future, asked.index)
        else:
            asked.reads = _unexpired(asked.reads, raft.now(), "no majority of managers answered in time")
            if not asked.reads:
                del self._rounds[number]
            elif raft.now() - asked.sent_at > RESEND_S:
                self._send(number)


def _unexpired(reads: list[_Read], now: float, why: str) -> list[_Read]:
    """The reads that may wait on; the others fail."""
    for read in reads:
        if read.deadline <= now:
            fail(read.future, NotLeader(why))
    return [read for read in reads if read.deadline > now]

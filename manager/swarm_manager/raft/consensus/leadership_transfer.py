"""Transferring the leadership on purpose, without a gap that clients notice.

Theory of operation
    The leader offers the leadership to one voter at a time.  New proposals wait in their queue while that voter
    receives the rest of the log and the leader applies it; then the voter is asked to start an election at once.  If it
    does not, the queue moves again for a while, and the next voter gets an offer.  So a transfer may take long, but
    writes never wait for long.

    To have the log is not enough to lead: a member that has just started must apply it first, which can take seconds.
    Such a member ignores offers (`on_offer`).  It may still win an election, because its log may be the only complete
    one.  Then it makes offers itself, until one is taken or it can act.
"""

import math
from collections import Counter, deque
from concurrent.futures import Future
from dataclasses import dataclass, field

from swarm_manager.raft.codec import Message
from swarm_manager.raft.consensus.context import RaftContext
from swarm_manager.raft.errors import LeadershipTransferFailed
from swarm_manager.raft.futures import fail, resolve
from swarm_manager.raft.storage.journal import Journal

RETRY_S = 0.05
SLOW_START_S = 0.1  # a new leader that has been applying entries for longer looks for a member that is done
NEAR_ENTRIES = 100  # so many are merely on their way to a member


@dataclass(slots=True)
class _Transfer:
    target: str | None
    deadline: float
    future: Future[None]
    ends_when_ready: bool = False
    offers: Counter[str] = field(default_factory=Counter)  # by voter
    next_offer_at: float = -math.inf


@dataclass(slots=True)
class _Offer:
    voter: str
    ends_at: float
    asked_at: float | None = None


class LeadershipTransfer:
    """`submit` from any thread; everything else on the Raft thread."""

    def __init__(self, raft: RaftContext, journal: Journal) -> None:
        self._raft = raft
        self._journal = journal
        self._submitted: deque[_Transfer] = deque()
        self._current: _Transfer | None = None
        self._offer: _Offer | None = None

    @property
    def in_progress(self) -> bool:
        """Whether proposals have to wait."""
        return self._offer is not None

    @property
    def waiting(self) -> bool:
        """Whether there is anything to do."""
        return self._current is not None or bool(self._submitted)

    @property
    def next_deadline(self) -> float:
        """When `drain` should be called again (clock time), infinite for no need."""
        return self._raft.now() + RETRY_S if self.waiting else math.inf

    def submit(self, target: str | None, deadline: float) -> Future[None]:
        """Transfer to this voter (None: any that can lead) before this clock time."""
        future: Future[None] = Future()
        self._submitted.append(_Transfer(target, deadline, future))
        return future

    def drain(self) -> None:
        """Take the next step."""
        raft = self._raft
        if self._current is None and self._submitted:
            self._begin(self._submitted.popleft())
        is_slow_to_start = raft.is_leader and not raft.is_ready and raft.applying_s > SLOW_START_S
        if self._current is None and is_slow_to_start:
            self._current = _Transfer(None, math.inf, Future(), ends_when_ready=True)
        if self._current is not None:
            self._advance(self._current)

    def _begin(self, transfer: _Transfer) -> None:
        raft = self._raft
        others = self._journal.membership.voters - {raft.node_id}
        if not raft.is_ready:
            fail(transfer.future, raft.not_leader("leadership transfers"))
        elif transfer.target == raft.node_id:
            resolve(transfer.future, None)
        elif transfer.target is not None and transfer.target not in others:
            fail(
                transfer.future, LeadershipTransferFailed(f"{transfer.target} is not a voting manager of this cluster")
            )
        else:
            self._current = transfer

    def _advance(self, transfer: _Transfer) -> None:
        raft = self._raft
        voters = raft.responding() & self._journal.membership.voters
        if not voters:
            self._give_up(transfer, "no other voting manager responds, so none can take over")
        elif raft.now() >= transfer.deadline or (transfer.ends_when_ready and raft.is_ready):
            self._give_up(transfer, "the other manager did not take over in time; this one continues to lead")
        elif self._offer is not None:
            self._pursue(transfer, self._offer)
        elif raft.now() >= transfer.next_offer_at:
            voter = transfer.target or min(voters, key=lambda peer: self._rank(transfer, peer))
            transfer.offers[voter] += 1
            self._offer = _Offer(voter, raft.now() + raft.config.election_min_s)
            self._pursue(transfer, self._offer)

    def _rank(self, transfer: _Transfer, voter: str) -> tuple[int, int, float]:
        """Order voters, the best one first. The one with the oldest link is least likely to have just started."""
        missing = self._journal.last_index - self._raft.match_index(voter)
        return transfer.offers[voter], max(missing, NEAR_ENTRIES), self._raft.linked_at(voter)

    def _pursue(self, transfer: _Transfer, offer: _Offer) -> None:
        """Give the voter one election timeout to receive the log, and one more to start the election."""
        raft, now = self._raft, self._raft.now()
        if now >= offer.ends_at:
            self._offer = None
            transfer.next_offer_at = now + raft.config.heartbeat_s
            return
        if raft.match_index(offer.voter) < self._journal.last_index:
            return
        if raft.is_ready and raft.applied_index < self._journal.last_index:
            return  # stepping down now would leave the outcome of these writes unknown
        if offer.asked_at is None:
            offer.ends_at = now + raft.config.election_min_s
        elif now - offer.asked_at < RETRY_S:
            return
        offer.asked_at = now
        raft.send(offer.voter, {"type": "timeout_now", "term": raft.term})

    def _give_up(self, transfer: _Transfer, why: str) -> None:
        self._current = self._offer = None
        fail(transfer.future, LeadershipTransferFailed(why))

    def on_offer(self, peer: str, message: Message) -> None:
        """Start the election that the leader asks for, if this member could act as soon as it has won."""
        raft = self._raft
        if raft.may_campaign() and not raft.applying_s:
            raft.deliver(peer, message)

    def stepped_down(self) -> None:
        """This member no longer leads, which is what a transfer is for."""
        current, self._current = self._current, None
        self._offer = None
        if current is not None:
            resolve(current.future, None)
        while self._submitted:
            fail(self._submitted.popleft().future, self._raft.not_leader("leadership transfers"))

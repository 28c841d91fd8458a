"""Membership changes: one at a time, as entries of the log.

Theory of operation
    A change is a log entry with the whole new membership.  It takes effect when it is appended (see `Journal`), and
    the next one waits until it is committed and the leader has committed an entry of its own term: so any two
    majorities, old and new, overlap.

    A new member enters as a learner: it receives the log but does not vote.  Once it has nearly all of it, the leader
    makes it a voter.  It must have acknowledged the last change of members: an earlier answer may be that of a member
    that has died since, and the smaller membership may have no quorum without it.

    If a member announces another address than the recorded one (in the `hello` of its link), the leader corrects the
    record.
"""

from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass

from swarm_manager.raft.codec import membership_command
from swarm_manager.raft.config import MAX_MEMBERS, Member, Membership
from swarm_manager.raft.consensus.context import RaftContext
from swarm_manager.raft.errors import MembershipRefused, OutcomeUnknown
from swarm_manager.raft.futures import fail, resolve
from swarm_manager.raft.storage.journal import Journal

CAUGHT_UP_ENTRIES = 64
_Edit = Callable[[Membership], Membership]


@dataclass(slots=True)
class _Change:
    edit: _Edit
    deadline: float
    future: Future[Membership]


@dataclass(slots=True)
class _Pending:
    """A change in the log; `change` is None when no caller waits for it."""

    index: int
    term: int
    change: _Change | None


class MembershipChanges:
    """`submit_*` from any thread; everything else on the Raft thread."""

    def __init__(self, raft: RaftContext, journal: Journal) -> None:
        self._raft = raft
        self._journal = journal
        self._queue: deque[_Change] = deque()
        self._pending: _Pending | None = None
        self._announced: dict[str, str] = {}

    @property
    def waiting(self) -> bool:
        """Whether a change is queued or in progress."""
        return bool(self._queue) or self._pending is not None

    def submit_add(self, member: Member, deadline: float) -> Future[Membership]:
        """Add a member as a learner; a known one gets the new address."""

        def edit(now: Membership) -> Membership:
            known = now.members.get(member.node_id)
            if known is None and len(now.members) >= MAX_MEMBERS:
                raise MembershipRefused(f"a cluster has at most {MAX_MEMBERS} managers")
            voter = known.voter if known else False
            return now.with_member(Member(member.node_id, member.address, voter))

        return self._submit(edit, deadline)

    def submit_remove(self, node_id: str, deadline: float, *, force: bool) -> Future[Membership]:
        """Remove a member; unless forced, only if the remaining members have a quorum that responds."""

        def edit(now: Membership) -> Membership:
            if node_id not in now.members:
                return now
            after = now.without(node_id)
            self._check_removal(node_id, after, force=force)
            return after

        return self._submit(edit, deadline)

    def _submit(self, edit: _Edit, deadline: float) -> Future[Membership]:
        future: Future[Membership] = Future()
        self._queue.append(_Change(edit, deadline, future))
        return future

    def _check_removal(self, node_id: str, after: Membership, *, force: bool) -> None:
        raft = self._raft
        if node_id == raft.node_id:
            raise MembershipRefused("the leading manager cannot remove itself: transfer the leadership first")
        if not after.voters:
            raise MembershipRefused("the last voting manager cannot be removed: it holds the cluster's state")
        if not force and not after.is_quorum({raft.node_id, *raft.responding()}):
            raise MembershipRefused(
                f"without {node_id} fewer than half of the remaining managers would be reachable, and the cluster "
                "would stop: bring a manager back or remove the unreachable ones first"
            )

    # ------------------------------------------------------------------------------- on the Raft thread

    def address_announced(self, node_id: str, address: str) -> None:
        """This member is at this address now; the record is corrected if it says otherwise."""
        self._announced[node_id] = address

    def drain(self) -> None:
        """Start the next change when none is in progress."""
        raft, journal = self._raft, self._journal
        self._expire()
        if not raft.is_ready or not journal.healthy or raft.is_transferring:
            self._refuse_queue()
        elif journal.membership.index > raft.commit_index:
            return
        elif self._queue:
            self._start(self._queue.popleft())
        else:
            self._update_records()

    def _start(self, change: _Change) -> None:
        now = self._journal.membership
        try:
            after = change.edit(now)
        except MembershipRefused as error:
            fail(change.future, error)
            return
        if after.members == now.members:
            resolve(change.future, now)
        elif not change.future.cancelled():
            self._append(after, change)

    def _append(self, after: Membership, change: _Change | None) -> None:
        raft = self._raft
        index = raft.append(membership_command(after))
        self._pending = _Pending(index, raft.term, change)
        raft.follow_log_membership()
        raft.replicate()

    def _update_records(self) -> None:
        """Promote a learner that has caught up, or correct an address that has changed."""
        raft, now = self._raft, self._journal.membership
        addresses = {**self._announced, raft.node_id: raft.config.advertise}
        for member in now.members.values():
            address = addresses.get(member.node_id, member.address)
            voter = member.voter or (address == member.address and self._has_caught_up(member.node_id))
            if (address, voter) != (member.address, member.voter):
                self._append(now.with_member(Member(member.node_id, address, voter)), None)
                return

    def _has_caught_up(self, node_id: str) -> bool:
        raft, journal = self._raft, self._journal
        needed = max(journal.membership.index, journal.last_index - CAUGHT_UP_ENTRIES, 2)
        return raft.match_index(node_id) >= needed and node_id in raft.responding()

    def applied(self, index: int, term: int) -> None:
        """A membership entry was committed."""
        pending = self._pending
        if pending is None or pending.index != index:
            return
        self._pending = None
        if pending.change is None:
            return
        if pending.term == term:
            resolve(pending.change.future, self._journal.membership_at(index))
        else:
            fail(pending.change.future, self._raft.not_leader("membership changes"))

    def stepped_down(self) -> None:
        """This member no longer leads."""
        pending, self._pending = self._pending, None
        if pending is not None and pending.change is not None:
            text = "this manager lost the leadership before the change was committed"
            fail(pending.change.future, OutcomeUnknown(text))
        self._refuse_queue()

    def _refuse_queue(self) -> None:
        for _ in range(len(self._queue)):
            fail(self._queue.popleft().future, self._raft.not_leader("membership changes"))

    def _expire(self) -> None:
        now = self._raft.now()
        for change in tuple(self._queue):
            if change.deadline <= now:
                self._queue.remove(change)
                fail(change.future, MembershipRefused("another change of managers is still under way: try again"))
        pending = self._pending
        if pending is not None and pending.change is not None and pending.change.deadline <= now:
            fail(pending.change.future, OutcomeUnknown("the change of managers was not committed in time"))
            pending.change = None

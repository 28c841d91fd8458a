"""Whether this manager's state is recent enough to judge callers by.

Theory of operation
    A manager that starts applies its log again, and meanwhile knows the cluster as it once was: nodes that were removed
    since are still members, and managers that were promoted since are not managers yet.  So it serves no one from the
    network before its state has caught up with the leader's (`require`).

    After that its state is behind by milliseconds, or by more while the manager is cut off.  That is enough to forward
    a call, because the leader judges its caller again.  It is not enough to refuse anyone, or to answer from this
    manager's own copy: then the state is brought up to date first (`confirm`).  If that fails, the caller learns that
    it can try again.  Only RPCs with the option `without_quorum` do without that, and only while no leader is known.
"""

import asyncio

import structlog
from swarm_api.client.errors import LEADER_ADDRESS

from swarm_manager.errors import JournalFullError, NotLeaderError, UnavailableError
from swarm_manager.rpc.leadership import Leadership
from swarm_manager.store.interface import Store

_log = structlog.get_logger("api")
_RETRY_S = 0.02


class Freshness:
    """Brings this manager's state up to date with the leader's."""

    def __init__(self, store: Store, leadership: Leadership) -> None:
        self._store = store
        self._leadership = leadership
        self._caught_up = False

    async def catch_up(self) -> None:
        """Return when the state has caught up with the leader's for the first time."""
        while not self._caught_up:
            try:
                await self.confirm()
            except UnavailableError:
                await asyncio.sleep(_RETRY_S)
        _log.info("caught up with the leader", index=self._store.snapshot.index)

    def require(self) -> None:
        """Raise NotLeaderError unless the state has caught up since this manager started."""
        if self._caught_up or self._leadership.leads():
            return
        if self._leadership.leader_address() is None:
            raise NotLeaderError.because_of(self._leadership.no_leader())  # also for a full disk: others may have room
        raise NotLeaderError("This manager has just started and is still catching up with the others; try again.")

    async def confirm(self) -> None:
        """Return when the state has every write that was acknowledged before the call.

        Raises UnavailableError when that takes too long, or no manager leads.
        """
        try:
            await self._store.catch_up()
        except JournalFullError as error:
            raise NotLeaderError(str(error)) from error
        self._caught_up = True

    async def confirm_to_readers(self) -> None:
        """`confirm`, before someone reads this manager's copy of the state over the network.

        The error's metadata name the leader, if one is known: `swarm-cli recover` must not take this for a lost quorum.
        """
        try:
            self._require_quorum()
            await self.confirm()
        except UnavailableError as error:
            leader = self._leadership.leader_address()
            reason = error if leader or self._leadership.leads() else self._leadership.no_leader()
            cause, remedy = (reason.detail.cause, reason.detail.remedy) if reason.detail else (str(reason), None)
            own = self._store.snapshot.name_of_node(self._store.raft.node_id)
            refused = NotLeaderError(
                f"{cause} So this manager cannot tell who may still read its copy of the state, and shows it only on "
                f"{own} itself",
                remedy,
            )
            if leader:
                refused.trailing = (*refused.trailing, (LEADER_ADDRESS, leader))
            raise refused from error

    def _require_quorum(self) -> None:
        """Do not wait for an election that cannot be held: the caller would give up before it learns the reason."""
        raft = self._store.raft
        lost = [member for member in raft.members.values() if member.voter and member.reachable is False]
        voters = sum(member.voter for member in raft.members.values())
        if lost and not raft.leader_id and voters - len(lost) < raft.quorum:
            raise NotLeaderError.because_of(self._leadership.no_leader())

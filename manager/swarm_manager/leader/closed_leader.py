"""Makes a leader whose API port is closed hand over, before it takes the nodes that cannot call it for dead."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Protocol

import structlog

from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.cluster.api_ports import is_closed
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.leader.jobs import commit
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Membership, Store
from swarm_manager.store.managers import health

_log = structlog.get_logger("managers")
_INTERVAL_S = 1.0
HAND_OVER_EVERY_S = 60.0  # at most, in the whole cluster: if no manager can be called, elections would not help
RECENT_S = 1.5  # a call that is older may have come before whatever has silenced the nodes
MAX_DOUBT_S = 12.0  # longer than the other managers need to find the port closed, and this one to hand over
_NEW_DOUBT_AFTER_S = 2.0


class Callers(Protocol):
    """The other managers' calls to this one."""

    def ask_for_calls(self, within_s: float) -> bool:
        """Return whether all that follow have called within that time, and ask those that have not."""

    async def until_closed(self) -> None:
        """Return when a manager that follows cannot call this one."""


class ClosedLeader:
    """Commits the time of each handover first, so that no successor hands over again at once."""

    def __init__(
        self, store: Store, membership: Membership, callers: Callers, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._store = store
        self._membership = membership
        self._callers = callers
        self._clock = clock
        self._tried_in_term = 0
        self._doubt_began_at = self._doubted_at = -math.inf

    async def run(self, term: int) -> None:
        """Check until cancelled."""
        while True:
            await self._callers.until_closed()
            await self.hand_over_if_closed(term)
            await asyncio.sleep(until_next(_INTERVAL_S))

    async def hand_over_if_closed(self, term: int) -> None:
        """Transfer the leadership if another manager cannot call this one, and no leader has tried that just now."""
        since_ns = self._store.clock.read().now_ns - alerting_of(self._store.snapshot).closed_leader_at_ns
        if since_ns < HAND_OVER_EVERY_S * SECOND_NS or not self._is_closed():
            return
        await commit(self._store, term, self._note_handover)
        _log.warning("transferring leadership: other managers cannot call this one's API port")
        try:
            await self._membership.transfer_leadership()
        finally:
            self._tried_in_term = term

    def _note_handover(self, view: View, changes: ChangeSetBuilder) -> None:
        alerting = copy_of(alerting_of(view))
        alerting.closed_leader_at_ns = self._store.clock.read().now_ns
        changes.update(alerting)

    def _is_closed(self) -> bool:
        raft = self._store.raft
        return is_closed(health(raft), raft.node_id)

    def may_blame_nodes(self) -> bool:
        """Return whether silent nodes are to be declared down: the managers can call this one, or waiting is no use."""
        if self._callers.ask_for_calls(RECENT_S):
            return True
        now = self._clock()
        if now - self._doubted_at > _NEW_DOUBT_AFTER_S:
            self._doubt_began_at = now
        self._doubted_at = now
        if now - self._doubt_began_at <= MAX_DOUBT_S:
            return False
        return self._tried_in_term == self._store.raft.term or not self._is_closed()  # else its handover is to come

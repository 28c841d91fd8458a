"""Makes a leader whose API port is closed hand over, before it takes the nodes that cannot call it for dead."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Protocol

import structlog

from swarm_manager.core.cluster.api_ports import is_closed
from swarm_manager.pace import until_next
from swarm_manager.store.interface import Membership, Store
from swarm_manager.store.managers import health

_log = structlog.get_logger("managers")
_INTERVAL_S = 1.0
HAND_OVER_EVERY_S = 60.0  # at most: if no manager can be called, elections would not help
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
    """Outlives the terms, so that a manager that wins again does not hand over again at once."""

    def __init__(
        self, store: Store, membership: Membership, callers: Callers, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._store = store
        self._membership = membership
        self._callers = callers
        self._clock = clock
        self._handed_over_at = -math.inf
        self._doubt_began_at = self._doubted_at = -math.inf

    async def run(self, _term: int) -> None:
        """Check until cancelled."""
        while True:
            await self._callers.until_closed()
            await self.hand_over_if_closed()
            await asyncio.sleep(until_next(_INTERVAL_S))

    async def hand_over_if_closed(self) -> None:
        """Transfer the leadership if another manager cannot call this one, and that was not tried just now."""
        raft = self._store.raft
        if self._clock() - self._handed_over_at >= HAND_OVER_EVERY_S and is_closed(health(raft), raft.node_id):
            _log.warning("transferring leadership: other managers cannot call this one's API port")
            self._handed_over_at = self._clock()
            await self._membership.transfer_leadership()

    def may_blame_nodes(self) -> bool:
        """Return whether silent nodes are to be declared down: the managers can call this one, or waiting is no use."""
        if self._callers.ask_for_calls(RECENT_S):
            return True
        now = self._clock()
        if now - self._doubted_at > _NEW_DOUBT_AFTER_S:
            self._doubt_began_at = now
        self._doubted_at = now
        return now - self._doubt_began_at > MAX_DOUBT_S

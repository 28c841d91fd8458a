"""Lets nodes open their sessions at the pace that the leader can serve.

Theory of operation
    When a leader dies, all nodes call the other managers at once.  If those refused until one of them leads, the nodes
    would ask again and again, and take the processor from the election.  So a call waits for its result.

    The winner admits a few nodes at a time, in the order of arrival, and then leaves the event loop as much time for
    everything else.  So users, Raft and the nodes that are back already are served in between, however many wait.  A
    caller that gives up leaves the queue, and has cost next to nothing.

    A leader that was replaced must not hand out its assignments.  One confirmation by the other managers serves all
    nodes that had arrived when it was asked for.
"""

import asyncio
import contextlib
from collections.abc import Callable

from swarm_manager.store.interface import Store

MAX_ELECTION_WAIT_S = 1.5  # a node gives a manager two seconds to answer
_ELECTION_POLL_S = 0.005
_TURNS_AT_ONCE = 4  # a turn takes several rounds of the loop: with fewer, a busy leader accepts calls faster than nodes
_MAX_PAUSE_S = 0.02  # no turn takes longer: the rest of the time went to other work already


class SessionAdmission:
    """The queue of the nodes that ask this manager for a session."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._polling = asyncio.Lock()
        self._confirming = asyncio.Lock()
        self._turn = asyncio.Semaphore(_TURNS_AT_ONCE)
        self._arrived = 0
        self._confirmed = 0  # how many had arrived before the last confirmation

    async def wait_for_election(self, is_serving: Callable[[], bool]) -> None:
        """Return when this manager `is_serving` as the leader or reaches another leader, and in any case soon."""
        if is_serving() or self._reaches_leader():
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_ELECTION_WAIT_S), self._polling:  # the first caller polls for all
                while not (is_serving() or self._reaches_leader()):  # noqa: ASYNC110 - Raft has no event for it
                    await asyncio.sleep(_ELECTION_POLL_S)

    def _reaches_leader(self) -> bool:
        raft = self._store.raft
        leader = raft.members.get(raft.leader_id)
        return leader is not None and leader.node_id != raft.node_id and bool(leader.reachable)

    async def wait_for_turn(self) -> None:
        """Return when it is the caller's turn, which lasts until it next waits for anything.

        The state then has every write that was acknowledged before the call. Raises as `Store.read` does.
        """
        loop = asyncio.get_running_loop()
        self._arrived += 1
        number = self._arrived
        async with self._confirming:
            if number > self._confirmed:
                arrived = self._arrived
                await self._store.read()
                self._confirmed = arrived
        await self._turn.acquire()
        loop.call_soon(self._end_turn, loop.time())

    def _end_turn(self, began: float) -> None:
        loop = asyncio.get_running_loop()
        loop.call_later(min(loop.time() - began, _MAX_PAUSE_S), self._turn.release)

"""Finds the manager that leads.

Every known manager is asked for a session.  Only the leader opens one; the others name the leader if they know it.  A
dead manager must not delay the search, so the next one is asked 0.15 s after the one before, whether that has answered
or not, and a manager that is named as the leader is asked at once.  The first session wins.

A manager to which the node is connected gets more time.  Most likely it waits for the election, or has a queue of
nodes, and asking the others would only add to their work.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import Generic, TypeVar

from swarm_worker.errors import SessionError

STAGGER_S = 0.15
CONNECTED_STAGGER_S = 1.0

T = TypeVar("T")


class NotLeaderError(SessionError):
    """The manager does not lead; `leader` is the address of the one that does, or empty."""

    def __init__(self, message: str, leader: str = "") -> None:
        super().__init__(message)
        self.leader = leader


class LeaderDiscovery(Generic[T]):
    """One round over the managers."""

    def __init__(
        self,
        ask: Callable[[str], Awaitable[T]],
        discard: Callable[[T], Awaitable[None]],
        is_connected: Callable[[str], bool] = lambda _: False,
    ) -> None:
        """`ask` opens a session with a manager, or raises SessionError; `discard` closes a session too many."""
        self._ask = ask
        self._discard = discard
        self._is_connected = is_connected
        self._queue: deque[str] = deque()
        self._asked: set[str] = set()
        self._pending: dict[asyncio.Task[T], str] = {}

    async def run(self, addresses: Iterable[str]) -> T:
        """The first session that a manager opens. Raises SessionError with every manager's answer when none does."""
        self._queue.extend(dict.fromkeys(addresses))
        refusals: dict[str, str] = {}
        try:
            while self._queue or self._pending:
                self._ask_next()
                if not self._pending:
                    continue
                stagger_s = CONNECTED_STAGGER_S if any(map(self._is_connected, self._pending.values())) else STAGGER_S
                timeout_s = stagger_s if self._queue else None
                done, _ = await asyncio.wait(self._pending, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    address = self._pending.pop(task)
                    error = task.exception()
                    if error is None:
                        return task.result()
                    if not isinstance(error, SessionError):
                        raise error
                    refusals[address] = str(error)
                    if isinstance(error, NotLeaderError) and error.leader and error.leader not in self._asked:
                        self._queue.appendleft(error.leader)
        finally:
            await self._cancel_pending()
        raise SessionError("; ".join(refusals.values()) or "no manager's address is known")

    def _ask_next(self) -> None:
        while self._queue:
            address = self._queue.popleft()
            if address not in self._asked:
                self._asked.add(address)
                self._pending[asyncio.ensure_future(self._ask(address))] = address
                return

    async def _cancel_pending(self) -> None:
        for task in self._pending:
            task.cancel()
        for outcome in await asyncio.gather(*self._pending, return_exceptions=True):
            if not isinstance(outcome, BaseException):
                await self._discard(outcome)

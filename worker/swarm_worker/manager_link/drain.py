"""Tasks that have to stop wait here until the other nodes send them no more connections (docs/decisions/0016)."""

import asyncio
from collections.abc import Awaitable, Callable

import structlog
from swarm_api.defaults import MAX_DRAIN_S

log = structlog.get_logger(__name__)


class DrainBarrier:
    """Connects the tasks that wait with the session that asks the leader: one question serves all of them."""

    def __init__(self) -> None:
        self._waiting: set[asyncio.Event] = set()
        self._arrived = asyncio.Event()

    async def wait(self) -> None:
        """Return when the other nodes have applied what this one has received, or after MAX_DRAIN_S."""
        applied = asyncio.Event()
        self._waiting.add(applied)
        self._arrived.set()
        try:
            async with asyncio.timeout(MAX_DRAIN_S):
                await applied.wait()
        except TimeoutError:
            log.warning("a task is stopped although other nodes may still send it connections")
        finally:
            self._waiting.discard(applied)

    def release(self) -> None:
        """End the present waits: this node leaves, perhaps without a leader."""
        for applied in self._waiting:
            applied.set()

    async def serve(self, ask_leader: Callable[[], Awaitable[None]]) -> None:
        """Release the waiting tasks whenever `ask_leader` returns. When it raises, they wait for the next session."""
        while True:
            while not self._waiting:
                self._arrived.clear()
                await self._arrived.wait()
            asked_for = set(self._waiting)
            await ask_leader()
            self._waiting -= asked_for
            for applied in asked_for:
                applied.set()

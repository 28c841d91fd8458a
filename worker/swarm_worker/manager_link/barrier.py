"""Tasks wait here until the other nodes know that they start or stop (docs/internals/design.md#starts-and-stops)."""

import asyncio
from collections.abc import Awaitable, Callable


class Barrier:
    """Connects the tasks that wait with the session that asks the leader: one question serves all of them."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._waiting: set[asyncio.Event] = set()
        self._arrived = asyncio.Event()

    async def wait(self) -> bool:
        """Return True when the other nodes have applied what this one has received, or False after the timeout."""
        applied = asyncio.Event()
        self._waiting.add(applied)
        self._arrived.set()
        try:
            async with asyncio.timeout(self._timeout_s):
                return await applied.wait()
        except TimeoutError:
            return False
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

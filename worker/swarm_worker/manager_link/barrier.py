"""Tasks wait here until the other nodes know that they start or stop (docs/internals/design.md#starts-and-stops)."""

import asyncio
from collections.abc import Awaitable, Callable, Collection

_ASK_AGAIN_S = 0.2


class Barrier:
    """Connects the tasks that wait with the session that asks the leader: one question serves all of them."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._waiting: set[asyncio.Event] = set()
        self._arrived = asyncio.Event()
        self._busy_tasks: Collection[str] = ()  # in the leader's last answer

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

    async def wait_until_idle(self, task_id: str, timeout_s: float) -> bool:
        """Return True when no proxy has requests at the task, or False after the timeout. Call it after `wait`."""
        try:
            async with asyncio.timeout(timeout_s):
                while task_id in self._busy_tasks:
                    await asyncio.sleep(_ASK_AGAIN_S)
                    await self.wait()
        except TimeoutError:
            return False
        return True

    def release(self) -> None:
        """End the present waits: this node leaves, perhaps without a leader."""
        self._busy_tasks = ()
        for applied in self._waiting:
            applied.set()

    async def serve(self, ask_leader: Callable[[], Awaitable[Collection[str]]]) -> None:
        """Release the waiting tasks whenever `ask_leader` returns the busy ones.

        When it raises, they wait for the next session.
        """
        while True:
            while not self._waiting:
                self._arrived.clear()
                await self._arrived.wait()
            asked_for = set(self._waiting)
            self._busy_tasks = await ask_leader()
            self._waiting -= asked_for
            for applied in asked_for:
                applied.set()

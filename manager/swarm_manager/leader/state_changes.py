"""Lets a loop sleep until a part of the state changes."""

import asyncio
import contextlib
from collections.abc import Callable
from operator import is_

from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import TooOldError
from swarm_manager.store.interface import Store


class StateChanges:
    """Wakes a loop when any of the objects that `parts` returns is replaced."""

    def __init__(self, store: Store, parts: Callable[[View], tuple[object, ...]]) -> None:
        self._store = store
        self._parts = parts
        self._changed = asyncio.Event()

    async def follow(self) -> None:
        """Follow the commits until cancelled."""
        while True:
            seen = self._parts(self._store.snapshot)
            self.wake()
            with contextlib.suppress(TooOldError):  # only the present state matters, so missed commits do not
                async for _ in self._store.follow(self._store.snapshot.index):
                    parts = self._parts(self._store.snapshot)
                    if not all(map(is_, parts, seen)):
                        seen = parts
                        self.wake()
                return

    def wake(self) -> None:
        """End the current wait, or the next one."""
        self._changed.set()

    async def wait(self, timeout_s: float | None = None) -> None:
        """Return after a change, or after the timeout."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._changed.wait()
        self._changed.clear()

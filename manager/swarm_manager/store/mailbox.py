"""Hands work from the Raft thread to the event loop, with one wake-up for all that belongs together.

A wake-up is a system call, at which the loop takes the interpreter from the Raft thread.  With one for each entry, the
two threads would take turns entry by entry, and all that follows the state would run for each of them.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from functools import partial
from typing import TypeVar

T = TypeVar("T")


class Mailbox:
    """Runs callbacks on the loop, in the order in which they were posted."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._callbacks: deque[Callable[[], None]] = deque()
        self._is_collecting = False
        self._is_woken = False

    def post(self, callback: Callable[[], None]) -> None:
        """Have the loop run the callback.  From any thread."""
        self._callbacks.append(callback)
        if not self._is_collecting:
            self._wake()

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        """Wake the loop only at the end of the block.  Only one thread may use this."""
        self._is_collecting = True
        try:
            yield
        finally:
            self._is_collecting = False
            self._wake()

    async def result_of(self, future: "Future[T]") -> T:
        """Wait for a future of another thread, and cancel it if the wait is cancelled."""
        done: asyncio.Future[None] = self._loop.create_future()
        future.add_done_callback(lambda _: self.post(partial(_complete, done)))
        try:
            await done
        except asyncio.CancelledError:
            future.cancel()
            raise
        return future.result()

    def _wake(self) -> None:
        if self._callbacks and not self._is_woken:
            self._is_woken = True
            with contextlib.suppress(RuntimeError):  # the loop is closed, so nothing waits
                self._loop.call_soon_threadsafe(self._deliver)

    def _deliver(self) -> None:
        try:
            for _ in range(len(self._callbacks)):
                self._callbacks.popleft()()
        finally:
            self._is_woken = False
            self._wake()  # for what was posted meanwhile, or follows a callback that raised


def _complete(done: "asyncio.Future[None]") -> None:
    if not done.cancelled():
        done.set_result(None)

"""Work on the event loop that its starter does not wait for."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class BackgroundTasks:
    """Keeps such tasks alive until they are done: the event loop itself has only weak references to them."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Start a task that continues after the caller has left."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def cancel(self) -> None:
        """Cancel all tasks, and wait until they have ended."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def connection_handler(
    serve: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Coroutine[Any, Any, None]],
) -> Callable[[asyncio.StreamReader, asyncio.StreamWriter], None]:
    """The callback for `asyncio.start_server` that serves each connection in a task.

    asyncio can start these tasks itself, but Python 3.11.7 then logs a traceback for each that is cancelled.
    """
    connections = BackgroundTasks()
    return lambda reader, writer: connections.start(serve(reader, writer))


class SharedTasks(Generic[T]):
    """One task at a time for each key, which all who need it share. It continues when they are cancelled."""

    def __init__(self) -> None:
        self._tasks: dict[Hashable, asyncio.Future[T]] = {}

    async def result(self, key: Hashable, work: Callable[[], Awaitable[T]]) -> T:
        """The result of the key's task; the work starts unless there is one."""
        if key not in self._tasks:
            self._tasks[key] = asyncio.ensure_future(work())
            self._tasks[key].add_done_callback(lambda _: self._forget(key))
        return await asyncio.shield(self._tasks[key])

    async def wait(self, key: Hashable) -> None:
        """Wait until the key's task has ended in any way, if there is one."""
        if key in self._tasks:
            await asyncio.wait([self._tasks[key]])

    def _forget(self, key: Hashable) -> None:
        if not (task := self._tasks.pop(key)).cancelled():
            task.exception()  # else asyncio logs it when all callers have left

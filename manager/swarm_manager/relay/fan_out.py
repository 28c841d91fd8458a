"""One caller's work on many nodes at a time, with one stream of answers."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from typing import Generic, TypeVar, TypeVarTuple

from swarm_manager.dispatcher.tunnels import NodeCalls, why_lost
from swarm_manager.store.interface import Store

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


class FanOut(Generic[T]):
    """Parts of a call that run side by side.

    Their answers wait for the caller one at a time, so a slow caller holds the nodes back.  A part turns the failure of
    its node into an answer; whatever it raises ends the whole call.
    """

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store = store
        self._nodes = nodes
        self._answers: asyncio.Queue[T | Exception | None] = asyncio.Queue(1)
        self._tasks: set[asyncio.Task[None]] = set()
        self._working = 0

    def start(self, part: Callable[[*Arguments], Awaitable[None]], *arguments: *Arguments) -> None:
        """Start a part, just before `answers` or from another part."""
        self._working += 1
        task = asyncio.create_task(self._run(lambda: part(*arguments)))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes]:
        """Call a node (`NodeCalls`), but raise at once for one that is down."""
        if reason := why_lost(self._store.snapshot, node_id):
            raise reason
        return self._nodes.call(node_id, method, requests, over)

    async def send(self, answer: T) -> None:
        """Pass on an answer, as soon as the caller has taken the one before."""
        await self._answers.put(answer)

    async def end(self) -> None:
        """End the call after the answers that were sent."""
        await self._answers.put(None)

    async def answers(self) -> AsyncGenerator[T]:
        """The answers as they come, until all parts are done or one ends the call.  Closing it cancels the parts."""
        if not self._tasks:
            return
        try:
            while (answer := await self._answers.get()) is not None:
                if isinstance(answer, Exception):
                    raise answer
                yield answer
        finally:
            for task in self._tasks:
                task.cancel()

    async def _run(self, part: Callable[[], Awaitable[None]]) -> None:
        try:
            await part()
        except Exception as error:  # noqa: BLE001 - raised to the caller
            await self._answers.put(error)
        self._working -= 1
        if not self._working:
            await self.end()

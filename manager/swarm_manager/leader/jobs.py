"""What the leader's loops for long work share: a job for each key, a commit that is repeated, and calls to nodes."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Collection, Coroutine, Hashable, Mapping
from contextlib import aclosing
from typing import Any, Generic, TypeVar

from google.protobuf.message import DecodeError, Message
from swarm_api.backup_state_pb2 import BackupSeries

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, serialized
from swarm_manager.errors import UnavailableError
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Committed, Store

K = TypeVar("K", bound=Hashable)
M = TypeVar("M", bound=Message)
Job = Callable[[], Coroutine[Any, Any, None]]

_SILENCE_S = 60.0  # a node that reports progress answers every second
_RETRY_S = 0.05


class SilentNodeError(UnavailableError):
    """A node took a call, and then gave no valid answer in time."""


class Jobs(Generic[K]):
    """Runs at most one job for each key, and calls `on_end` whenever one has ended."""

    def __init__(self, group: asyncio.TaskGroup, on_end: Callable[[], None]) -> None:
        self._group = group
        self._on_end = on_end
        self._tasks: dict[K, asyncio.Task[None]] = {}

    @property
    def running(self) -> set[K]:
        """The keys of the jobs that have not ended, also of cancelled ones that still clean up."""
        return {key for key, task in self._tasks.items() if not task.done()}

    def keep(self, wanted: Mapping[K, Job]) -> None:
        """Start those of these jobs that do not run, and cancel all others."""
        self._tasks = {key: task for key, task in self._tasks.items() if not task.done()}
        for key, task in self._tasks.items():
            if key not in wanted and not task.cancelling():
                task.cancel()
        for key, job in wanted.items():
            if key not in self._tasks:
                self._tasks[key] = self._group.create_task(job())
                self._tasks[key].add_done_callback(lambda _: self._on_end())


async def commit(store: Store, term: int, decide: Callable[[View, ChangeSetBuilder], None]) -> None:
    """Commit what `decide` changes, if anything. After a conflict it decides again, on the newer state."""
    while True:
        changes = ChangeSetBuilder(now=store.clock.read().now)
        decide(store.snapshot, changes)
        if changes.is_empty or isinstance(await store.propose(changes.change_set, term), Committed):
            return
        await asyncio.sleep(_RETRY_S)


async def change_series(store: Store, term: int, ids: Collection[str], change: Callable[[BackupSeries], None]) -> None:
    """Change those of these series of backups that still exist, in one commit."""

    def decide(view: View, changes: ChangeSetBuilder) -> None:
        for stored in filter(None, map(view.backup_series.get, ids)):
            series = copy_of(stored)
            change(series)
            if series != stored:
                changes.update(series)

    await commit(store, term, decide)


class NodeLine:
    """Typed calls to one node, whose errors name it."""

    def __init__(self, view: View, nodes: NodeCalls, node_id: str, silence_s: float = _SILENCE_S) -> None:
        self.name = view.name_of_node(node_id)
        self._nodes = nodes
        self._node_id = node_id
        self._silence_s = silence_s

    async def ask(self, method: str, request: Message, answer: type[M]) -> M:
        """Return the first of the `answers`."""
        async with aclosing(self.answers(method, request, answer)) as answers:
            return await anext(answers)

    async def answers(self, method: str, request: Message, answer: type[M]) -> AsyncGenerator[M]:
        """Yield answers until the caller has the last. Raise the node's StatusError, or an UnavailableError."""
        try:
            async with aclosing(self._nodes.call(self._node_id, method, serialized(request))) as answers:
                while True:
                    async with asyncio.timeout(self._silence_s):
                        raw = await anext(answers)
                    yield answer.FromString(raw)
        except StatusError as error:
            said = str(error).replace("--node NODE ", f"--node {self.name} ")  # a worker does not know its node's name
            raise StatusError(error.code, f"Node {self.name}: {said}", reason=error.reason) from error
        except (TimeoutError, DecodeError, StopAsyncIteration) as error:
            raise SilentNodeError(f"Node {self.name} gives no valid answer.") from error

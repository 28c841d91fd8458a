"""What the leader's loops for long work share: a job for each key, and a commit that is repeated."""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Hashable, Mapping
from typing import Any, Generic, TypeVar

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.runtime._restarts import Backoff, attempt, current_part, keep_running

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import JournalFullError, UnavailableError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Committed, Store

K = TypeVar("K", bound=Hashable)
Job = Callable[[], Coroutine[Any, Any, None]]

_RETRY_S = 0.05


class Jobs(Generic[K]):
    """Runs at most one job for each key, and calls `on_end` whenever one has ended.

    A job that raises disturbs no other. It ends after a pause, and its loop decides again whether it is wanted.
    """

    def __init__(self, group: asyncio.TaskGroup, on_end: Callable[[], None]) -> None:
        self._group = group
        self._on_end = on_end
        self._tasks: dict[K, asyncio.Task[bool]] = {}
        self._backoffs: dict[K, Backoff] = {}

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
        self._backoffs = {key: self._backoffs.get(key) or Backoff() for key in wanted}
        for key, job in wanted.items():
            if key not in self._tasks:
                run = attempt(current_part(), job, self._backoffs[key], is_temporary)
                self._tasks[key] = self._group.create_task(run)
                self._tasks[key].add_done_callback(lambda _: self._on_end())


def start_job(group: asyncio.TaskGroup, job: Job) -> asyncio.Task[None]:
    """Start a job that begins again whenever it raises, and so disturbs no other in the group."""
    return group.create_task(keep_running(current_part(), job, is_temporary))


def is_temporary(error: BaseException) -> bool:
    """Whether leadership, the quorum or the disk was lost, which is not the fault of a loop or a job."""
    if isinstance(error, ExceptionGroup):
        return all(is_temporary(inner) for inner in error.exceptions)
    return isinstance(error, UnavailableError | JournalFullError)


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

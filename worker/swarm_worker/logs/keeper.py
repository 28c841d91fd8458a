"""Keeps the log of each container that ends or is removed, and holds the kept logs within their bounds."""

import asyncio
import dataclasses
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from weakref import WeakValueDictionary

import structlog
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.naming import KEPT_LOGS_KEY
from swarm_api.runtime.background_tasks import SharedTasks
from swarm_api.types_pb2 import TaskState

from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.kept_logs import Bounds, KeptLog, surplus
from swarm_worker.core.record import TaskRecord
from swarm_worker.logs.access_files import AccessFiles
from swarm_worker.logs.copying import LogCopy
from swarm_worker.logs.store import KeptLogs
from swarm_worker.tasks.runtime import EngineError, NotFoundError, Runtime

MAX_DELAY_S = 30.0  # of a removal
_POLL_INTERVAL_S = 5.0  # for changed bounds
_PRUNE_INTERVAL_S = 60.0
_LEFTOVER_AGE_S = 600.0  # no write takes so long

log = structlog.get_logger(__name__)


def bounds_in(assignments: AssignmentSet) -> Bounds:
    """Return the bounds of kept logs that the node has been told."""
    return Bounds.of(assignments.items.get(KEPT_LOGS_KEY, Assignment()).kept_logs)


class LogKeeper:
    """Belongs to the loop that calls `run`. It has threads of its own, so no start or stop of a task waits for it."""

    def __init__(
        self, runtime: Runtime, store: KeptLogs, assignments: AssignmentSet, record: Callable[[str], TaskRecord | None]
    ) -> None:
        self._runtime = runtime
        self._store = store
        self._access_files = AccessFiles(store.folder)
        self._assignments = assignments
        self._record = record
        self._short_work = ThreadPoolExecutor(2, "log-end")
        self._long_work = ThreadPoolExecutor(1, "log-rest")  # more would starve the event loop
        self._copies: SharedTasks[None] = SharedTasks()
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by task: one copy at a time
        self._timeouts: set[asyncio.Timeout] = set()
        self._has_grown = asyncio.Event()
        self._unnoted: dict[str, KeptLog] = {}  # losses for whose record the disk had no room, by task id
        self._is_closed = False

    async def keep(self, container_id: str, task_id: str = "") -> None:
        """Keep as much of a task's log as time and disk allow. Never fails: the container has to go in any case.

        Without a task, it keeps that of the container's present one, and those of earlier ones that are missing.
        """
        if self._is_closed or self._bounds().is_off:
            return
        task_ids = [task_id] if task_id else ["", *self._unkept_tasks(container_id)]
        copies = (self._copies.result((container_id, one), partial(self._keep, container_id, one)) for one in task_ids)
        await asyncio.gather(*copies)

    def _unkept_tasks(self, container_id: str) -> list[str]:
        try:
            kept = {run.task_id: self._store.find(run.task_id) for run in self._runtime.ended_runs(container_id)}
        except OSError as error:
            log.warning("the logs of earlier tasks were not kept", container_id=container_id, error=str(error))
            return []
        return [task_id for task_id, found in kept.items() if found is None or found.lacks_end]

    def hurry(self, within_s: float) -> None:
        """End the copies that are under way within this time: something waits for their containers to go."""
        deadline = asyncio.get_running_loop().time() + within_s
        for timeout in self._timeouts:
            if not timeout.expired():
                timeout.reschedule(min(deadline, timeout.when() or deadline))

    def close(self) -> None:
        """Keep no further log."""
        self._is_closed = True
        self.hurry(0)

    async def run(self) -> None:
        """Delete what exceeds the bounds, until cancelled."""
        applied, due = None, 0.0
        try:
            while True:
                bounds = self._bounds()
                is_due = self._has_grown.is_set() or bounds != applied or time.monotonic() >= due
                self._has_grown.clear()
                if is_due and self._assignments.confirmed:  # else the cluster's bounds may be wider than these
                    await asyncio.to_thread(self._prune, bounds)
                    applied, due = bounds, time.monotonic() + _PRUNE_INTERVAL_S
                with suppress(TimeoutError):
                    async with asyncio.timeout(_POLL_INTERVAL_S):
                        await self._has_grown.wait()
        except asyncio.CancelledError:
            self.close()
            raise

    def _bounds(self) -> Bounds:
        return bounds_in(self._assignments)

    async def _keep(self, container_id: str, task_id: str) -> None:
        timeout = asyncio.timeout(MAX_DELAY_S)
        try:
            async with timeout:
                self._timeouts.add(timeout)
                await self._copy(container_id, task_id)
        except NotFoundError:
            pass  # another program has removed it
        except (EngineError, OSError) as error:
            log.warning("a log was not kept whole", container_id=container_id, error=str(error) or "it took too long")
        except Exception:
            log.exception("keeping a log failed unexpectedly", container_id=container_id)
        finally:
            self._timeouts.discard(timeout)
            self._has_grown.set()

    async def _copy(self, container_id: str, task_id: str) -> None:
        run_in = asyncio.get_running_loop().run_in_executor
        found = await run_in(self._short_work, self._runtime.describe_log, container_id, task_id)
        if found is not None:
            async with self._turns.setdefault(found.task_id, asyncio.Lock()):
                await self._copy_found(found)

    async def _copy_found(self, found: KeptLog) -> None:
        run_in = asyncio.get_running_loop().run_in_executor
        free_bytes = await run_in(self._short_work, self._store.free_bytes)
        found = self._with_outcome(found)
        copy = LogCopy(self._runtime, self._store, found, self._bounds().log_bytes(free_bytes))
        try:
            await run_in(self._short_work, copy.begin)
            while not copy.is_done:
                await run_in(self._long_work, copy.extend)
        finally:
            copy.abandoned.set()
            self._unnoted.pop(found.task_id, None)
            if not copy.has_end:
                await asyncio.to_thread(self._note_loss, found)  # its own threads may wait for the engine

    def _note_loss(self, lost: KeptLog) -> None:
        """Record a loss, so that readers get a warning. If that fails, the next pruning tries again."""
        self._unnoted[lost.task_id] = lost
        self._store.note_lost_end(lost)
        self._unnoted.pop(lost.task_id, None)

    def _with_outcome(self, found: KeptLog) -> KeptLog:
        record = self._record(found.task_id)
        state, error = (record.state, record.err) if record and record.ended else (TaskState.TASK_STATE_SHUTDOWN, "")
        return dataclasses.replace(found, state=state, error=error, kept_ns=time.time_ns())

    def _prune(self, bounds: Bounds) -> None:
        try:
            self._access_files.prune(bounds)
            logs = self._store.all()
            self._store.remove_leftovers(logs, written_before=time.time() - _LEFTOVER_AGE_S)
            room_bytes = self._store.free_bytes() + sum(kept.size_bytes for kept in logs)
            room_bytes += sum(file.size_bytes for file in self._access_files.all())
            for kept in surplus(logs, bounds.on_disk(room_bytes), time.time_ns()):
                self._store.remove(kept.task_id)
            for lost in list(self._unnoted.values()):
                self._note_loss(lost)
        except OSError as error:
            log.warning("old logs could not be deleted", error=str(error))

"""Brings tasks to rest for a backup, and lets them continue whatever happens.

What has to be undone is noted on the disk first, so the next worker undoes it if this one dies.
"""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import cached_property
from pathlib import Path
from weakref import WeakValueDictionary

import structlog
from google.protobuf.json_format import MessageToDict, ParseDict
from swarm_api.files.atomic_file import write_private
from swarm_api.ids import new_id
from swarm_api.node_backups_pb2 import StoreSnapshotRequest, TaskCommand
from swarm_api.runtime.uninterrupted import uninterrupted

from swarm_worker.engine.calls import containers
from swarm_worker.engine.check_times import next_check
from swarm_worker.rpc.task_commands import TaskCommands
from swarm_worker.tasks.freezer import LIMIT_S, PauseError, freezer_of, frozen
from swarm_worker.tasks.freezer_guard import thaw
from swarm_worker.tasks.runtime import EngineError, NotFoundError, RefusedError, UnavailableError

HOOK_TIMEOUT_S = 300
_ADOPTION_TIMEOUT_S = 60.0
_RETRY_INTERVAL_S = 0.5
_GAP_TIMEOUT_S = 60.0
_GAP_POLL_INTERVAL_S = 0.1
_GAP_MARGIN_S = 0.1

log = structlog.get_logger(__name__)


def writers_of(request: StoreSnapshotRequest) -> list[str]:
    """Return the tasks that may be paused for the request's moment."""
    return sorted({task_id for part in (request, *request.together) for task_id in part.writer_task_ids})


class BackupHooks(TaskCommands):
    """The commands and pauses around a backup."""

    async def resume_noted(self, note: Path) -> None:
        """Undo what the last worker did to tasks for a backup."""
        try:
            noted = json.loads(await asyncio.to_thread(note.read_bytes))
            after = [ParseDict(hook, TaskCommand()) for hook in noted["after"]]
            async with self._reserved(noted["task_ids"]):
                await self._unpause(noted["paused"])
                await self._thaw(noted.get("frozen", ()))
                await self._wait_for_adoption([hook.task_id for hook in after])
                await self._resume(note, [], after)
        except (EngineError, OSError, ValueError) as error:
            log.warning("the tasks of an interrupted backup could not be resumed", error=str(error))

    @asynccontextmanager
    async def _at_rest(self, request: StoreSnapshotRequest) -> AsyncIterator[list[str]]:
        """Run the hooks around the block, and pause the tasks during it.  What a user has paused stays so.

        Yield a list that has the hooks' warnings after the block.
        """
        warnings: list[str] = []
        commands = (*request.before, request.dump, *request.after)
        task_ids = [*request.pause_task_ids, *(command.task_id for command in commands if command.task_id)]
        async with self._reserved([*task_ids, *writers_of(request)]):
            running = [self._running(task_id).id for task_id in request.pause_task_ids]
            paused = [found for found in running if not (await containers.inspect(self._engine, found)).is_paused]
            note = self._paths.backup_notes_dir / f"{new_id()}.json"
            if paused or request.after:
                noted = {"task_ids": task_ids, "paused": paused, "after": list(map(MessageToDict, request.after))}
                note.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                write_private(note, json.dumps(noted).encode())
            try:
                for hook in request.before:
                    warnings += await self._run("The hook before the backup", hook, HOOK_TIMEOUT_S)
                for container_id in paused:
                    await uninterrupted(containers.set_paused(self._engine, container_id, paused=True))
                yield warnings
            except BaseException:
                with suppress(EngineError):  # the first failure is the cause
                    await uninterrupted(self._resume(note, paused, request.after))
                raise
            warnings += await uninterrupted(self._resume(note, paused, request.after))

    @asynccontextmanager
    async def _briefly_paused(self, task_ids: Sequence[str]) -> AsyncIterator[float]:
        """Freeze tasks that `_at_rest` has reserved, between their health checks. Raises PauseError.

        Yield when the pause ends by itself, on the monotonic clock.
        """
        if not task_ids:
            raise PauseError("no task may be paused")
        freezers: dict[str, Path] = {}
        for task_id in task_ids:
            with suppress(NotFoundError, RefusedError):  # it has ended, and so writes nothing
                container = self._running(task_id)
                details = await containers.inspect(self._engine, container.id)
                if details.is_running and not details.is_paused:
                    freezers[container.id] = freezer_of(container.id, details.pid)
        note = self._paths.backup_notes_dir / f"{new_id()}.json"
        noted = {"task_ids": list(task_ids), "paused": [], "after": [], "frozen": list(freezers)}
        note.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(note, json.dumps(noted).encode())
        try:
            latest_end_s = await self._gap_between_checks(list(freezers))
            async with frozen(list(freezers.values()), latest_end_s) as end_s:
                yield end_s
        finally:
            note.unlink()

    async def _gap_between_checks(self, container_ids: Sequence[str]) -> float:
        """Wait until no health check runs or is about to, and return until when that holds. Raises PauseError."""
        give_up_s = time.monotonic() + _GAP_TIMEOUT_S
        while time.monotonic() < give_up_s:
            found = [await next_check(self._engine, container_id) for container_id in container_ids]
            if not (checks := [check for check in found if check]):
                return time.monotonic() + _GAP_TIMEOUT_S
            end_s = min(check.due_s for check in checks) - _GAP_MARGIN_S
            # However the checks of several containers lie, there is a gap of this length among them.
            longest_s = 1 / sum(1 / check.interval_s for check in checks)
            if end_s - time.monotonic() >= min(LIMIT_S, longest_s / 2):
                return end_s
            await asyncio.sleep(_GAP_POLL_INTERVAL_S)
        raise PauseError("the health checks of their writers left no time for a pause")

    async def _thaw(self, container_ids: Iterable[str]) -> None:
        """End a brief pause whose guard has died together with the worker."""
        for container_id in container_ids:
            while True:
                with suppress(UnavailableError):
                    with suppress(NotFoundError, PauseError):  # it has ended
                        details = await containers.inspect(self._engine, container_id)
                        if not details.is_paused:
                            thaw(freezer_of(container_id, details.pid))
                    break
                await asyncio.sleep(_RETRY_INTERVAL_S)

    async def _resume(self, note: Path, paused: Iterable[str], after: Iterable[TaskCommand]) -> list[str]:
        await self._unpause(paused)
        errors, warnings = [], []
        for hook in after:
            try:
                warnings += await self._run("The hook after the backup", hook, HOOK_TIMEOUT_S)
            except EngineError as error:
                log.warning("a hook after a backup failed", task=hook.task_id)
                errors.append(error)
        await asyncio.to_thread(note.unlink, missing_ok=True)
        if errors:
            raise errors[0]
        return warnings

    async def _unpause(self, container_ids: Iterable[str]) -> None:
        for container_id in container_ids:
            while True:
                with suppress(UnavailableError):
                    with suppress(NotFoundError, RefusedError):  # it has ended
                        await containers.set_paused(self._engine, container_id, paused=False)
                    break
                await asyncio.sleep(_RETRY_INTERVAL_S)

    async def _wait_for_adoption(self, task_ids: Sequence[str]) -> None:
        """Wait until a worker that has just started knows the containers of these tasks."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_ADOPTION_TIMEOUT_S):
                while not all(record and record.container for record in map(self._tasks.record, task_ids)):  # noqa: ASYNC110 - the core has no event for it
                    await asyncio.sleep(_RETRY_INTERVAL_S)

    @asynccontextmanager
    async def _reserved(self, task_ids: Iterable[str]) -> AsyncIterator[None]:
        """Let the backups of a task's volumes take turns: the end of one would resume the task under the other."""
        async with AsyncExitStack() as locks:
            for task_id in sorted(set(task_ids)):
                await locks.enter_async_context(self._task_locks.setdefault(task_id, asyncio.Lock()))
            yield

    @cached_property
    def _task_locks(self) -> WeakValueDictionary[str, asyncio.Lock]:
        return WeakValueDictionary()

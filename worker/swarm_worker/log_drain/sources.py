"""The logs on this node: those in the engine, and those that are kept of removed containers."""

import asyncio
import time
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Protocol

from swarm_api import naming
from swarm_api.containers_pb2 import LogRead

from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.core.runs import EndedRun
from swarm_worker.engine.calls import containers, logs
from swarm_worker.engine.calls.run_logs import frames_within
from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.parse import slot_of
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.logs.store import KeptLogs
from swarm_worker.tasks.runtime import NotFoundError

_SETTLED_S = 2.0  # changes of a folder within one tick of its file system have the same time


class Source(Protocol):
    """The log of one task, as it was listed."""

    labels: dict[str, str]
    is_running: bool
    is_final: bool  # it gets no more lines
    lost_end_ns: int  # when it ended, if its last lines were not kept; else 0

    def frames(self, read: LogRead) -> AsyncGenerator[bytes, None]:
        """Yield Docker's frames. Raises EngineError and OSError."""

    async def is_cut_after(self, since_ns: int) -> bool:
        """Return whether lines of this time or later may be missing at its beginning."""


class Sources:
    """Lists the logs of one node."""

    def __init__(self, engine: EngineHttp, kept_folder: Path, run_files: RunFiles, node_id: str) -> None:
        self._engine = engine
        self._kept_folder = kept_folder
        self._store = KeptLogs(kept_folder)
        self._run_files = run_files
        self._node_id = node_id
        self._live: dict[str, Source] = {}
        self._kept: dict[str, KeptSource] = {}
        self._kept_at: float | None = None  # the folder's time when it was listed

    async def list(self) -> dict[str, Source]:
        """Return them by `_key`. A log is kept before its removal, so this order misses none."""
        started = await logs.started_containers(self._engine, f"{naming.NODE_ID_LABEL}={self._node_id}")
        await asyncio.to_thread(self._list_kept)
        handed_on = self._run_files.container_ids()
        live: dict[str, Source] = {}
        for container in started:
            runs = self._run_files.of(container.id) if container.id in handed_on else []
            live |= await self._sources_in(container, runs)
        self._live = live
        return {**self._kept, **live}

    async def _sources_in(self, container: logs.Started, runs: Sequence[EndedRun]) -> dict[str, Source]:
        """Return the logs of the tasks that have had the container."""
        sources: dict[str, Source] = {}
        if await self._has_begun(container, runs):
            sources[_key_of(container)] = self._source_of(container)
        for run in runs:
            earlier = container._replace(task_id=run.task_id, is_running=False)
            kept = self._kept.get(_key_of(earlier))
            # Later tasks push its lines out of the container's log.
            sources[_key_of(earlier)] = kept if kept and kept.is_whole else self._source_of(earlier)
        return sources

    async def _has_begun(self, container: logs.Started, runs: Sequence[EndedRun]) -> bool:
        """Say whether the container was started for its task. Else an empty log would count as sent to its end."""
        if container.is_running or not runs or _key_of(container) in self._live:
            return True
        with suppress(NotFoundError):
            return await logs.has_exited(self._engine, container, runs)
        return False

    def _source_of(self, container: logs.Started) -> Source:
        known = self._live.get(_key_of(container))
        if isinstance(known, EngineSource) and known.is_running == container.is_running:
            return known
        return EngineSource(self._engine, self._run_files, container)

    def _list_kept(self) -> None:
        changed_at = self._kept_folder.stat().st_mtime if self._kept_folder.exists() else 0
        if changed_at != self._kept_at:
            is_settled = abs(time.time() - changed_at) > _SETTLED_S
            self._kept = {
                _key(log.container_id, log.task_id if log.is_later_run else ""): KeptSource(self._store, log)
                for log in self._store.all()
            }
            self._kept_at = changed_at if is_settled else None


class EngineSource:
    """The log of a task in a container that the engine has."""

    lost_end_ns = 0

    def __init__(self, engine: EngineHttp, run_files: RunFiles, container: logs.Started) -> None:
        self._engine = engine
        self._run_files = run_files
        self._id, self._task_id = container.id, container.task_id
        self._has_terminal: bool | None = None
        labels = container.labels
        self.labels = _labels(
            labels.get(naming.STACK_LABEL, ""),
            labels.get(naming.SERVICE_NAME_LABEL, ""),
            slot_of(labels.get(naming.TASK_NAME_LABEL, "")),
            is_job=naming.JOB_LABEL in labels,
        )
        self.is_running = container.is_running
        self.is_final = not container.is_running and naming.STANDALONE_LABEL not in labels

    async def frames(self, read: LogRead) -> AsyncGenerator[bytes, None]:
        """Yield Docker's frames."""
        period = self._run_files.period(self._id, self._task_id)
        async with aclosing(frames_within(period, read, self._frames_of_all_tasks)) as chunks:
            async for chunk in chunks:
                yield chunk

    async def _frames_of_all_tasks(self, read: LogRead) -> AsyncGenerator[bytes, None]:
        if self._has_terminal is None:
            self._has_terminal = (await containers.inspect(self._engine, self._id)).has_terminal
        async with aclosing(logs.frames(self._engine, self._id, read, has_terminal=self._has_terminal)) as chunks:
            async for chunk in chunks:
                yield chunk

    async def is_cut_after(self, since_ns: int) -> bool:
        """Return whether the engine has filled all its files with later lines."""
        if not await logs.uses_all_files(self._engine, self._id):
            return False
        earlier = LogRead()
        earlier.until.FromNanoseconds(max(since_ns, self._run_files.period(self._id, self._task_id).since_ns))
        async with aclosing(self._frames_of_all_tasks(earlier)) as chunks:
            return await anext(chunks, None) is None


class KeptSource:
    """The log that was kept of a task."""

    is_running = False
    is_final = True

    def __init__(self, store: KeptLogs, log: KeptLog) -> None:
        self._store = store
        self._log = log
        self.is_whole = log.is_whole
        self.lost_end_ns = log.last_ns if log.lacks_end else 0
        self.labels = _labels(log.stack, log.service, log.slot, is_job=log.is_job)

    async def frames(self, read: LogRead) -> AsyncGenerator[bytes, None]:
        """Yield Docker's frames."""
        chunks = self._store.frames(self._log, read)
        while chunk := await asyncio.to_thread(next, chunks, b""):
            yield chunk

    async def is_cut_after(self, since_ns: int) -> bool:
        """Return whether only later lines were kept."""
        return (self._log.is_cut or self._log.used_all_files) and self._log.first_ns > since_ns


def _key(container_id: str, later_task_id: str) -> str:
    """Name a log: that of a container's first task by the container alone."""
    return f"{container_id}/{later_task_id}" if later_task_id else container_id


def _key_of(container: logs.Started) -> str:
    is_first = container.task_id == container.labels.get(naming.TASK_ID_LABEL, "")
    return _key(container.id, "" if is_first else container.task_id)


def _labels(stack: str, service: str, slot: int, *, is_job: bool) -> dict[str, str]:
    """Name nothing that changes with each task or run: each set of labels costs the receiver a stream."""
    return {"stack": stack, "service": service, "slot": str(slot) if slot and not is_job else ""}

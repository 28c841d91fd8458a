"""The logs on this node: those in the engine, and those that are kept of removed containers."""

import asyncio
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing
from pathlib import Path
from typing import Protocol

from swarm_api import naming
from swarm_api.containers_pb2 import LogRead

from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.engine.calls import containers, logs
from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.parse import slot_of
from swarm_worker.logs.store import KeptLogs

_SETTLED_S = 2.0  # changes of a folder within one tick of its file system have the same time


class Source(Protocol):
    """The log of one container, as it was listed."""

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

    def __init__(self, engine: EngineHttp, kept_folder: Path, node_id: str) -> None:
        self._engine = engine
        self._kept_folder = kept_folder
        self._store = KeptLogs(kept_folder)
        self._node_id = node_id
        self._live: dict[str, Source] = {}
        self._kept: dict[str, Source] = {}
        self._kept_at: float | None = None  # the folder's time when it was listed

    async def list(self) -> dict[str, Source]:
        """Return them by the id of their container. A log is kept before its removal, so this order misses none."""
        started = await logs.started_containers(self._engine, f"{naming.NODE_ID_LABEL}={self._node_id}")
        await asyncio.to_thread(self._list_kept)
        self._live = {container.id: self._source_of(container) for container in started}
        return self._kept | self._live

    def _source_of(self, container: logs.Started) -> Source:
        known = self._live.get(container.id)
        return known if known and known.is_running == container.is_running else EngineSource(self._engine, container)

    def _list_kept(self) -> None:
        changed_at = self._kept_folder.stat().st_mtime if self._kept_folder.exists() else 0
        if changed_at != self._kept_at:
            is_settled = abs(time.time() - changed_at) > _SETTLED_S
            self._kept = {log.container_id: KeptSource(self._store, log) for log in self._store.all()}
            self._kept_at = changed_at if is_settled else None


class EngineSource:
    """The log of a container that the engine has."""

    lost_end_ns = 0

    def __init__(self, engine: EngineHttp, container: logs.Started) -> None:
        self._engine = engine
        self._id = container.id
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
        earlier.until.FromNanoseconds(since_ns)
        async with aclosing(self.frames(earlier)) as chunks:
            return await anext(chunks, None) is None


class KeptSource:
    """The log of a container that was removed."""

    is_running = False
    is_final = True

    def __init__(self, store: KeptLogs, log: KeptLog) -> None:
        self._store = store
        self._log = log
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


def _labels(stack: str, service: str, slot: int, *, is_job: bool) -> dict[str, str]:
    """Name nothing that changes with each task or run: each set of labels costs the receiver a stream."""
    return {"stack": stack, "service": service, "slot": str(slot) if slot and not is_job else ""}

"""Files on their way into and out of containers, as tar archives of the engine.

During a copy the engine keeps the container locked: it can be neither stopped nor inspected.  So a copy ends when its
caller takes or sends nothing for a while.
"""

import asyncio
import base64
import json
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import Any

import aiohttp
from swarm_api.containers_pb2 import (
    ArchiveChunk,
    GetArchiveRequest,
    PathStat,
    PutArchiveRequest,
    PutArchiveResponse,
    StatPathRequest,
)
from swarm_api.streams.payloads import CHUNK_BYTES, carrying

from swarm_worker.core.events import Phase
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.tasks.files import TaskFiles
from swarm_worker.tasks.runtime import NotFoundError, RefusedError

_WRITE_BYTES = 128 * 1024  # what the engine's socket does not take at once, asyncio copies three more times
_STAT = "X-Docker-Container-Path-Stat"
_STALL_S = 30.0
_STALLED = f"The copy stood still for {_STALL_S:.0f} s while it locked the container; use a file, not a slow pipe."
# Go's os.FileMode
_FOLDER = 1 << 31
_NO_REGULAR_FILE = _FOLDER | 1 << 27 | 1 << 26 | 1 << 25 | 1 << 24 | 1 << 21 | 1 << 19


class ArchiveRpcs(ContainerRpcs):
    """StatPath, GetArchive and PutArchive."""

    async def StatPath(self, request: StatPathRequest) -> PathStat:
        """What a path in a task's container is; also after the task has ended."""
        path = await self._archive_path(request.task_id)
        try:
            async with self._engine.request("HEAD", path, params={"path": request.path}) as response:
                return _stat(response.headers[_STAT])
        except NotFoundError as error:
            raise _missing(request.path) from error

    async def GetArchive(self, request: GetArchiveRequest) -> AsyncGenerator[ArchiveChunk | bytes, None]:
        """A path in a task's container as a tar archive."""
        path = await self._archive_path(request.task_id)
        loop = asyncio.get_running_loop()
        options: dict[str, Any] = {"params": {"path": request.path}, "read_bufsize": CHUNK_BYTES // 4}
        try:
            async with self._engine.request("GET", path, **options) as response:
                yield ArchiveChunk(stat=_stat(response.headers[_STAT]))
                async for parts in _in_chunks(response.content):
                    leaving = loop.call_later(_STALL_S, response.close)
                    yield carrying(ArchiveChunk.DATA_FIELD_NUMBER, *parts)
                    leaving.cancel()
                    if loop.time() >= leaving.when():
                        raise RefusedError(_STALLED)
        except NotFoundError as error:
            raise _missing(request.path) from error

    async def PutArchive(self, requests: AsyncIterator[PutArchiveRequest]) -> PutArchiveResponse:
        """Extract a tar archive in a folder of a task's container."""
        start = (await anext(requests)).start
        path = await self._archive_path(start.task_id)
        wanted = {"path": start.folder, "noOverwriteDirNonDir": "true"}
        try:
            async with (
                asyncio.timeout(None) as stall,
                self._engine.request("PUT", path, params=wanted, data=_data(requests, stall)),
            ):
                return PutArchiveResponse()
        except TimeoutError as error:
            raise RefusedError(_STALLED) from error
        except NotFoundError as error:
            raise _missing(start.folder) from error
        except RefusedError as error:
            if "no space left on device" in str(error):
                raise RefusedError("The disk of the task's node is full; a part of the files was copied.") from error
            raise

    async def _archive_path(self, task_id: str) -> str:
        """The path of the task's files in the engine's API; a container that has exited is made ready for a copy."""
        container = self._container(task_id)
        if container.phase is Phase.EXITED:
            mounts = (await self._engine.get(f"/containers/{container.id}/json"))["Mounts"]
            sources = [Path(mount.get("Source", "")) for mount in mounts]
            await asyncio.to_thread(TaskFiles(self._paths.run_dir).leave_empty, sources)
        return f"/containers/{container.id}/archive"


async def _data(requests: AsyncIterator[PutArchiveRequest], stall: asyncio.Timeout) -> AsyncIterator[memoryview]:
    """The archive; `stall` runs while the caller is waited for, and not while the engine is."""
    while True:
        stall.reschedule(asyncio.get_running_loop().time() + _STALL_S)
        request = await anext(requests, None)
        stall.reschedule(None)
        if request is None:
            return
        data = memoryview(request.data)
        for start in range(0, len(data), _WRITE_BYTES):
            yield data[start : start + _WRITE_BYTES]


async def _in_chunks(content: aiohttp.StreamReader) -> AsyncIterator[list[bytes]]:
    """The parts of large chunks: the engine sends 32 KiB at a time, and each message costs the same."""
    parts: list[bytes] = []
    size = 0
    while data := await content.readany():
        parts.append(data)
        size += len(data)
        if size >= CHUNK_BYTES:
            yield parts
            parts, size = [], 0
    yield parts


def _missing(path: str) -> NotFoundError:
    return NotFoundError(f"There is no {path} in the container.")


def _stat(header: str) -> PathStat:
    found = json.loads(base64.b64decode(header))
    mode = found["mode"]
    return PathStat(
        name=found["name"],
        is_folder=bool(mode & _FOLDER),
        is_file=not mode & _NO_REGULAR_FILE,
        link_target=found["linkTarget"],
    )

"""Files on their way into and out of containers, as tar archives of the engine.

During a copy the engine keeps the container locked: it can be neither stopped nor inspected.  So a copy ends when its
caller takes or sends nothing for a while.
"""

import asyncio
import tempfile
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import ExitStack
from functools import partial
from pathlib import PurePosixPath
from typing import IO

from swarm_api.containers_pb2 import (
    ArchiveChunk,
    ExportFilesRequest,
    FileChanges,
    GetArchiveRequest,
    ListFileChangesRequest,
    PathStat,
    PutArchiveRequest,
    PutArchiveResponse,
    PutArchiveStart,
    StatPathRequest,
)
from swarm_api.states import FILES_GIVEN
from swarm_api.streams.payloads import carrying

from swarm_worker.core.events import ActedOn, Phase
from swarm_worker.engine.calls import archives, containers
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.rpc.memory_mounts import MemoryMounts
from swarm_worker.tasks.files import TaskFiles
from swarm_worker.tasks.runtime import NotFoundError, RefusedError

_WRITE_BYTES = 128 * 1024  # what the engine's socket does not take at once, asyncio copies three more times
_CHANGES_AT_ONCE = 250  # a path has up to 4 KiB
_STALL_S = 30.0
_STALLED = f"The copy stood still for {_STALL_S:.0f} s while it locked the container; use a file, not a slow pipe."


class ArchiveRpcs(ContainerRpcs):
    """StatPath, GetArchive, PutArchive, ExportFiles and ListFileChanges."""

    async def StatPath(self, request: StatPathRequest) -> PathStat:
        """What a path in a task's container is; also after the task has ended."""
        container_id = await self._ready_for_copy(request.task_id)
        try:
            return await archives.stat(self._engine, container_id, request.path)
        except NotFoundError as error:
            mounts = await self._mounts(container_id)
            mounts.check(await mounts.resolve(request.path))
            raise _missing(request.path) from error

    async def GetArchive(self, request: GetArchiveRequest) -> AsyncGenerator[ArchiveChunk | bytes, None]:
        """A path in a task's container as a tar archive."""
        container_id = await self._ready_for_copy(request.task_id)
        mounts = await self._mounts(container_id)
        source = await mounts.resolve(request.path, follow_last=request.path.endswith(("/", "/.")))
        mounts.check(source)
        if self._container(request.task_id).phase is not Phase.EXITED:  # else no tmpfs has files to miss
            for inner in mounts.below(source):
                mounts.check(inner)
        loop = asyncio.get_running_loop()
        try:
            async with archives.read(self._engine, container_id, request.path) as archive:
                yield ArchiveChunk(stat=archive.stat)
                async for parts in archive.chunks:
                    leaving = loop.call_later(_STALL_S, archive.close)
                    yield carrying(ArchiveChunk.DATA_FIELD_NUMBER, *parts)
                    leaving.cancel()
                    if loop.time() >= leaving.when():
                        raise RefusedError(_STALLED)
        except NotFoundError as error:
            raise _missing(request.path) from error

    async def PutArchive(self, requests: AsyncIterator[PutArchiveRequest]) -> PutArchiveResponse:
        """Extract a tar archive in a folder of a task's container."""
        start = (await anext(requests)).start
        container_id = await self._ready_for_copy(start.task_id)
        is_new = self._container(start.task_id).phase is Phase.CREATED
        try:
            async with asyncio.timeout(None) as stall:
                mounts = await self._mounts(container_id)
                target = await mounts.resolve(start.folder)
                mounts.check(target)
                gives_files = is_new or not await mounts.is_mounted(start.folder)
                try:
                    await self._extract(container_id, start, _data(requests, stall), mounts, target)
                except NotFoundError:
                    gives_files = False
                    raise
                finally:
                    if gives_files:  # a copy that fails may have left a part
                        self._tasks.post(ActedOn(start.task_id, FILES_GIVEN, {}))
                return PutArchiveResponse()
        except TimeoutError as error:
            raise RefusedError(_STALLED) from error
        except NotFoundError as error:
            raise _missing(start.folder) from error
        except RefusedError as error:
            if "no space left on device" in str(error):
                raise RefusedError("The disk of the task's node is full; a part of the files was copied.") from error
            raise

    async def ExportFiles(self, request: ExportFilesRequest) -> AsyncGenerator[bytes, None]:
        """Yield the files of a task's container as a tar archive."""
        async with archives.export(self._engine, self._container(request.task_id).id) as chunks:
            async for parts in chunks:
                yield carrying(ArchiveChunk.DATA_FIELD_NUMBER, *parts)

    async def ListFileChanges(self, request: ListFileChangesRequest) -> AsyncGenerator[FileChanges, None]:
        """Yield the paths in which a task's container differs from its image."""
        changes = await containers.changes(self._engine, self._container(request.task_id).id)
        for start in range(0, len(changes), _CHANGES_AT_ONCE):
            yield FileChanges(changes=changes[start : start + _CHANGES_AT_ONCE])

    async def _extract(
        self,
        container_id: str,
        start: PutArchiveStart,
        archive: AsyncIterator[memoryview],
        mounts: MemoryMounts,
        target: PurePosixPath,
    ) -> None:
        """Extract an archive. One that could reach a tmpfs is stored and checked before anything is written."""
        with ExitStack() as stack:
            if mounts.below(target):
                stored = stack.enter_context(tempfile.TemporaryFile(dir=self._paths.state_dir, buffering=0))
                await _store(archive, stored)
                await asyncio.to_thread(mounts.check_archive, target, stored)
                archive = _content(stored)
            await archives.extract(self._engine, container_id, start, archive)

    async def _mounts(self, container_id: str) -> MemoryMounts:
        mounts = MemoryMounts(partial(archives.stat, self._engine, container_id))
        await mounts.load((await containers.inspect(self._engine, container_id)).is_tmpfs)
        return mounts

    async def _ready_for_copy(self, task_id: str) -> str:
        """Return the id of the task's container; one that has exited is made ready for a copy."""
        container = self._container(task_id)
        if container.phase is Phase.EXITED:
            sources = (await containers.inspect(self._engine, container.id)).mount_sources
            await asyncio.to_thread(TaskFiles(self._paths.run_dir).leave_empty, sources)
        return container.id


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


async def _store(archive: AsyncIterator[memoryview], file: IO[bytes]) -> None:
    async for part in archive:
        written = 0
        try:
            while written < len(part):
                written += await asyncio.to_thread(file.write, part[written:])
        except OSError as error:
            raise RefusedError(f"The task's node cannot store the files: {error.strerror}; none was copied.") from error
    file.seek(0)


async def _content(file: IO[bytes]) -> AsyncIterator[memoryview]:
    file.seek(0)
    while part := await asyncio.to_thread(file.read, _WRITE_BYTES):
        yield memoryview(part)


def _missing(path: str) -> NotFoundError:
    return NotFoundError(f"There is no {path} in the container.")

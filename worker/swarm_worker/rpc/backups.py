"""Backups of this node's volumes and data folders in a target (node_backups.proto)."""

import asyncio
import hashlib
import os
import tempfile
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import IO, cast
from weakref import WeakValueDictionary

from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import write_private
from swarm_api.files.machine_files import on_machine
from swarm_api.node_backups_pb2 import (
    ReadSnapshotRequest,
    RestoreSnapshotRequest,
    SnapshotProgress,
    StoredSnapshot,
    StoreSnapshotRequest,
    TaskCommand,
    VerifySnapshotRequest,
)
from swarm_api.restic.errors import ResticError
from swarm_api.restic.process import Process
from swarm_api.restic.repository import Restic, commit
from swarm_api.runtime.uninterrupted import uninterrupted
from swarm_api.spec.written_data import NO_IDENTITY
from swarm_api.streams.volume_file import tar_comment
from swarm_api.types_pb2 import FoundData
from swarm_api.volumes_pb2 import ReadBackupResponse

from swarm_worker.engine.calls import system
from swarm_worker.rpc.backup_hooks import BackupHooks, writers_of
from swarm_worker.rpc.moments import Source, send_moment
from swarm_worker.rpc.mount_sources import MountSourceRpcs
from swarm_worker.rpc.single_files import read_path
from swarm_worker.rpc.volumes import VolumeRpcs, explained
from swarm_worker.tasks.runtime import NotFoundError, RefusedError, UnavailableError
from swarm_worker.volumes.backed_up_records import record_for_backup
from swarm_worker.volumes.data_folders import data_folder, why_irreplaceable
from swarm_worker.volumes.own_entries import refuse_half_swapped
from swarm_worker.volumes.reader import ChangedError, opened
from swarm_worker.volumes.snapshots import filename, receive_dump, received_chunks, send_folder

_PROGRESS_INTERVAL_S = 1.0
_PROBE_PATIENCE_S = 60.0


@dataclass
class _Meter:
    """Shows a call how far its restic is."""

    restic: Process | None = None


class _Part:
    """One of the snapshots of a request."""

    def __init__(self, request: StoreSnapshotRequest) -> None:
        self.request = request
        self.snapshot = StoredSnapshot()
        self.running = AsyncExitStack()
        self._restic: Process | None = None

    async def begin(self) -> Process:
        """Return a restic that has been given nothing yet. What an earlier one has is dropped."""
        if self._restic is None or self._restic.passed_bytes:
            await self.running.aclose()
            name = filename(is_dump=self.request.HasField("dump"))
            storing = Restic(self.request.repository).storing(name, [self.request.id])
            self._restic = await self.running.enter_async_context(storing)
        return self._restic

    async def commit(self) -> None:
        """Make the snapshot."""
        self.snapshot.MergeFrom(await commit(cast("Process", self._restic)))
        await self.running.aclose()
        name = self.request.volume
        if name.startswith("/") and (why := await asyncio.to_thread(why_irreplaceable, name)):
            self.snapshot.warnings.append(f"The folder cannot be restored in place: {why}.")


_Work = Callable[[_Meter], Awaitable[StoredSnapshot]]


class BackupRpcs(BackupHooks, MountSourceRpcs, VolumeRpcs):
    """StoreSnapshot, RestoreSnapshot, VerifySnapshot and ReadSnapshot."""

    def StoreSnapshot(self, request: StoreSnapshotRequest) -> AsyncIterator[SnapshotProgress]:
        """Store the files or a dump."""
        return self._reported(request.id, partial(self._unlock_and_store, request))

    def RestoreSnapshot(self, request: RestoreSnapshotRequest) -> AsyncIterator[SnapshotProgress]:
        """Load a dump into a running task."""
        return self._reported(request.id, partial(self._restore_dump, request))

    def VerifySnapshot(self, request: VerifySnapshotRequest) -> AsyncIterator[SnapshotProgress]:
        """Read a snapshot as a restore does."""
        return self._reported(request.id, partial(_verify, request))

    async def ReadSnapshot(self, request: ReadSnapshotRequest) -> AsyncIterator[ReadBackupResponse]:
        """Give one path of a snapshot."""
        try:
            async with aclosing(read_path(request)) as chunks:
                async for chunk in chunks:
                    yield ReadBackupResponse(chunk=chunk)
        except ResticError as error:
            raise RefusedError(str(error)) from error

    async def _reported(self, run_id: str, work: _Work) -> AsyncIterator[SnapshotProgress]:
        meter = _Meter()
        run = asyncio.create_task(_take_over(self._runs.get(run_id) if run_id else None, work, meter))
        self._runs[run_id] = run
        try:
            while not (await asyncio.wait({run}, timeout=_PROGRESS_INTERVAL_S))[0]:
                yield SnapshotProgress(done_bytes=meter.restic.passed_bytes if meter.restic else 0)
            if run.cancelled():
                raise UnavailableError("Another call has taken over.")
            yield SnapshotProgress(done_bytes=run.result().size_bytes, is_complete=True, snapshot=run.result())
        except ResticError as error:
            raise RefusedError(str(error), reason=error.reason) from error
        finally:
            run.cancel()
            self._background.start(_ended(run))

    @cached_property
    def _runs(self) -> WeakValueDictionary[str, asyncio.Task[StoredSnapshot]]:
        return WeakValueDictionary()

    # Storing

    async def _unlock_and_store(self, request: StoreSnapshotRequest, meter: _Meter) -> StoredSnapshot:
        """Only this machine can tell that its own locks are stale. And no task waits for a target that is down."""
        for part in (request, *request.together):
            await Restic(part.repository, _PROBE_PATIENCE_S).unlock()
        return await self._store(request, meter)

    async def _store(self, request: StoreSnapshotRequest, meter: _Meter) -> StoredSnapshot:
        first, *others = parts = [_Part(part) for part in (request, *request.together)]
        of_moment = [part for part in parts if _is_of_moment(part.request, request)]
        async with AsyncExitStack() as stack:
            for part in parts:
                await stack.enter_async_context(part.running)
            await first.begin()
            with explained(request.volume, "backed up"):
                async with self._at_rest(request) as warnings:
                    for part in (part for part in parts if part not in of_moment):
                        await self._send_alone(part, meter)
                        if part is not first:
                            await part.commit()
                    if of_moment:
                        await self._send_moment(of_moment, writers_of(request), meter)
                    for part in (part for part in others if part in of_moment):
                        await part.commit()
            await first.commit()
        first.snapshot.warnings[:0] = dict.fromkeys(warnings)
        first.snapshot.together.extend(part.snapshot for part in others)
        return first.snapshot

    async def _send_alone(self, part: _Part, meter: _Meter) -> None:
        restic = meter.restic = await part.begin()
        with explained(part.request.volume, "backed up"):
            part.snapshot = await self._send(part.request, restic)

    async def _send(self, request: StoreSnapshotRequest, restic: Process) -> StoredSnapshot:
        if request.HasField("dump"):
            return await self._send_dump(request.dump, restic)
        async with self._folder_to_store(request) as (folder, snapshot):
            await _send_comment(request, folder, restic)
            try:
                changes = await restic.on_thread(partial(send_folder, folder, restic, live=request.live))
            except ChangedError as error:
                name = request.volume
                raise RefusedError(f"Volume {name} changed while it was read; stop what else writes to it.") from error
        snapshot.changed_files, snapshot.vanished_files = changes.changed, changes.vanished
        return snapshot

    async def _send_moment(self, parts: Sequence[_Part], writer_task_ids: Sequence[str], meter: _Meter) -> None:
        """Give each restic its files as they all were at one moment, or say in the snapshots why not."""

        async def begin(part: _Part, folder: Path) -> Process:
            restic = meter.restic = await part.begin()
            await _send_comment(part.request, folder, restic)
            return restic

        sources = []
        async with AsyncExitStack() as stack:
            for part in parts:
                stack.enter_context(explained(part.request.volume, "backed up"))
                folder, part.snapshot = await stack.enter_async_context(self._folder_to_store(part.request))
                sources.append(Source(folder, partial(begin, part, folder)))
            disk = await self._volumes_folder()
            pause = partial(self._briefly_paused, writer_task_ids)
            outcome = await send_moment(sources, disk, pause, may_pause=bool(writer_task_ids))
        for part in parts:
            part.snapshot.MergeFrom(outcome)

    async def _send_dump(self, command: TaskCommand, restic: Process) -> StoredSnapshot:
        """Give restic a dump, and return what is known of its snapshot so far."""
        warnings = await self._dump(command, partial(restic.on_thread, restic.write))
        if not restic.passed_bytes:
            raise RefusedError("The dump command printed nothing; let it write the dump to its standard output.")
        return StoredSnapshot(is_dump=True, warnings=warnings)

    @asynccontextmanager
    async def _folder_to_store(self, request: StoreSnapshotRequest) -> AsyncIterator[tuple[Path, StoredSnapshot]]:
        """Yield the folder, which has to stay in its place, and what is known of its snapshot so far."""
        folder, other = await self._known_folder(request)
        await asyncio.to_thread(refuse_half_swapped, folder)
        with opened(bytes(folder), os.O_PATH) as handle:
            yield folder, StoredSnapshot(other_folder=other)
            await self._refuse_replaced(request.volume, folder, handle)

    async def _known_folder(self, request: StoreSnapshotRequest) -> tuple[Path, FoundData | None]:
        """Return the folder, and what it is if a path has another one than the cluster knows.

        Other data than the cluster's are refused otherwise: their backups would push the good ones out.
        """
        name, is_path, is_same = request.volume, request.volume.startswith("/"), False
        other = None
        if request.data_id:
            found = await self._identify(name, request.cluster_id)
            is_same = found.id == request.data_id
            may_differ = NO_IDENTITY in (found.id, request.data_id) or (is_path and not found.is_empty)
            if not found.id or not (is_same or may_differ):
                raise NotFoundError(f"The data of {name} were deleted or replaced on their node; restore them.")
            if not is_same and NO_IDENTITY not in (found.id, request.data_id):
                other = found
        if is_path:
            return await asyncio.to_thread(data_folder, name, self._paths.state_dir, follows_links=is_same), other
        return (await self._volume(name)).folder, None

    async def _volumes_folder(self) -> Path:
        return on_machine(f"{await system.root_dir(self._engine)}/volumes")

    # Restoring

    async def _restore_dump(self, request: RestoreSnapshotRequest, meter: _Meter) -> StoredSnapshot:
        """A command takes a cut input for all.  So the dump is fetched first, and its load outlasts the call."""
        if not request.snapshot.is_dump:
            raise RefusedError("This backup has files, and no dump for a command to read.")
        disk = await self._volumes_folder()
        async with self._writing_now(request.volume):
            with explained(request.volume, "written"), tempfile.TemporaryFile(dir=disk) as dump:
                if not self._is_restored(request):
                    async with _loading(request) as restic:
                        meter.restic = restic
                        await restic.on_thread(receive_dump, restic, request.snapshot, dump, disk)
                    await uninterrupted(self._load_dump(request, dump))
        return request.snapshot

    async def _load_dump(self, request: RestoreSnapshotRequest, dump: IO[bytes]) -> None:
        await self._run("The command that restores the dump", request.load, stdin=dump)
        await asyncio.to_thread(self._mark_restored, request)

    def _is_restored(self, request: RestoreSnapshotRequest) -> bool:
        mark = self._restored_mark(request.volume)
        return bool(request.id) and is_there(mark) and mark.read_bytes() == _signature(request)

    def _mark_restored(self, request: RestoreSnapshotRequest) -> None:
        self._paths.restored_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(self._restored_mark(request.volume), _signature(request))

    def _restored_mark(self, name: str) -> Path:
        return self._paths.restored_dir / hashlib.sha256(name.encode()).hexdigest()


def _is_of_moment(part: StoreSnapshotRequest, first: StoreSnapshotRequest) -> bool:
    return part.live and (part.of_one_moment or first.of_one_moment) and not part.HasField("dump")


async def _send_comment(request: StoreSnapshotRequest, folder: Path, restic: Process) -> None:
    if not request.volume.startswith("/"):
        await restic.on_thread(lambda: restic.write(tar_comment(record_for_backup(folder))))


def _signature(request: RestoreSnapshotRequest) -> bytes:
    return f"{request.id} {request.snapshot.id} {request.HasField('load')}".encode()


async def _take_over(earlier: asyncio.Task[StoredSnapshot] | None, work: _Work, meter: _Meter) -> StoredSnapshot:
    if earlier is not None:
        earlier.cancel()
        await uninterrupted(_ended(earlier))
    return await work(meter)


async def _ended(run: asyncio.Task[StoredSnapshot]) -> None:
    await asyncio.gather(run, return_exceptions=True)


def _loading(request: RestoreSnapshotRequest | VerifySnapshotRequest) -> AbstractAsyncContextManager[Process]:
    return Restic(request.repository).loading(request.snapshot.id, filename(is_dump=request.snapshot.is_dump))


async def _verify(request: VerifySnapshotRequest, meter: _Meter) -> StoredSnapshot:
    async with _loading(request) as restic:
        meter.restic = restic
        await restic.on_thread(deque, received_chunks(restic, request.snapshot), 0)
    return request.snapshot

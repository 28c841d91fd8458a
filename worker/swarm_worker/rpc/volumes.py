"""The data of volumes on this node."""

import asyncio
import errno
import os
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import aclosing, asynccontextmanager, closing, contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import NamedTuple, TypeVar
from urllib.parse import quote
from weakref import WeakValueDictionary

import grpc
from swarm_api.containers_pb2 import DeleteVolumeDataRequest, DeleteVolumeDataResponse
from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import write_private
from swarm_api.files.machine_files import on_machine
from swarm_api.ids import new_id, short_id
from swarm_api.naming import TASK_ID_LABEL, VOLUME_COPY_LABEL
from swarm_api.node_volumes_pb2 import (
    EraseVolumeRequest,
    EraseVolumeResponse,
    FetchProgress,
    FetchVolumeRequest,
    OfferVolumeRequest,
    VolumeCopy,
)
from swarm_api.runtime.uninterrupted import uninterrupted
from swarm_api.states import is_at_rest
from swarm_api.transfers_pb2 import TransferSource
from swarm_api.volumes_pb2 import BackupVolumeRequest, RestoreVolumeRequest, RestoreVolumeResponse, VolumeChunk

from swarm_worker.core.events import Step
from swarm_worker.core.record import TaskRecord
from swarm_worker.engine.calls import system, volumes
from swarm_worker.errors import CallError
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.tasks.runtime import NotFoundError, RefusedError, UnavailableError
from swarm_worker.transfers.disk import require_room
from swarm_worker.volumes.copying import DamagedError, Receiver, copied_bytes, frames
from swarm_worker.volumes.reader import ChangedError, fingerprint, opened, read_folder
from swarm_worker.volumes.removed_files import has_removed_files, removed_files_of
from swarm_worker.volumes.staging import Staging, clear_noted, sync_file_system
from swarm_worker.volumes.uploaded_files import keep_upload
from swarm_worker.volumes.writer import refuse_privileged_attributes

T = TypeVar("T")

_PROGRESS_INTERVAL_S = 1.0
_EXIT_TIMEOUT_S = 20.0
_POLL_INTERVAL_S = 0.05
_REMOVAL_POLL_INTERVAL_S = 0.25


class _Volume(NamedTuple):
    """A volume that is a plain folder of the engine."""

    folder: Path
    copy_id: str


class VolumeRpcs(ContainerRpcs):
    """DeleteVolumeData, BackupVolume, RestoreVolume, and the RPCs of node_volumes.proto."""

    async def DeleteVolumeData(self, request: DeleteVolumeDataRequest) -> DeleteVolumeDataResponse:
        """Delete the engine's volume; one that is gone already is fine."""
        try:
            async with self._writing_now(request.volume):
                with suppress(NotFoundError):
                    if not (request.keep_folder and (await volumes.inspect(self._engine, request.volume)).is_folder):
                        await self._delete_volume(request.volume)
        except RefusedError as error:
            if "in use" not in str(error):
                raise
            raise RefusedError(
                f"Containers of ended tasks still have the volume {request.volume}; they go with their service."
            ) from error
        return DeleteVolumeDataResponse()

    async def EraseVolume(self, request: EraseVolumeRequest) -> EraseVolumeResponse:
        """Delete the volume with the containers of ended tasks, unless another program's container has it."""
        name = request.volume
        async with self._writing_now(name):
            await self._wait_for_removals()
            with suppress(NotFoundError):
                if request.keep_folder and (await volumes.inspect(self._engine, name)).is_folder:
                    return EraseVolumeResponse()
                if await self._lacks_labels(name, request.only_with_labels):
                    return EraseVolumeResponse()
                holders = await self._lasting_holders(name)
                if others := [holder.id for holder in holders if TASK_ID_LABEL not in holder.labels]:
                    return EraseVolumeResponse(held_by=others[0])
                if not self._live_containers().isdisjoint(holder.id for holder in holders):
                    raise RefusedError(f"A task still has the volume {name}.")
                for holder in holders:
                    with suppress(RefusedError):  # it runs, or its removal has just begun; the volume's deletion tells
                        await self._remove_ended(holder.id)
                await self._lasting_holders(name)
                await volumes.remove(self._engine, name)
        return EraseVolumeResponse()

    async def _lacks_labels(self, name: str, wanted: Mapping[str, str]) -> bool:
        if not wanted:
            return False
        found = await volumes.inspect(self._engine, name)
        return any(found.labels.get(key) != value for key, value in wanted.items())

    async def _lasting_holders(self, name: str) -> list[volumes.Holder]:
        """List the volume's containers once the engine removes none of them; with many files that takes minutes."""
        while True:
            holders = await volumes.holders(self._engine, name)
            if not any(holder.is_being_removed for holder in holders):
                return holders
            await asyncio.sleep(_REMOVAL_POLL_INTERVAL_S)

    # Backups

    async def BackupVolume(self, request: BackupVolumeRequest) -> AsyncIterator[VolumeChunk]:
        """The files of a volume."""
        name, folder = request.volume, (await self._volume(request.volume)).folder
        if request.removed:
            if not await _on_thread(has_removed_files, folder):
                raise RefusedError(f"No deploy has removed or overwritten a file of {name} on this node.")
            folder = removed_files_of(folder)
        with (
            explained(name, "read"),
            opened(bytes(folder), os.O_PATH) as handle,
            closing(read_folder(folder, live=request.live)) as chunks,
        ):
            while not (chunk := await _on_thread(next, chunks)).is_last:
                yield chunk
            await self._refuse_replaced(name, folder, handle)
            yield chunk

    async def _refuse_replaced(self, name: str, folder: Path, handle: int) -> None:
        async with self._writing(name):  # a live backup would take their deletion for just another change
            if not await _on_thread(lambda: is_there(folder) and os.path.samestat(os.fstat(handle), folder.stat())):
                raise RefusedError(f"Volume {name} was moved, restored or removed while it was read; try again.")

    async def RestoreVolume(self, requests: AsyncIterator[RestoreVolumeRequest]) -> RestoreVolumeResponse:
        """Replace the files of a volume, or leave it as it is."""
        first = await anext(requests)
        name = first.volume
        if first.upload_id:
            await self._take_upload(first, requests)
            return RestoreVolumeResponse()
        async with self._writing_now(name), self._folder_to_restore(name) as folder:
            await self._replace_files(folder, first, requests)
        return RestoreVolumeResponse()

    async def _take_upload(self, first: RestoreVolumeRequest, requests: AsyncIterator[RestoreVolumeRequest]) -> None:
        """Keep the files next to the volume, which its tasks go on using."""
        note = self._paths.restores_dir / f"restoring.{new_id()}"
        async with self._writing_now(first.volume):
            staging = Staging((await self._volume(first.volume)).folder, note.name)
            with explained(first.volume, "written"):
                try:
                    await _on_thread(staging.note_as, note)
                    await _stage(staging, requests, is_privileged=first.privileged)
                    await _on_thread(keep_upload, staging, first.upload_id)
                finally:
                    await _on_thread(clear_noted, note)

    async def _replace_files(
        self, folder: Path, first: RestoreVolumeRequest, requests: AsyncIterator[RestoreVolumeRequest]
    ) -> None:
        name = first.volume
        note = self._paths.restores_dir / f"restoring.{new_id()}"  # not a name that is being cleared
        staging = Staging(folder, note.name)
        with explained(name, "written"):
            if not first.replace and await _on_thread(lambda: any(folder.iterdir())):
                raise RefusedError(f"Volume {name} is not empty; replace its files with --force.")
            try:
                await _on_thread(staging.note_as, note)
                await _stage(staging, requests, is_privileged=first.privileged)
                await self._refuse_running(name)
                (staging.exchange if first.replace else staging.publish)()  # on the loop: no task starts between
                await _on_thread(staging.sync_name)
            finally:
                await _on_thread(clear_noted, note)

    @asynccontextmanager
    async def _folder_to_restore(self, name: str) -> AsyncIterator[Path]:
        """Yield the volume's folder.  If the restore fails, leave no new, empty volume that could pass for data."""
        try:
            found, is_new = await self._volume(name), False
        except NotFoundError:
            found, is_new = await self._created_volume(name, {}), True
        try:
            yield found.folder
        except BaseException:
            with suppress(NotFoundError, RefusedError, UnavailableError, OSError):
                if is_new and not any(found.folder.iterdir()):
                    await volumes.remove(self._engine, name)
            raise

    # Moves

    async def MeasureVolume(self, request: VolumeCopy) -> VolumeCopy:
        """Which copy this node has, and its size."""
        folder, copy_id = await self._volume(request.volume)
        with explained(request.volume, "read"):
            return VolumeCopy(volume=request.volume, id=copy_id, size_bytes=await _on_thread(copied_bytes, folder))

    async def AdmitVolume(self, request: VolumeCopy) -> VolumeCopy:
        """Refuse a copy that this node could not take."""
        with suppress(NotFoundError):
            _refuse_other(await self._volume(request.volume), request)
        with explained(request.volume, "written"):
            require_room(on_machine(f"{await system.root_dir(self._engine)}/volumes"), request.size_bytes)
        return request

    async def FingerprintVolume(self, request: VolumeCopy) -> VolumeCopy:
        """The fingerprint of a volume at rest; a loss of power does not change it afterwards."""
        async with self._writing(request.volume):
            folder = (await self._volume(request.volume)).folder
            await self._refuse_running(request.volume)
            with explained(request.volume, "read"):
                await _on_thread(sync_file_system, folder)
                return VolumeCopy(volume=request.volume, fingerprint=await _on_thread(fingerprint, folder))

    async def OfferVolume(self, request: OfferVolumeRequest) -> AsyncIterator[TransferSource]:
        """Let one node read this volume, and no other, until the call ends."""
        folder = (await self._volume(request.volume)).folder
        async with self._transfers.offer(request.reader_id, lambda _, offset: frames(folder, offset)) as source:
            yield source
            await asyncio.Future()

    async def FetchVolume(self, request: FetchVolumeRequest) -> AsyncIterator[FetchProgress]:
        """Fetch the rest of a copy.  This ends an earlier call for it, whose manager may be gone without a word."""
        progress = FetchProgress()
        self._stop_fetching(request.copy)
        work = self._fetches[request.copy.volume, request.copy.id] = asyncio.create_task(self._fetch(request, progress))
        try:
            while not (await asyncio.wait({work}, timeout=_PROGRESS_INTERVAL_S))[0]:
                yield progress
            if work.cancelled():
                raise UnavailableError("Another call has taken over the copy.")
            yield work.result()
        finally:
            work.cancel()

    async def DiscardVolume(self, request: VolumeCopy) -> VolumeCopy:
        """Delete exactly this copy."""
        self._stop_fetching(request)
        async with self._writing(request.volume):
            with suppress(NotFoundError):
                if (volume := await self._volume(request.volume)).copy_id == request.id:
                    with explained(request.volume, "deleted"):
                        await self._discard(request, volume.folder)
        return request

    async def _discard(self, copy: VolumeCopy, folder: Path) -> None:
        holders = await volumes.holders(self._engine, copy.volume)
        if others := [holder.id for holder in holders if TASK_ID_LABEL not in holder.labels]:
            raise RefusedError(f"It is in use by the container {short_id(others[0])}; remove that.")
        # A deletion that broke off has changed the files, too.
        mark = folder.with_name(f"discarded.{quote(copy.fingerprint, safe='')}")
        if copy.fingerprint and not is_there(mark) and await _on_thread(fingerprint, folder) != copy.fingerprint:
            raise RefusedError(
                f"It has changed since it was copied; save it, and run 'swarm-cli volume rm --node NODE {copy.volume}'."
            )
        for holder in holders:
            await self._wait_for_removals()
            await self._remove_ended(holder.id)
        with suppress(OSError):  # on a full disk it is deleted all the same
            await _on_thread(write_private, mark, b"")
        try:
            await self._delete_volume(copy.volume)
        except RefusedError as error:
            if "in use" in str(error):
                mark.unlink(missing_ok=True)
            raise

    async def _fetch(self, request: FetchVolumeRequest, shown: FetchProgress) -> FetchProgress:
        name = request.copy.volume
        async with self._writing(name):
            volume = await self._created_volume(name, {**request.labels, VOLUME_COPY_LABEL: request.copy.id})
            _refuse_other(volume, request.copy)
            with explained(name, "written"):
                receiver = await _on_thread(Receiver, volume.folder)
                try:
                    with ThreadPoolExecutor(1, "receive") as thread:  # each thread keeps a heap of its own
                        await self._receive(receiver, request.source, shown, thread)
                finally:
                    await _on_thread(receiver.close)
        return FetchProgress(copied_bytes=receiver.progress.copied_bytes, is_complete=receiver.progress.is_complete)

    async def _receive(
        self, receiver: Receiver, source: TransferSource, shown: FetchProgress, thread: Executor
    ) -> None:
        async with aclosing(self._transfers.read(source, offset=receiver.progress.copied_bytes)) as received:
            while not receiver.progress.is_complete:
                shown.copied_bytes = receiver.progress.copied_bytes
                try:
                    frame = await anext(received)
                except StopAsyncIteration:
                    raise UnavailableError(f"Node {source.node} stopped before the last file.") from None
                except CallError as error:
                    kind = RefusedError if error.code is grpc.StatusCode.FAILED_PRECONDITION else UnavailableError
                    raise kind(f"Reading from {source.node} failed. {error}") from error
                await _on_thread(receiver.take, frame, thread=thread)
                shown.received_frames += 1  # to pass over what the copy has already may take long

    def _stop_fetching(self, copy: VolumeCopy) -> None:
        if (work := self._fetches.get((copy.volume, copy.id))) is not None:
            work.cancel()

    def _writing(self, name: str) -> asyncio.Lock:
        return self._volume_locks.setdefault(name, asyncio.Lock())

    def _writing_now(self, name: str) -> asyncio.Lock:
        if (lock := self._writing(name)).locked():
            raise RefusedError(f"Volume {name} is being restored or moved; wait until that has ended.")
        return lock

    @cached_property
    def _fetches(self) -> WeakValueDictionary[tuple[str, str], asyncio.Task[FetchProgress]]:
        return WeakValueDictionary()

    @cached_property
    def _volume_locks(self) -> WeakValueDictionary[str, asyncio.Lock]:
        return WeakValueDictionary()

    # The engine

    async def _volume(self, name: str) -> _Volume:
        try:
            found = await volumes.inspect(self._engine, name)
        except NotFoundError:
            raise NotFoundError(f"Docker has no volume {name}; it makes one for the first task that starts.") from None
        if not found.is_folder:
            raise RefusedError(f"Volume {name} has a driver or options, so its files are not in a folder of Docker.")
        folder = on_machine(found.mountpoint)
        with explained(name, "read"):
            if is_there(folder) and folder.samefile(self._paths.state_dir):
                raise RefusedError(f"Volume {name} has the node's own keys and state; see 'swarm-cli backup'.")
        return _Volume(folder, found.labels.get(VOLUME_COPY_LABEL, ""))

    async def _created_volume(self, name: str, labels: Mapping[str, str]) -> _Volume:
        """The volume; it gets the labels only if it is new."""
        with suppress(NotFoundError):
            return await self._volume(name)
        await volumes.create(self._engine, name, labels)
        return await self._volume(name)

    async def _delete_volume(self, name: str) -> None:
        await self._wait_for_removals()
        await volumes.remove(self._engine, name)

    async def _refuse_running(self, name: str) -> None:
        """Return when no container runs with the volume; no task starts with it before the caller's next `await`.

        A task is reported as ended when its process exits, which the engine notices later: wait for that.
        """
        deadline = time.monotonic() + _EXIT_TIMEOUT_S
        holders = volumes.folder_holders if name.startswith("/") else volumes.holders
        while True:
            live, found = self._active_containers(), await holders(self._engine, name)
            running = [holder.id for holder in found if not holder.is_at_rest or holder.id in live]
            if not running and self._active_containers() <= live:
                return
            if running and time.monotonic() > deadline:
                raise RefusedError(f"Container {short_id(running[0])} runs with the volume {name}; stop it first.")
            await asyncio.sleep(_POLL_INTERVAL_S)

    def _live_containers(self) -> set[str]:
        return {one.container.id for one in self._tasks.records if one.container and not one.ended}

    def _active_containers(self) -> set[str]:
        """Return the live containers but for stopped ones of `docker run`, which start only when the leader says so."""
        stopped = filter(_is_stopped, self._tasks.records)
        return self._live_containers() - {record.container.id for record in stopped if record.container}


def _is_stopped(record: TaskRecord) -> bool:
    return is_at_rest(record.task) and not record.running and record.current_step is not Step.START


def _refuse_other(found: _Volume, wanted: VolumeCopy) -> None:
    if found.copy_id != wanted.id:
        raise RefusedError(
            f"Docker has another volume named {wanted.volume}; if its data are not needed, run 'swarm-cli volume rm "
            f"--node NODE {wanted.volume}'."
        )


async def _stage(staging: Staging, requests: AsyncIterator[RestoreVolumeRequest], *, is_privileged: bool) -> None:
    async for request in requests:
        if not is_privileged:
            refuse_privileged_attributes(request.chunk)
        await _on_thread(staging.write, request.chunk)
        if request.chunk.is_last:
            return await _on_thread(staging.sync)
    raise RefusedError("The files ended before the last one; nothing was restored.")


@contextmanager
def explained(name: str, done: str) -> Iterator[None]:
    """Turn the errors of files into sentences for the caller."""
    try:
        yield
    except DamagedError as error:
        raise UnavailableError(f"Volume {name} arrived damaged: {error.strerror}.") from error
    except ChangedError as error:
        raise RefusedError(
            f"Volume {name} changed while it was read; stop the services that write to it, or accept files of "
            "different moments with --live."
        ) from error
    except OSError as error:
        where = f" at {os.fsdecode(error.filename)[-200:]!r}" if error.filename else ""
        remedy = "; make room on the node" if error.errno == errno.ENOSPC else ""
        raise RefusedError(f"Volume {name} cannot be {done}{where}: {error.strerror}{remedy}.") from error


async def _on_thread(work: Callable[..., T], *arguments: object, thread: Executor | None = None) -> T:
    """As `asyncio.to_thread`, but a cancellation waits for the work: what follows may touch the same files."""
    return await uninterrupted(asyncio.get_running_loop().run_in_executor(thread, work, *arguments))

"""Restores of data that belong together, and test restores of dumps (node_restores.proto).

Theory of operation
    Each volume gets scratch files on its own disk: those of a backup, or a copy of the present ones into which a dump
    is loaded, because a dump may cover only a part. Nothing live changes until the leader asks for the swap. All work
    belongs to the call, so a leader cancels it by hanging up.

    If a service does not start on the copy, its dump goes into empty files, and the old ones are kept.
"""

import asyncio
import shutil
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import IO, TypeVar
from weakref import WeakValueDictionary

from swarm_api.backup_restore_state_pb2 import LoadedVolume
from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder
from swarm_api.ids import new_id
from swarm_api.node_backups_pb2 import RestoreSnapshotRequest
from swarm_api.node_restores_pb2 import RestoreProgress, StageRestoreRequest, SwapRestoredRequest, SwapRestoredResponse
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.runtime.uninterrupted import uninterrupted
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.volumes_pb2 import VolumeChunk

from swarm_worker.engine.calls import loaders, volumes
from swarm_worker.errors import CallError
from swarm_worker.rpc.backups import BackupRpcs
from swarm_worker.rpc.dump_loads import DumpLoads, Loading, StartAgainError, container_name
from swarm_worker.rpc.loaded_volumes import declare_lasting, dumped_data, mount_new_volumes, unmounted_paths
from swarm_worker.rpc.volumes import explained
from swarm_worker.tasks.headroom import NoRoomError, keeping_headroom, room_at
from swarm_worker.tasks.runtime import EngineError, NotFoundError, RefusedError, UnavailableError
from swarm_worker.tasks.scratch import Scratch, folder_in, machine_path
from swarm_worker.volumes.backed_up_records import restore_record
from swarm_worker.volumes.data_folders import (
    can_be_exchanged,
    data_folder,
    lasting_home,
    replaceable_folder,
    undo_half_swaps,
)
from swarm_worker.volumes.own_entries import LOST_AND_FOUND, data_entries, half_swaps
from swarm_worker.volumes.prefetch import fetching
from swarm_worker.volumes.reader import read_folder
from swarm_worker.volumes.sent_list import write_list
from swarm_worker.volumes.snapshots import receive_dump, received_chunks
from swarm_worker.volumes.staging import Staging, clear_noted
from swarm_worker.volumes.swap import swapped
from swarm_worker.volumes.writer import refuse_privileged_attributes

T = TypeVar("T")

_PROGRESS_INTERVAL_S = 0.25
_RETRY_INTERVAL_S = 1.0
_NEEDS_MORE = "If a 'load' of your own needs a network, or writes to shared storage, restore with --live."
_NEEDS_NO_SWAP = "A 'load' of your own can also run in the task, with --live."


@dataclass
class _Restore:
    """One call of StageRestore."""

    request: StageRestoreRequest
    progress: RestoreProgress = field(default_factory=RestoreProgress)
    may_swap: asyncio.Event = field(default_factory=asyncio.Event)
    folders: dict[str, Path] = field(default_factory=dict)  #: the present files, by the name of the data
    loadings: list[Loading] = field(default_factory=list)
    new_volumes: dict[str, LoadedVolume] = field(default_factory=dict)  #: made for the loaders, by name
    passing: set[str] = field(default_factory=set)  #: those of them that no task would get
    work: asyncio.Task[None] | None = None
    has_all_it_needs: bool = False  #: the images and the dumps are on this node

    @property
    def parts(self) -> dict[str, RestoreSnapshotRequest]:
        return {part.volume: part for part in self.request.parts}

    @property
    def names(self) -> list[str]:
        """All data that it may write; a folder comes before those in it."""
        return sorted({*self.parts, *self.request.companions, *self.request.borrowed, *self.new_volumes})

    @property
    def unusable(self) -> set[str]:
        """The data on which their service did not start."""
        return {name for loading in self.loadings if loading.has_failed_to_start for name in dumped_data(loading)}

    def discards(self, name: str) -> bool:
        """Say whether these data stay in use, and their scratch files are thrown away."""
        return self.request.is_test or name in self.request.borrowed

    def begins_with_copy(self, name: str) -> bool:
        if self.discards(name):  # the service may need what its other mounts have, such as its settings
            return name not in {*self.parts, *self.unusable} and bool(self.unusable)
        return name not in self.unusable

    def keeps_old_files(self, name: str) -> bool:
        if self.request.keeps_old_files and name not in self.new_volumes:
            return True
        return name in self.unusable or (name not in self.parts and bool(self.unusable))


class RestoreRpcs(BackupRpcs, DumpLoads):
    """StageRestore and SwapRestored."""

    async def StageRestore(self, request: StageRestoreRequest) -> AsyncIterator[RestoreProgress]:
        """Make the new files, and put them in place when the leader says so."""
        earlier = self._restores.get(request.id)
        if earlier and earlier.work:
            earlier.work.cancel()
        restore = self._restores[request.id] = _Restore(request)
        work = restore.work = asyncio.create_task(self._restore(restore, earlier))
        try:
            while not (await asyncio.wait({work}, timeout=_PROGRESS_INTERVAL_S))[0]:
                yield restore.progress
            if work.cancelled():
                raise UnavailableError("Another call has taken over.")
            work.result()
            yield RestoreProgress(is_complete=True)
        except ResticError as error:
            raise RefusedError(str(error)) from error
        finally:
            if not work.cancelling():
                work.cancel()
            self._background.start(_ended(restore))

    async def SwapRestored(self, request: SwapRestoredRequest) -> SwapRestoredResponse:
        """Let a staged restore go on."""
        restore = self._restores.get(request.id)
        if restore is None or not restore.progress.is_staged:
            raise UnavailableError("The restore was interrupted.")
        restore.may_swap.set()
        return SwapRestoredResponse()

    async def clear_restores(self, notes: Sequence[Path]) -> None:
        """Remove the loaders and the scratch files that the last worker left."""
        for note in notes:
            while not await self._try_to_remove(container_name(note)):  # noqa: ASYNC110 - the engine may start later
                await asyncio.sleep(_RETRY_INTERVAL_S)
        for note in notes:
            await asyncio.to_thread(clear_noted, note)

    async def _try_to_remove(self, container: str) -> bool:
        try:
            await loaders.remove(self._engine, container)
        except EngineError as error:
            return not isinstance(error, UnavailableError)
        return True

    @cached_property
    def _restores(self) -> WeakValueDictionary[str, _Restore]:
        return WeakValueDictionary()

    async def _restore(self, restore: _Restore, earlier: _Restore | None) -> None:
        request = restore.request
        if earlier is not None:
            await uninterrupted(_ended(earlier))
        async with AsyncExitStack() as stack:
            if request.is_default_test:
                stack.enter_context(_telling_obstacles(restore))
            stack.enter_context(explained(request.parts[0].volume, "restored"))
            if request.is_test:
                await self._guard_test(restore, stack)
                await self._find_folders(restore, restore.names)
            else:
                replaced = [name for name in restore.names if not restore.discards(name)]
                await self._reserve_folders(restore, replaced, stack)
                await self._find_folders(restore, request.borrowed)
                if all(map(self._is_restored, _as_marked(restore))):
                    return None
                _refuse_other_files(restore)
            for loader in request.loaders:
                loading = await stack.enter_async_context(self._prepared_loading(loader, restore.progress))
                restore.loadings.append(loading)
                for part in request.parts:
                    if part.load.task_id == loader.task.id:
                        restore.progress.activity = f"Reading the dump of {part.volume}."
                        loading.dumps.append((part, await self._fetched_dump(part, stack)))
                await self._add_new_volumes(restore, loading, stack, are_kept=loader.keeps_new_volumes)
            restore.has_all_it_needs = True
            while True:
                with suppress(StartAgainError):
                    return await self._attempt(restore)

    async def _add_new_volumes(
        self, restore: _Restore, loading: Loading, stack: AsyncExitStack, *, are_kept: bool
    ) -> None:
        """Give the loader the anonymous volumes that it lacks. Those that stay empty are gone after the restore."""
        if not (paths := await self._unmounted_paths(loading.task.spec.container)):
            return
        made = mount_new_volumes(loading.task, paths, restore.request.id, loading.dumps[0][0].volume)
        by_name = {volume.name: volume for volume in made}
        restore.new_volumes |= by_name
        if are_kept:
            for part, _ in loading.dumps:
                declare_lasting(part.load, paths)
        else:
            restore.passing.update(by_name)
        if not restore.request.is_test:
            for name in by_name:
                stack.push_async_callback(self._remove_if_empty, name)
            await self._reserve_folders(restore, list(by_name), stack)

    async def _unmounted_paths(self, container: ContainerSpec) -> list[str]:
        return unmounted_paths(container, await loaders.declared_volumes(self._engine, container))

    async def _remove_if_empty(self, name: str) -> None:
        with suppress(EngineError, OSError):
            if not any((await self._volume(name)).folder.iterdir()):
                await volumes.remove(self._engine, name)

    async def _guard_test(self, restore: _Restore, stack: AsyncExitStack) -> None:
        """Watch the folder that gets the dump, and the one above with the scratch files: each may be a disk."""
        disk = await self._volumes_folder()
        dump_bytes = sum(part.snapshot.size_bytes for part in restore.request.parts)
        is_default = restore.request.is_default_test
        for folder in (disk, disk.parent):
            guard = keeping_headroom(partial(room_at, folder), dump_bytes, is_default=is_default)
            await stack.enter_async_context(guard)

    async def _find_folders(self, restore: _Restore, names: Sequence[str]) -> None:
        for name in names:
            with suppress(NotFoundError, RefusedError, OSError):
                if not name.startswith("/"):
                    restore.folders[name] = (await self._volume(name)).folder
                elif (folder := data_folder(name, self._paths.state_dir, follows_links=False)).exists():
                    restore.folders[name] = folder

    async def _reserve_folders(self, restore: _Restore, names: Sequence[str], stack: AsyncExitStack) -> None:
        """Lock the data, and make those that are missing. A companion that cannot be swapped is left out."""
        privileged = all(part.privileged for part in restore.request.parts)
        for name in names:
            if (lock := self._writing(name)).locked():
                restore.progress.activity = f"Waiting for other work on {name} to end."
            await stack.enter_async_context(lock)
            try:
                with explained(name, "written"):
                    if name.startswith("/"):
                        place = replaceable_folder(name, self._paths.state_dir, follows_links=privileged)
                        restore.folders[name] = stack.enter_context(place)
                    else:
                        restore.folders[name] = await stack.enter_async_context(self._folder_to_restore(name))
                    if half_swaps(restore.folders[name]):
                        await self._refuse_running(name)
                        await _on_thread(undo_half_swaps, restore.folders[name])
            except RefusedError:
                if part := restore.parts.get(name):
                    with _with_advice(_NEEDS_NO_SWAP if part.HasField("load") else ""):
                        raise

    async def _fetched_dump(self, part: RestoreSnapshotRequest, stack: AsyncExitStack) -> IO[bytes]:
        disk = await self._volumes_folder()
        dump = stack.enter_context(tempfile.TemporaryFile(dir=disk))  # noqa: SIM115 - the stack closes it
        async with fetching(part, disk, self._paths.restores_dir) as restic:
            await restic.on_thread(receive_dump, restic, part.snapshot, dump, disk)
        return dump

    async def _attempt(self, restore: _Restore) -> None:
        scratches: dict[str, Scratch] = {}
        journal = self._paths.swaps_dir / f"{new_id()}.json"
        del restore.progress.warnings[:]
        try:
            for name in restore.names:
                with explained(name, "written"):
                    await self._fill_scratch(restore, name, scratches)
            for loading in restore.loadings:
                with _with_advice("" if restore.request.is_test else _NEEDS_MORE):
                    await self._load_into(scratches, loading)
                own = {name: scratch for name, scratch in scratches.items() if name not in restore.request.borrowed}
                await _on_thread(_judge_load, loading, own)
                await _on_thread(_refuse_passing_data, restore, loading, scratches)
            if not restore.request.is_test:
                await self._swap(restore, scratches, journal)
        finally:
            if not is_there(journal):  # else old files are among these, and the next worker puts them back
                await _on_thread(_clear, list(scratches.values()))

    async def _fill_scratch(self, restore: _Restore, name: str, scratches: dict[str, Scratch]) -> None:
        part, present = restore.parts.get(name), restore.folders.get(name)
        if part is None and present is None and name not in restore.new_volumes:
            return
        inner = folder_in(scratches, name)
        if inner is None:
            scratch = scratches[name] = await self._new_scratch(restore, name)
            await _on_thread(scratch.staging.note_as, scratch.note)
            await _on_thread(scratch.staging.write, VolumeChunk())
        files = _stored_files(part)
        # Stored files below a dump are never dropped, even if the service does not start on them.
        if files is not None and (files is not part or name not in restore.unusable):
            restore.progress.activity = f"Reading the backup of {name}."
            if inner is None:
                scratch.comment = await _fetch_files(files, scratch.staging, self._paths.restores_dir)
            else:
                await _fetch_inner_files(files, inner, self._paths.restores_dir)
        elif inner is None and scratch.present and restore.begins_with_copy(name):
            restore.progress.activity = f"Copying the present files of {name}."
            await _copy(scratch.present, scratch.staging, live=restore.discards(name))
        elif inner is None:
            scratch.began_empty = True

    async def _new_scratch(self, restore: _Restore, name: str) -> Scratch:
        present = restore.folders.get(name)
        if present and not any(data_entries(present)) and present.stat().st_uid == 0:  # as new, so the image decides
            present = None
        is_kept = present is not None and restore.keeps_old_files(name) and not restore.discards(name)
        note = self._paths.restores_dir / f"{'before-restore' if is_kept else 'restoring'}.{new_id()}"
        if restore.discards(name):
            return Scratch(Staging(await self._volumes_folder(), note.name), note, present)
        folder = restore.folders[name]
        if not await _on_thread(can_be_exchanged, machine_path(folder)):
            await self._refuse_running(name)  # a container could reach the scratch files
            staging = Staging.inside(folder, note.name)
        elif is_kept and not name.startswith("/"):
            staging = Staging(folder, note.name, lasting_home(machine_path(folder)))
        else:
            staging = Staging(folder, note.name)
        return Scratch(staging, note, present, keeps_old_files=is_kept)

    async def _swap(self, restore: _Restore, scratches: dict[str, Scratch], journal: Path) -> None:
        changed = {}
        for name, scratch in scratches.items():
            if name in restore.passing or restore.discards(name):
                continue
            if name in restore.parts or not await _on_thread(scratch.is_untouched):
                changed[name] = scratch
                if scratch.sent_list is not None:
                    await _on_thread(partial(write_list, scratch.staging.files, scratch.sent_list, is_inside=True))
                await _on_thread(scratch.staging.sync)
        kept = {name: scratch for name, scratch in changed.items() if scratch.keeps_old_files}
        for name, scratch in kept.items():
            if name in restore.unusable:
                why = f"The service did not start on the files of {name}, so it now has only what the dump has."
            elif name in restore.parts and restore.request.keeps_old_files:
                why = f"{name} now has the data of another volume."
            elif name in restore.parts:
                why = f"The load into {name} gave a warning."
            else:
                why = f"The load has also changed {name}."
            place = machine_path(scratch.staging.old_files)
            kept_note = f"The old files are kept on the node in {place}; delete them when you are done."
            restore.progress.warnings.append(f"{why} {kept_note}")
        filled = (name for name, scratch in changed.items() if any(scratch.staging.files.iterdir()))
        restore.progress.loaded_volumes.extend(
            restore.new_volumes[name] for name in filled if name in restore.new_volumes
        )
        restore.progress.activity = "Replacing the old files."
        restore.progress.is_staged = True
        await restore.may_swap.wait()
        for name in changed:
            await self._refuse_running(name)
        stagings = [scratch.staging for scratch in changed.values()]
        marks = [self._restored_mark(name) for name in restore.parts]
        with swapped(stagings, journal, marks):  # on the loop: no task starts between
            for part in _as_marked(restore):
                self._mark_restored(part)
            for scratch in kept.values():
                scratch.note.unlink()
                sync_folder(scratch.note.parent)
            for name, scratch in changed.items():
                if not name.startswith("/"):
                    restore_record(scratch.staging.data, scratch.comment)


@contextmanager
def _with_advice(advice: str) -> Iterator[None]:
    try:
        yield
    except RefusedError as error:
        raise RefusedError(f"{error} {advice}".strip()) from error


@contextmanager
def _telling_obstacles(restore: _Restore) -> Iterator[None]:
    """Turn the errors that say nothing of the dump or its load into UnavailableError."""
    try:
        yield
    except ResticError as error:
        if error.cause in (Cause.DAMAGED, Cause.NO_SNAPSHOT):
            raise
        raise UnavailableError(str(error)) from error
    except (EngineError, CallError) as error:
        if restore.has_all_it_needs and not isinstance(error, NoRoomError | CallError):
            raise
        raise UnavailableError(str(error)) from error


def _judge_load(loading: Loading, scratches: dict[str, Scratch]) -> None:
    """Refuse a load whose data went with its container, and keep the old files after one that warned."""
    written = [scratch for scratch in scratches.values() if not scratch.is_untouched()]
    if not written:
        names = ", ".join(part.volume for part, _ in loading.dumps)
        raise RefusedError(f"The load wrote nothing to {names}; mount it where {loading.service} keeps its data.")
    for scratch in written:
        scratch.keeps_old_files |= loading.has_warned and scratch.present is not None


def _refuse_passing_data(restore: _Restore, loading: Loading, scratches: dict[str, Scratch]) -> None:
    """Refuse a load that wrote into an anonymous volume inside the dumped data, if no task will get that volume."""
    for name in sorted(restore.passing & dumped_data(loading)) if not restore.request.is_test else ():
        if not scratches[name].is_untouched():
            path = restore.new_volumes[name].target
            raise RefusedError(
                f"The load wrote to {path}, where {loading.service} would start with a new anonymous volume; "
                "mount a named volume there, and restore again."
            )


def _as_marked(restore: _Restore) -> list[RestoreSnapshotRequest]:
    """Name the present folders in the marks of a completed restore, so that none holds for a folder made since."""
    return [
        RestoreSnapshotRequest(id=f"{part.id} {restore.folders[name].stat().st_ino}", volume=name)
        for name, part in restore.parts.items()
    ]


def _refuse_other_files(restore: _Restore) -> None:
    folders = restore.folders.values()
    for name, part in restore.parts.items():
        entries = list(data_entries(restore.folders[name]))
        others = (entry for entry in entries if not any(folder.is_relative_to(entry) for folder in folders))
        if not part.replace and any(others):
            raise RefusedError(f"Volume {name} is not empty; replace its files with --force.")


def _stored_files(part: RestoreSnapshotRequest | None) -> RestoreSnapshotRequest | None:
    """Return the request for the files that the part has in its target: its own, or those below its dump."""
    if part is None or not part.HasField("load"):
        return part
    if not part.HasField("base"):
        return None
    return RestoreSnapshotRequest(repository=part.repository, snapshot=part.base, privileged=part.privileged)


async def _fetch_files(part: RestoreSnapshotRequest, staging: Staging, notes: Path) -> str:
    """Return the archive's comment."""
    comments: list[str] = []
    async with fetching(part, staging.files.parent, notes) as restic:

        def write() -> None:
            for chunk in received_chunks(restic, part.snapshot, comments.append):
                if not part.privileged:
                    refuse_privileged_attributes(chunk)
                staging.write(chunk)

        await restic.on_thread(write)
    return "".join(comments)


async def _fetch_inner_files(part: RestoreSnapshotRequest, folder: Path, notes: Path) -> None:
    """Replace a folder among the scratch files of another, with which it is then swapped."""
    staging = Staging(folder, new_id())
    await _fetch_files(part, staging, notes)
    await _on_thread(shutil.rmtree, folder)
    staging.publish()
    await _on_thread(staging.clear)


async def _copy(folder: Path, staging: Staging, *, live: bool) -> None:
    with closing(read_folder(folder, live=live)) as chunks:
        while chunk := await _on_thread(lambda: next(chunks, None)):
            await _on_thread(staging.write, chunk)
    if staging.is_inside:
        with suppress(OSError):  # a database sets itself up only in an empty folder
            (staging.files / LOST_AND_FOUND).rmdir()


def _clear(scratches: Sequence[Scratch]) -> None:
    for scratch in scratches:
        clear_noted(scratch.note)


async def _ended(restore: _Restore) -> None:
    if restore.work is not None:
        await asyncio.gather(restore.work, return_exceptions=True)


async def _on_thread(work: Callable[..., T], *arguments: object) -> T:
    return await uninterrupted(asyncio.to_thread(work, *arguments))

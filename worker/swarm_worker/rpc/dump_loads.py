"""Loads dumps in a container of their service that no client can reach, and that writes only to scratch files."""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import IO

from swarm_api.node_backups_pb2 import RestoreSnapshotRequest
from swarm_api.node_restores_pb2 import DumpLoader, RestoreProgress
from swarm_api.objects_pb2 import Task
from swarm_api.runtime.uninterrupted import uninterrupted
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.spec.archives import archives_of
from swarm_api.specs_pb2 import ContainerSpec, Hook
from swarm_api.types_pb2 import Mount

from swarm_worker import procfs
from swarm_worker.core.effects import RunHooks
from swarm_worker.core.events import Container, Event, FetchAdvanced, Health, Phase
from swarm_worker.engine.calls import loaders, volumes
from swarm_worker.rpc.backup_hooks import BackupHooks
from swarm_worker.rpc.foreign_dumps import with_databases
from swarm_worker.tasks.executor import TaskExecutor
from swarm_worker.tasks.runtime import CreateOrder, NotFoundError, RefusedError
from swarm_worker.tasks.scratch import Scratch, data_name, folder_in, folder_owners, harmless, mount_of
from swarm_worker.volumes.sent_list import list_before_load

_POLL_INTERVAL_S = 0.25
_START_TIMEOUT_S = 900
_LISTEN_TIMEOUT_S = 60  # an image may expose a port that its service does not use
_SETTLE_S = 2  # without a health check
_PATIENT_SETTLE_S = 15
_HOOK_TIMEOUT_S = 60
_MIN_GRACE_S = 30
_SAVED_BYTES_PER_S = 5_000_000  # a server may write all that it has loaded only as it stops
_KILLED = 137
_LAST_WORDS = 160


@dataclass
class Loading:
    """The dumps of one service, and what runs its container."""

    task: Task  #: with its templates expanded
    executor: TaskExecutor
    progress: RestoreProgress
    dumps: list[tuple[RestoreSnapshotRequest, IO[bytes]]]
    is_patient: bool = False  #: a load may have come too early
    has_failed_to_start: bool = False
    has_warned: bool = False  #: a load may have left out data

    @property
    def service(self) -> str:
        """The service's name."""
        return self.task.service_annotations.name


class StartAgainError(Exception):
    """The files are spoilt, but another attempt may work; the `Loading` says what to do differently."""


class DumpLoads(BackupHooks):
    """The life of a loader's container."""

    @asynccontextmanager
    async def _prepared_loading(self, loader: DumpLoader, progress: RestoreProgress) -> AsyncIterator[Loading]:
        """Get the image. The loader's secrets are gone after the block."""
        waiting = f"Getting the image of {loader.task.service_annotations.name}"

        def show(event: Event) -> None:
            if isinstance(event, FetchAdvanced):
                progress.activity = f"{waiting}: {event.text}."

        progress.activity = f"{waiting}."
        executor = self._tasks.executor_with(loader.needs, show)
        async with AsyncExitStack() as stack:
            stack.callback(executor.close)
            stack.push_async_callback(executor.forget_files, loader.task.id)
            stack.push_async_callback(executor.release_binds, loader.task.id)
            yield Loading(await executor.with_images(loader.task), executor, progress, [])

    async def _load_into(self, scratches: Mapping[str, Scratch], loading: Loading) -> None:
        """Run the service on the scratch files, load its dumps, and stop it."""
        name = container_name(next(iter(scratches.values())).note)
        spec = loading.task.spec.container
        loading.progress.activity = f"Waiting for a container of {loading.service} without network to get ready."
        try:
            order = await uninterrupted(self._order_of(loading, scratches))
            await uninterrupted(loaders.create(self._engine, name, order))
            created = await loaders.inspect(self._engine, name)
            owners = folder_owners(spec.mounts)
            for volume, scratch in scratches.items():
                await uninterrupted(asyncio.to_thread(scratch.prepare, created.user, owners.get(volume)))
            await uninterrupted(loaders.start(self._engine, name))
            await _run_hooks(loading, name, spec.post_start)
            self._loader_containers[loading.task.id] = await self._ready(loading, name)
            await uninterrupted(asyncio.to_thread(note_settings_of_image, spec, scratches))
            await self._feed(loading, name)
            await self._shut_down(loading, name)
        finally:
            self._loader_containers.pop(loading.task.id, None)
            await uninterrupted(loaders.remove(self._engine, name))

    async def _order_of(self, loading: Loading, scratches: Mapping[str, Scratch]) -> CreateOrder:
        task = Task()
        task.CopyFrom(loading.task)
        spec = task.spec.container
        if not spec.uts_mode:  # without a network, the engine gives the host name no address
            spec.hostname = spec.hostname or task.id
            spec.hosts.append(f"{spec.hostname}:127.0.0.1")
        del spec.mounts[:]
        scratch_volumes = []  # pinning would make binds of them, and no container can change their paths
        for mount in loading.task.spec.container.mounts:
            if folder := folder_in(scratches, data_name(mount), mount.volume_subpath):
                if mount.type == Mount.TYPE_VOLUME:
                    scratch_volumes.append(mount_of(folder, mount))
                else:
                    spec.mounts.append(mount_of(folder, mount))
            elif other := await self._other_mount(mount):
                spec.mounts.append(other)
        order = await loading.executor.order_for(task)
        order.task.spec.container.mounts.extend(scratch_volumes)
        return order

    async def _other_mount(self, mount: Mount) -> Mount | None:
        """Make no new local volume, and hide one that has other options than the spec, which no policy has judged."""
        if mount.type != Mount.TYPE_VOLUME or not mount.source:
            return await asyncio.to_thread(harmless, mount)
        with suppress(NotFoundError):
            found = await volumes.settings(self._engine, mount.source)
            if dict(found.volume_driver_opts) == dict(mount.volume_driver_opts):
                folder = (await volumes.inspect(self._engine, mount.source)).mountpoint
                return await asyncio.to_thread(harmless, mount, folder)
            return Mount(type=Mount.TYPE_TMPFS, target=mount.target, read_only=True)
        if mount.volume_driver_opts or kind_of(mount) is not MountKind.VOLUME:  # its data are elsewhere
            return await asyncio.to_thread(harmless, mount)
        return Mount(type=Mount.TYPE_VOLUME, target=mount.target, inherited=mount.inherited)

    async def _ready(self, loading: Loading, name: str) -> Container:
        """Wait for the health check and for a port: the usual images first run a temporary server on a socket."""
        began = unready_at = time.monotonic()
        settle_s = _PATIENT_SETTLE_S if loading.is_patient else _SETTLE_S
        while (now := time.monotonic()) < began + _START_TIMEOUT_S:
            found = await loaders.inspect(self._engine, name)
            container = found.container
            # The last attempt starts without data, so the server may be busy with its first import.
            may_be_unhealthy = loading.has_failed_to_start or loading.task.spec.container.healthcheck.readiness
            has_failed = container.health is Health.UNHEALTHY and not may_be_unhealthy
            if container.phase is not Phase.RUNNING or has_failed:
                raise _not_started(loading, container)
            if found.exposes_ports and now < began + _LISTEN_TIMEOUT_S and not _listens(container.pid):
                unready_at = now
            elif container.health is Health.HEALTHY or (
                container.health is Health.NONE and now > unready_at + settle_s
            ):
                return container
            await asyncio.sleep(_POLL_INTERVAL_S)
        if loading.has_failed_to_start and container.health is Health.UNHEALTHY:
            raise _not_started(loading, container)
        raise RefusedError(f"Service {loading.service} did not get healthy within {_START_TIMEOUT_S} s.")

    async def _feed(self, loading: Loading, name: str) -> None:
        began = time.monotonic()
        try:
            for part, dump in loading.dumps:
                loading.progress.activity = f"Loading the dump of {part.volume}."
                load = await uninterrupted(asyncio.to_thread(with_databases, part.load, dump))
                dump.seek(0)
                warnings = await self._run("The command that restores the dump", load, stdin=dump)
                loading.progress.warnings.extend(warnings)
                loading.has_warned |= bool(warnings)
        except RefusedError as error:
            container = (await loaders.inspect(self._engine, name)).container
            was_unproved = container.health is Health.NONE and time.monotonic() < began + _PATIENT_SETTLE_S
            if was_unproved and not loading.is_patient:
                loading.is_patient = True
                raise StartAgainError from error
            raise

    async def _shut_down(self, loading: Loading, name: str) -> None:
        spec = loading.task.spec.container
        container = (await loaders.inspect(self._engine, name)).container
        if container.exit_code:
            raise RefusedError(f"Service {loading.service} failed after the load: {_failure(container)}.")
        loading.progress.activity = f"Waiting for the container of {loading.service} to stop."
        await _run_hooks(loading, name, spec.pre_stop)
        size_bytes = sum(part.snapshot.size_bytes for part, _ in loading.dumps)
        grace_s = max(spec.stop_grace_period.seconds, _MIN_GRACE_S + size_bytes // _SAVED_BYTES_PER_S)
        await loaders.stop(self._engine, name, grace_s)
        if (await loaders.inspect(self._engine, name)).container.exit_code == _KILLED:
            loading.progress.warnings.append(
                f"Service {loading.service} did not stop within {grace_s} s after the load, and was killed; "
                "what it kept only in memory is missing."
            )

    def _container(self, task_id: str) -> Container:
        return self._loader_containers.get(task_id) or super()._container(task_id)

    @cached_property
    def _loader_containers(self) -> dict[str, Container]:
        return {}


def container_name(note: Path) -> str:
    """Name a loader after the note of its files, so that the next worker finds both."""
    return f"raftswarm.{note.name}"


def note_settings_of_image(container: ContainerSpec, scratches: Mapping[str, Scratch]) -> None:
    """Note the defaults that the service has written into a project's folder. The project's settings replace them."""
    with_files = archives_of(container)
    for mount in container.mounts:
        scratch = scratches.get(data_name(mount))
        if scratch and scratch.began_empty and mount.target in with_files and scratch.sent_list is None:
            scratch.sent_list = list_before_load(scratch.staging.files)


async def _run_hooks(loading: Loading, name: str, hooks: Sequence[Hook]) -> None:
    """Run hooks, and go on if they fail: they may need the network, and the load tells whether they mattered."""
    with suppress(TimeoutError):
        async with asyncio.timeout(_HOOK_TIMEOUT_S):
            await loading.executor.run(RunHooks(loading.task.id, name, tuple(hooks), before_stop=False))


def _listens(pid: int) -> bool:
    with suppress(OSError):  # it has just ended
        return procfs.has_tcp_listener(pid)
    return False


def _not_started(loading: Loading, container: Container) -> Exception:
    if loading.has_failed_to_start and any(part.HasField("base") for part, _ in loading.dumps):
        return RefusedError(f"Service {loading.service} does not start on the backup's files: {_failure(container)}.")
    if loading.has_failed_to_start:
        return RefusedError(
            f"Service {loading.service} does not start, even without data: {_failure(container)}. "
            "If a deploy broke it, roll that back and restore again. If it needs other files next to its data, such as "
            "its settings, mount those separately, for no dump has them."
        )
    loading.has_failed_to_start = True
    return StartAgainError()


def _failure(container: Container) -> str:
    what = "it is unhealthy" if container.phase is Phase.RUNNING else f"it exited with code {container.exit_code}"
    words = " ".join((container.last_output or container.health_output).split())[-_LAST_WORDS:]
    return f"{what} ({words})" if words else what

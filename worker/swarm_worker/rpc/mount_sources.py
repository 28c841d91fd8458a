"""What this node has of the folders and volumes that a deploy mounts."""

import asyncio
import errno
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cached_property

from swarm_api.files._presence import is_folder, is_there
from swarm_api.files.machine_files import on_machine, real_path
from swarm_api.node_volumes_pb2 import (
    IdentifyDataRequest,
    IdentifyDataResponse,
    InspectMountSourcesRequest,
    MountSources,
)
from swarm_api.types_pb2 import PATH_KIND_FILE, PATH_KIND_LOCAL, PATH_KIND_SHARED, FoundData

from swarm_worker.engine.calls import volumes
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.tasks.runtime import NotFoundError
from swarm_worker.volumes.file_systems import on_shared_file_systems, read_mount_table
from swarm_worker.volumes.identity import describe_folder, identify_folder, identify_volume


class MountSourceRpcs(ContainerRpcs):
    """InspectMountSources, IdentifyData."""

    async def InspectMountSources(self, request: InspectMountSourcesRequest) -> MountSources:
        """Look for the paths and the volumes, and change nothing."""
        found = await asyncio.get_running_loop().run_in_executor(self._path_threads, _inspect_paths, request.paths)
        for name in request.volumes:
            with suppress(NotFoundError):
                settings = await volumes.settings(self._engine, name)
                found.volumes[name].CopyFrom(settings)
        return found

    async def IdentifyData(self, request: IdentifyDataRequest) -> IdentifyDataResponse:
        """Say which copies of the volumes and folders this node has."""
        return IdentifyDataResponse(found=[await self._identify(name, request.cluster_id) for name in request.names])

    async def _identify(self, name: str, cluster_id: str) -> FoundData:
        if name.startswith("/"):
            return await asyncio.get_running_loop().run_in_executor(self._path_threads, _identify_path, name)
        try:
            volume = await volumes.inspect(self._engine, name)
        except NotFoundError:
            return FoundData(name=name)
        return await asyncio.to_thread(identify_volume, name, volume.mountpoint, cluster_id)

    @cached_property
    def _path_threads(self) -> ThreadPoolExecutor:
        """A file server that hangs must not use up the threads of other calls."""
        return ThreadPoolExecutor(4, "paths")


def _identify_path(path: str) -> FoundData:
    found = describe_folder(path)
    if found.id:
        found.path_kind = PATH_KIND_SHARED if _inspect_paths([path]).shared_paths else PATH_KIND_LOCAL
        with suppress(OSError):  # a file server may distrust root
            if not is_folder(on_machine(path)):
                found.path_kind = PATH_KIND_FILE
    return found


def _inspect_paths(paths: Iterable[str]) -> MountSources:
    found, real = MountSources(), {}
    for path in paths:
        with suppress(OSError, ValueError):  # the task is rejected with the reason
            real[path] = real_path(path)
            if _may_exist(path):
                found.paths.append(path)
    # Read last: looking for a path may have made autofs mount it.
    shared = on_shared_file_systems(real.values(), read_mount_table())
    found.shared_paths.extend(path for path in real if real[path] in shared)
    found.found.extend(map(identify_folder, found.paths))
    return found


def _may_exist(path: str) -> bool:
    """A failing disk says nothing about the path, and a deploy must not make the folder on another node for that."""
    try:
        return is_there(on_machine(path))
    except OSError as error:
        return error.errno in (errno.EIO, errno.ESTALE)

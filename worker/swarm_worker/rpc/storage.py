"""What takes room in this node's engine, and the prune of the build cache."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import cached_property

from swarm_api.buildkit_pb2 import Prune
from swarm_api.images_pb2 import MeasureStorageRequest, NodeStorage, PruneBuildCacheRequest

from swarm_worker.engine.calls import storage
from swarm_worker.images.build_times import during_builds
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.tasks.runtime import NotFoundError, RefusedError


class StorageRpcs(ContainerRpcs):
    """MeasureStorage and PruneBuildCache."""

    async def MeasureStorage(self, request: MeasureStorageRequest) -> AsyncIterator[NodeStorage]:
        """Yield the sizes of images, of containers, and of the cluster's part of the build cache."""
        yield await self._measure_storage(request)

    async def _measure_storage(self, request: MeasureStorageRequest) -> NodeStorage:
        async with self._measuring:
            found = await storage.measure(self._engine, images=request.images, build_cache=request.build_cache)
        was_building = during_builds(self._paths.state_dir)
        own = (record for record in found.build_cache if was_building(record.created_at.ToNanoseconds() / 1e9))
        answer = NodeStorage(layers_bytes=found.layers_bytes, shared_bytes=found.shared_bytes, build_cache=own)
        for task_id in request.task_ids:
            with suppress(NotFoundError, RefusedError):  # the task has no container
                size = await storage.measure_container(self._engine, self._container(task_id).id)
                answer.containers[task_id].CopyFrom(size)
        return answer

    async def PruneBuildCache(self, request: PruneBuildCacheRequest) -> AsyncIterator[NodeStorage]:
        """Delete records of the cluster's builds, and yield them."""
        own = (await self._measure_storage(MeasureStorageRequest(build_cache=True))).build_cache
        chosen = {record.id for record in own}.intersection(request.record_ids)
        deleted = await storage.prune_cache(self._engine, sorted(chosen), request)
        yield NodeStorage(build_cache=[record for record in own if record.id in deleted])

    async def _narrowed_prune(self, request: bytes) -> bytes:
        """Return a client's request to BuildKit for a prune, narrowed to the records of the cluster's builds."""
        own = (await self._measure_storage(MeasureStorageRequest(build_cache=True))).build_cache
        is_own = f'id~="^({"|".join(record.id for record in own)})$"'
        prune = Prune.FromString(request)
        prune.filters[:] = [f"{is_own},{given}" for given in prune.filters if given] or [is_own]
        return prune.SerializeToString()

    @cached_property
    def _measuring(self) -> asyncio.Lock:
        """Docker 20.10 refuses a second measurement while one runs."""
        return asyncio.Lock()

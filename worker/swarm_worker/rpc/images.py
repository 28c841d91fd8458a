"""Images in this node's engine."""

import asyncio
import json
import tempfile
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor

from swarm_api.images.image_names import engine_name
from swarm_api.images_pb2 import (
    DownloadImageRequest,
    DownloadImageResponse,
    ImageOnNode,
    ImportImageRequest,
    InspectImageRequest,
    InspectImageResponse,
    RemoveImageRequest,
    RemoveImageResponse,
)
from swarm_api.node_volumes_pb2 import FetchProgress, FetchTaskImagesRequest

from swarm_worker.engine.calls import images
from swarm_worker.images.snapshots import image_parts
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.tasks.runtime import RefusedError
from swarm_worker.transfers.disk import require_room

_ANSWER_INTERVAL_S = 1.0


class ImageRpcs(ContainerRpcs):
    """The calls that go straight to the engine; the package `images` answers the others."""

    async def RemoveImage(self, request: RemoveImageRequest) -> RemoveImageResponse:
        """Remove the name, and the image if it has no other."""
        await self._wait_for_removals()
        await images.remove(self._engine, engine_name(request.image.name), force=request.force)
        await self._images.describe()
        return RemoveImageResponse()

    async def FetchTaskImages(self, request: FetchTaskImagesRequest) -> AsyncIterator[FetchProgress]:
        """Get a task's images as its start would."""
        executor = self._tasks.executor_with(request.logins, lambda _: None)
        fetching = asyncio.create_task(executor.with_images(request.task))
        try:
            await asyncio.wait([fetching], timeout=_ANSWER_INTERVAL_S)
            while not fetching.done():
                yield FetchProgress()
                await asyncio.wait([fetching], timeout=_ANSWER_INTERVAL_S)
            fetching.result()
        finally:
            fetching.cancel()
            executor.close()
        yield FetchProgress(is_complete=True)

    async def InspectImage(self, request: InspectImageRequest) -> InspectImageResponse:
        """Return the engine's description of the image with this id."""
        found = await asyncio.to_thread(self._images.store.get, request.name)
        describe = images.history if request.history else images.inspect
        described = await describe(self._engine, found.engine_id)
        return InspectImageResponse(id=request.name, engine_json=json.dumps(described).encode())

    async def DownloadImage(self, request: DownloadImageRequest) -> AsyncIterator[DownloadImageResponse]:
        """Yield the image with this id."""
        parts = image_parts(self._images.store, request)
        thread = ThreadPoolExecutor(1, "download")  # one, so that the close waits for a read that is under way
        try:
            while part := await asyncio.wrap_future(thread.submit(lambda: next(parts, None))):
                yield part
        except OSError as error:
            raise RefusedError(f"The image cannot be read: {error}") from error
        finally:
            thread.submit(parts.close)
            thread.shutdown(wait=False)

    async def ImportImage(self, requests: AsyncIterator[ImportImageRequest]) -> ImageOnNode:
        """Make an image of an archive. The engine gets it only when it is whole, because it would accept a part."""
        first = await anext(requests)
        folder = self._paths.state_dir
        with tempfile.TemporaryFile(dir=folder) as archive:
            async for request in requests:
                require_room(folder, archive.tell() + len(request.data))  # also for the engine's copy
                await asyncio.to_thread(archive.write, request.data)
                if request.is_last:
                    archive.seek(0)
                    engine_id = await images.import_files(self._engine, first, archive)
                    return ImageOnNode(id=await self._images.adopt(engine_id))
        raise RefusedError("The archive stopped before its end; send it again.")

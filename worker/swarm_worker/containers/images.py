"""Images in this node's engine."""

import json
from collections.abc import AsyncIterator
from urllib.parse import quote

from swarm_api.images_pb2 import (
    ImageOnNode,
    LoadImageRequest,
    LoadImageResponse,
    RemoveImageRequest,
    RemoveImageResponse,
    SaveImageRequest,
    SaveImageResponse,
)

from swarm_worker.containers.base import ContainerRpcs
from swarm_worker.tasks.runtime import NotFoundError, RefusedError

_PART_SIZE_BYTES = 256 * 1024


class ImageRpcs(ContainerRpcs):
    """LoadImage, SaveImage and RemoveImage."""

    async def LoadImage(self, requests: AsyncIterator[LoadImageRequest]) -> AsyncIterator[LoadImageResponse]:
        """Take an image over, unless the engine has it."""
        image = (await anext(requests)).image
        if not await self._has(image):
            yield LoadImageResponse(is_lacking=True)
            await self._load(image, requests)
        yield LoadImageResponse(is_there=True)

    async def SaveImage(self, request: SaveImageRequest) -> AsyncIterator[SaveImageResponse]:
        """What `docker save` writes."""
        path = f"/images/{quote(request.image.name, safe='')}/get"
        async with self._engine.request("GET", path) as response:
            async for part in response.content.iter_chunked(_PART_SIZE_BYTES):
                yield SaveImageResponse(data=part)

    async def RemoveImage(self, request: RemoveImageRequest) -> RemoveImageResponse:
        """Remove the name, and the image if it has no other."""
        await self._delete(f"/images/{quote(request.image.name, safe='')}")
        return RemoveImageResponse()

    async def _has(self, image: ImageOnNode) -> bool:
        """Whether the engine has exactly this image under this name."""
        try:
            found = await self._engine.get(f"/images/{quote(image.name, safe='')}/json")
        except NotFoundError:
            return False
        return bool(image.id) and found["Id"] == image.id

    async def _load(self, image: ImageOnNode, requests: AsyncIterator[LoadImageRequest]) -> None:
        async def data() -> AsyncIterator[bytes]:
            async for request in requests:
                yield request.data

        async with self._engine.request("POST", "/images/load", params={"quiet": "1"}, data=data()) as response:
            async for line in response.content:
                if line.strip() and (error := json.loads(line).get("error")):
                    raise RefusedError(f"Docker refuses the image {image.name}: {error}")

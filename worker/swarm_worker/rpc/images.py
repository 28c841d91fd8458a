"""Images in this node's engine."""

import asyncio
import json

from swarm_api.images.image_names import engine_name
from swarm_api.images_pb2 import (
    InspectImageRequest,
    InspectImageResponse,
    RemoveImageRequest,
    RemoveImageResponse,
)

from swarm_worker.engine.calls import images
from swarm_worker.rpc.base import ContainerRpcs


class ImageRpcs(ContainerRpcs):
    """The calls that go straight to the engine; the package `images` answers the others."""

    async def RemoveImage(self, request: RemoveImageRequest) -> RemoveImageResponse:
        """Remove the name, and the image if it has no other."""
        await self._wait_for_removals()
        await images.remove(self._engine, engine_name(request.image.name), force=request.force)
        await self._images.describe()
        return RemoveImageResponse()

    async def InspectImage(self, request: InspectImageRequest) -> InspectImageResponse:
        """Return the engine's description of the image with this id."""
        found = await asyncio.to_thread(self._images.store.get, request.name)
        described = await images.inspect(self._engine, found.engine_id)
        return InspectImageResponse(id=request.name, engine_json=json.dumps(described).encode())

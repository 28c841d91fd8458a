"""Images in this node's engine."""

from swarm_api.images.image_names import engine_name
from swarm_api.images_pb2 import (
    RemoveImageRequest,
    RemoveImageResponse,
)

from swarm_worker.engine.calls import images
from swarm_worker.rpc.base import ContainerRpcs


class ImageRpcs(ContainerRpcs):
    """RemoveImage, which waits for the containers of tasks; the package `images` answers the others."""

    async def RemoveImage(self, request: RemoveImageRequest) -> RemoveImageResponse:
        """Remove the name, and the image if it has no other."""
        await self._wait_for_removals()
        await images.remove(self._engine, engine_name(request.image.name), force=request.force)
        await self._images.describe()
        return RemoveImageResponse()

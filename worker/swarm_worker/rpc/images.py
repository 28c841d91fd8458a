"""Images in this node's engine."""

from urllib.parse import quote

from swarm_api.images.image_names import engine_name
from swarm_api.images_pb2 import (
    RemoveImageRequest,
    RemoveImageResponse,
)

from swarm_worker.rpc.base import ContainerRpcs


class ImageRpcs(ContainerRpcs):
    """RemoveImage, which waits for the containers of tasks; the package `images` answers the others."""

    async def RemoveImage(self, request: RemoveImageRequest) -> RemoveImageResponse:
        """Remove the name, and the image if it has no other."""
        await self._delete(f"/images/{quote(engine_name(request.image.name), safe='')}?force={request.force:d}")
        await self._images.describe()
        return RemoveImageResponse()

"""The data of volumes on this node."""

from urllib.parse import quote

from swarm_api.containers_pb2 import DeleteVolumeDataRequest, DeleteVolumeDataResponse

from swarm_worker.containers.base import ContainerRpcs
from swarm_worker.tasks.runtime import RefusedError


class VolumeRpcs(ContainerRpcs):
    """DeleteVolumeData."""

    async def DeleteVolumeData(self, request: DeleteVolumeDataRequest) -> DeleteVolumeDataResponse:
        """Delete the engine's volume; one that is gone already is fine."""
        try:
            await self._delete(f"/volumes/{quote(request.volume, safe='')}")
        except RefusedError as error:
            if "in use" not in str(error):
                raise
            raise RefusedError(
                f"Containers of ended tasks still have the volume {request.volume}; they go with their service."
            ) from error
        return DeleteVolumeDataResponse()

"""What a simulated node answers when a manager calls it: it has every image, no files, and reaches every route."""

import hashlib
from collections.abc import AsyncGenerator, AsyncIterator

import grpc
from swarm_api.images.image_names import digest_in, is_digest, listed_name
from swarm_api.images_pb2 import ImageOnNode, ImageOrigin
from swarm_api.node_readings_pb2 import ProbeRoutesRequest, ProbeRoutesResponse
from swarm_api.registries_pb2 import ResolveImageRequest, ResolveImageResponse

from swarm_worker.errors import CallError

_PUSHED = ImageOrigin(names=["simulated:latest"])  # so every team gets every image
_ABOUT_FILES = ("InspectMountSources", "PreviewFiles", "EraseVolume")  # an empty message says that there are none


async def answer(rpc: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
    """Answer the calls that a deploy makes, without any connection. See `tunnels.Answer`."""
    if rpc == "ProbeRoutes":
        targets = ProbeRoutesRequest.FromString(await anext(requests)).targets
        yield ProbeRoutesResponse(outcomes=[ProbeRoutesResponse.OUTCOME_REACHED] * len(targets)).SerializeToString()
    elif rpc == "LookUpImage":
        name = ImageOnNode.FromString(await anext(requests)).name
        yield ImageOnNode(name=name, id=_digest_of(name), origin=_PUSHED).SerializeToString()
    elif rpc == "ResolveImage":
        name = ResolveImageRequest.FromString(await anext(requests)).image
        yield ResolveImageResponse(digest=_digest_of(name)).SerializeToString()
    elif rpc in _ABOUT_FILES:
        yield b""
    else:
        raise CallError(grpc.StatusCode.FAILED_PRECONDITION, "A simulated node has no engine.")


def _digest_of(image: str) -> str:
    """Invent a digest that is the same on all nodes."""
    if is_digest(image):
        return image
    name = listed_name(image)
    return digest_in(name) or f"sha256:{hashlib.sha256(name.encode()).hexdigest()}"

"""What nodes answer about builds, registries, volumes and signals, for a cluster in this process."""
# ruff: noqa: N802 - the names of RPCs

import hashlib
from collections.abc import AsyncIterator

from google.protobuf.message import Message
from swarm_api.builds_pb2 import BuildImageRequest, BuildImageResponse, BuildStart
from swarm_api.containers_pb2 import DeleteVolumeDataResponse, PauseTaskResponse, SignalTaskResponse
from swarm_api.images.image_names import digest_in, digest_of, pinned_name
from swarm_api.images_pb2 import Image, ImageOnNode, ImageOrigin, ImageProgress, NodeImages
from swarm_api.naming import BUILT_FOR_LABEL
from swarm_api.node_volumes_pb2 import EraseVolumeResponse, FetchProgress
from swarm_api.registries_pb2 import CheckLoginResponse, PublishImageResponse, ResolveImageRequest, ResolveImageResponse
from swarm_manager.errors import RefusedError


class EnginesWithImages:
    """A method for each RPC; all nodes have the same images."""

    def __init__(self) -> None:
        self.registry: dict[str, str] | None = None  #: digests by name; None: it has all images, and names no digests
        self.names: list[str] = []
        self.builds: list[BuildStart] = []
        self.build_error = ""
        self._built_for: dict[str, str] = {}  # the labels of builds, by their names

    async def BuildImage(self, requests: AsyncIterator[bytes]) -> Message:
        start, content = BuildImageRequest.FromString(await anext(requests)).start, hashlib.sha256()
        while part := BuildImageRequest.FromString(await anext(requests)).context:
            content.update(part)
        if self.build_error:
            raise RefusedError(self.build_error)
        digest = f"sha256:{content.hexdigest()}"
        self.builds.append(start)
        self.names.append(pinned_name(start.image, digest))
        self._built_for[self.names[-1]] = start.options.labels.get(BUILT_FOR_LABEL, "")
        return BuildImageResponse(digest=digest)

    async def ResolveImage(self, requests: AsyncIterator[bytes]) -> Message:
        image = ResolveImageRequest.FromString(await anext(requests)).image
        if self.registry is not None and image not in self.registry:
            raise RefusedError(f"No registry has {image}.")
        return ResolveImageResponse(digest=(self.registry or {}).get(image, ""))

    async def ListImages(self, _: object) -> Message:
        return NodeImages(images=[Image(names=[name]) for name in self.names])

    async def LookUpImage(self, requests: AsyncIterator[bytes]) -> Message:
        name = ImageOnNode.FromString(await anext(requests)).name
        if name not in self.names:
            return ImageOnNode()
        origin = ImageOrigin(names=[name], built_for=self._built_for.get(name))
        return ImageOnNode(id=digest_in(name) or digest_of(name.encode()), origin=origin)

    async def FetchImage(self, _: object) -> Message:
        return ImageProgress()

    async def FetchTaskImages(self, _: object) -> Message:
        return FetchProgress(is_complete=True)

    async def DeleteVolumeData(self, _: object) -> Message:
        return DeleteVolumeDataResponse()

    async def EraseVolume(self, _: object) -> Message:
        return EraseVolumeResponse()

    async def SignalTask(self, _: object) -> Message:
        return SignalTaskResponse()

    async def PauseTask(self, _: object) -> Message:
        return PauseTaskResponse()

    async def CheckLogin(self, _: object) -> Message:
        return CheckLoginResponse()

    async def PublishImage(self, _: object) -> Message:
        return PublishImageResponse()

"""Nodes that answer questions about images."""

import asyncio
import threading
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator

from google.protobuf.message import Message
from swarm_api.builds_pb2 import BuildImageRequest, BuildImageResponse, BuildStart
from swarm_api.images.image_names import digest_in, digest_of, listed_name, parse_image, pinned_name
from swarm_api.images_pb2 import Image, ImageOnNode, ImageOrigin, NodeImages, RemoveImageRequest
from swarm_api.naming import BUILT_FOR_LABEL
from swarm_api.node_images_pb2 import FetchImageRequest
from swarm_api.registries_pb2 import ResolveImageRequest, ResolveImageResponse
from swarm_manager.errors import RefusedError

BASE = digest_of(b"base")


def id_behind(digest: str) -> str:
    """Return the id of the image whose manifest has this digest."""
    return digest_of(digest.encode())


class Nodes:
    """`NodeCalls` of nodes that each have their own images, and no build cache."""

    def __init__(self) -> None:
        self.images: defaultdict[str, dict[str, str]] = defaultdict(lambda: {"debian:latest": BASE})  # ids by name
        self.pulled: set[str] = set()  # ids of the images whose tags nodes pulled for tasks
        self.built_for: dict[str, str] = {}  # the labels of builds, by id
        self.registry: dict[str, str] = {}
        self.passwords: dict[str, str] = {}  # of the registry's private repositories
        self.builds: list[tuple[str, list[str]]] = []  # the image, and the ids of its bases
        self.build_starts: list[BuildStart] = []
        self.held: tuple[str, str] | None = None  # the node and the RPC that wait for `released`
        self.is_holding, self.released = threading.Event(), asyncio.Event()

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], _: object = None
    ) -> AsyncGenerator[bytes]:
        if self.held == (node_id, method):
            self.is_holding.set()
            await self.released.wait()
        answer = self._answer(self.images[node_id], method, await anext(requests))
        while method == "BuildImage" and BuildImageRequest.FromString(await anext(requests)).context:
            pass
        yield b"" if answer is None else answer.SerializeToString()

    def _answer(self, images: dict[str, str], method: str, request: bytes) -> Message | None:
        match method:
            case "LookUpImage":
                name = ImageOnNode.FromString(request).name
                found = digest_in(name) if digest_in(name) in images.values() else images.get(name)
                origin = ImageOrigin(built_for=self.built_for.get(found or ""))
                origin.names.extend(name for name in images if images[name] == found)
                origin.pulled_names.extend(origin.names if found in self.pulled else ())
                return ImageOnNode(id=found, is_pulled=found in self.pulled, origin=origin)
            case "ListImages":
                names = {key: [name for name in images if images[name] == key] for key in images.values()}
                return NodeImages(images=[Image(id=key, engine_id=key, names=names[key]) for key in names])
            case "ResolveImage":
                asked = ResolveImageRequest.FromString(request)
                name, repository = asked.image, parse_image(asked.image).repository
                if self.passwords.get(repository, "") not in ("", *(one.password for one in asked.sources.sources)):
                    raise RefusedError(f"The registry wants a login for {name}.")
                if name not in self.registry:
                    raise RefusedError(f"No registry has {name}.")
                if asked.pull:
                    images[pinned_name(name, self.registry[name])] = id_behind(self.registry[name])
                return ResolveImageResponse(digest=self.registry[name])
            case "BuildImage":
                start = BuildImageRequest.FromString(request).start
                self.builds.append(
                    (start.image, [(self.registry | images)[listed_name(base)] for base in start.base_images])
                )
                self.build_starts.append(start)
                digest = digest_of(repr(self.builds).encode())
                images[listed_name(start.image)] = images[pinned_name(start.image, digest)] = digest
                self.built_for[digest] = start.options.labels.get(BUILT_FOR_LABEL, "")
                return BuildImageResponse(digest=digest)
            case "FetchImage":
                fetch = FetchImageRequest.FromString(request)
                images[fetch.name] = fetch.id
            case "RemoveImage":
                images.pop(RemoveImageRequest.FromString(request).image.name, None)
        return None

"""An engine with the classic image store, in memory, and the nodes that send images to it."""

import asyncio
import io
import json
import tarfile
from collections.abc import AsyncGenerator, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import cast

from swarm_api.images.image_archive import layers_of
from swarm_api.images.image_names import digest_of, listed_name
from swarm_api.images_pb2 import Image, ImageManifest
from swarm_api.transfers_pb2 import TransferSource
from swarm_worker.engine.folders import Storage
from swarm_worker.engine.images import Inspected
from swarm_worker.images.service import ImageService
from swarm_worker.images.store import MANIFEST, ImageStore
from swarm_worker.transfers.service import Transfers


def layer_with(text: str) -> bytes:
    """A tar file with one file."""
    header = tarfile.TarInfo("file")
    header.size = len(text)
    with tarfile.open(fileobj=(archive := io.BytesIO()), mode="w") as writer:
        writer.addfile(header, io.BytesIO(text.encode()))
    return archive.getvalue()


@dataclass(frozen=True)
class Content:
    """An image of one layer, which it may have several times."""

    layer: bytes
    times: int = 1

    @property
    def config(self) -> bytes:
        return json.dumps({"rootfs": {"diff_ids": [digest_of(self.layer)] * self.times}}).encode()

    @property
    def id(self) -> str:
        return digest_of(self.config)


class MemoryEngine:
    """`ImageEngine`."""

    def __init__(self) -> None:
        self.layers: dict[str, list[str]] = {}  # by id
        self.names: dict[str, str] = {}  # the id of each
        self.loaded: list[str] = []

    def put(self, content: Content, *names: str) -> None:
        """What `docker build` or `docker pull` does."""
        self.layers[content.id] = layers_of(content.config)
        for name in names:
            self.tag(content.id, name)

    def storage(self) -> Storage:
        return Storage(is_containerd=False, folder=None)

    def all(self) -> list[Image]:
        return [Image(engine_id=one, names=self._names_of(one)) for one in self.layers]

    def inspect(self, name: str) -> Inspected | None:
        found = self.names.get(listed_name(name), name)
        return Inspected(found, self._names_of(found), self.layers[found], 0) if found in self.layers else None

    def save(self, engine_id: str) -> Iterator[bytes]:
        raise AssertionError(f"{engine_id} is exported")

    def load(self, archive: Iterable[bytes]) -> str:
        with tarfile.open(fileobj=io.BytesIO(b"".join(archive))) as reader:
            config = (reader.extractfile("config.json") or io.BytesIO()).read()
        self.layers[digest_of(config)] = layers_of(config)
        self.loaded.append(digest_of(config))
        return digest_of(config)

    def tag(self, engine_id: str, name: str) -> None:
        self.names[listed_name(name)] = engine_id

    def remove(self, image: Image) -> None:
        for name in image.names:
            if not self._names_of(untagged := self.names.pop(name)):
                del self.layers[untagged]
        self.layers.pop(image.engine_id, None)

    def _names_of(self, engine_id: str) -> list[str]:
        return sorted(name for name, one in self.names.items() if one == engine_id)


class Holders:
    """Nodes that have one image. One whose name says so stalls after a byte, or claims another size."""

    def __init__(self, content: Content) -> None:
        self._content = content

    async def read(self, source: TransferSource, part: str, offset: int) -> AsyncGenerator[bytes, None]:
        layer = self._content.layer
        size_bytes = len(layer) + {"slow-and-larger": 1, "slow-and-smaller": -2048}.get(source.node, 0)
        manifest = ImageManifest(config=self._content.config, layer_sizes_bytes=[size_bytes] * self._content.times)
        data = (manifest.SerializeToString() if part == MANIFEST else layer)[offset:]
        if source.node.startswith("slow") and (part == MANIFEST) == (source.node == "slow-manifest"):
            if data:
                yield data[:1]
            await asyncio.Future()
        for start in range(0, len(data), 1024):
            yield data[start : start + 1024]


def service_of(engine: MemoryEngine, folder: Path, offered: Content | None = None) -> ImageService:
    """The images of a node with this engine."""

    async def describe() -> None:
        """There are no managers."""

    holders = cast("Transfers", Holders(offered or Content(b"")))
    return ImageService(ImageStore(engine, folder), holders, describe)

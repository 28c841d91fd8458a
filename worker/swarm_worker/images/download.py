"""Layers on their way to this node. No sender is trusted: a layer counts when it has its digest."""

import asyncio
import hashlib
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import NamedTuple

import structlog
from google.protobuf.message import DecodeError
from swarm_api.ids import short_digest
from swarm_api.images.image_archive import MAX_MANIFEST_BYTES, BadImageError
from swarm_api.images.image_names import digest_of
from swarm_api.images_pb2 import ImageManifest
from swarm_api.transfers_pb2 import TransferSource

from swarm_worker.errors import CallError
from swarm_worker.images.store import MANIFEST, in_thread
from swarm_worker.tasks.runtime import PROGRESS_INTERVAL_S, RefusedError, layers_progress
from swarm_worker.transfers.sender import MAX_STREAMS_OF_READER

#: `transfers.service.Transfers.read`
Read = Callable[[TransferSource, str, int], AsyncGenerator[bytes, None]]
Progress = Callable[[str], None]
#: The size in bytes that a source claims for a layer, asked at a pace. Raises as `read_manifest` does.
SizeFrom = Callable[[TransferSource, "Layer", "Pace"], Awaitable[int]]

log = structlog.get_logger(__name__)


class Pace(NamedTuple):
    """The least that a stream must deliver in each period."""

    size_bytes: int
    period_s: float


FAST = Pace(10 * 10**6, 30.0)  # while another sender may be faster
SLOWEST = Pace(10**6, 300.0)  # a sender may be busy with other nodes, or wait for its engine's export


class TooSlowError(OSError):
    """A sender misses its pace; the text is a part of a sentence."""


class Layer:
    """A file that is named by the digest that it is to have. What it has stays for the next attempt."""

    def __init__(self, path: Path, size_bytes: int) -> None:
        """Blocks."""
        self.digest, self.size_bytes = path.name, size_bytes
        self.path = path
        path.touch()
        with path.open("rb") as file:
            self._hash = hashlib.file_digest(file, "sha256")
            self.offset = file.tell()

    async def receive(self, pieces: AsyncIterator[bytes]) -> None:
        """Take pieces until it is complete.  BadImageError: they end early, or are wrong; then it is empty again."""
        while self.offset < self.size_bytes:
            if not (data := await anext(pieces, b"")):
                raise BadImageError(f"layer {short_digest(self.digest)} is incomplete")
            await in_thread(self._append, data)
        if f"sha256:{self._hash.hexdigest()}" != self.digest:
            await in_thread(self.path.write_bytes, b"")
            self._hash, self.offset = hashlib.sha256(), 0
            raise BadImageError(f"layer {short_digest(self.digest)} does not match its digest")

    def _append(self, data: bytes) -> None:
        with self.path.open("r+b") as file:
            file.seek(self.offset)
            file.write(data)
        self._hash.update(data)
        self.offset += len(data)


def pace_of(*, is_last: bool) -> Pace:
    """What a sender must keep; `is_last`: no other one may be faster."""
    return SLOWEST if is_last else FAST


async def _paced(pieces: AsyncGenerator[bytes, None], pace: Pace) -> AsyncGenerator[bytes, None]:
    """The pieces; TooSlowError when they do not keep the pace."""
    clock, owed_bytes, deadline = asyncio.get_running_loop().time, 0, 0.0
    async with aclosing(pieces):
        while True:
            if owed_bytes <= 0:
                owed_bytes, deadline = pace.size_bytes, clock() + pace.period_s
            try:
                async with asyncio.timeout_at(deadline):
                    data = await anext(pieces, b"")
            except TimeoutError:
                raise TooSlowError(f"it sent less than {pace.size_bytes / 1e6:g} MB in {pace.period_s:g} s") from None
            if not data:
                return
            owed_bytes -= len(data)
            yield data


async def receive_in_order(layers: Sequence[Layer], pieces: AsyncGenerator[bytes, None]) -> None:
    """Complete layers from one stream.  Raises BadImageError and TooSlowError."""
    async with aclosing(_paced(pieces, SLOWEST)) as paced:
        for layer in layers:
            await layer.receive(paced)


async def read_manifest(read: Read, source: TransferSource, image_id: str, pace: Pace) -> ImageManifest:
    """The manifest of an image, whose sizes are unverified.

    Raises CallError, BadImageError and TooSlowError.
    """
    data = b""
    async with aclosing(_paced(read(source, MANIFEST, 0), pace)) as pieces:
        while len(data) <= MAX_MANIFEST_BYTES and (piece := await anext(pieces, b"")):
            data += piece
    try:
        manifest = ImageManifest.FromString(data)
    except DecodeError as error:
        raise BadImageError(f"the manifest from {source.node} cannot be read") from error
    if digest_of(manifest.config) != image_id:
        raise BadImageError(f"the config from {source.node} does not match the image's id")
    return manifest


class Download:
    """Reads several layers at a time, each from the source that has the least to do.

    A source that fails is dropped. One that is slow is used again only when all are. Each is held to the sizes that it
    claims itself, so that a liar cannot make the others seem to fail.
    """

    def __init__(
        self, read: Read, size_from: SizeFrom, sources: Sequence[TransferSource], layers: Sequence[Layer]
    ) -> None:
        self._read, self._size_from = read, size_from
        self._sources = {source.node: source for source in sources}
        self._layers = layers
        self._streams: Counter[str] = Counter()  # of every source that was used
        self._failures: dict[str, str] = {}
        self._slow: set[str] = set()
        self._turns = asyncio.Semaphore(MAX_STREAMS_OF_READER)

    async def run(self, progress: Progress) -> None:
        """Complete the layers.  RefusedError: no source is left.  OSError: this node's disk fails."""
        tasks = pending = {asyncio.create_task(self._complete(layer)) for layer in self._layers}
        try:
            while pending:
                done, pending = await asyncio.wait(pending, timeout=PROGRESS_INTERVAL_S)
                await asyncio.gather(*done)
                each = ((short_digest(one.digest), one.offset, one.size_bytes) for one in self._layers)
                progress(f"{self._amount()}, {layers_progress(each, len(tasks) - len(pending), len(tasks))}")
        finally:
            for task in pending:
                task.cancel()

    def _amount(self) -> str:
        have, size = sum(one.offset for one in self._layers), sum(one.size_bytes for one in self._layers)
        nodes = " and ".join(sorted(self._streams.keys() - self._failures.keys()))
        return f"{have / 1e6:.0f} of {size / 1e6:.0f} MB from {nodes}"

    async def _complete(self, layer: Layer) -> None:
        async with self._turns:
            while usable := [node for node in self._sources if node not in self._failures]:
                fast = [node for node in usable if node not in self._slow]
                node = min(fast or usable, key=self._streams.__getitem__)
                if await self._receive(layer, node, may_switch=bool(fast) and len(usable) > 1):
                    return
        raise RefusedError("; ".join(f"from {node}: {why}" for node, why in sorted(self._failures.items())))

    async def _receive(self, layer: Layer, node: str, *, may_switch: bool) -> bool:
        began_at = layer.offset
        self._streams[node] += 1
        try:
            source, pace = self._sources[node], pace_of(is_last=not may_switch)
            layer.size_bytes = await self._size_from(source, layer, pace)
            async with aclosing(_paced(self._read(source, layer.digest, began_at), pace)) as pieces:
                await layer.receive(pieces)
        except (CallError, BadImageError, TooSlowError) as error:
            log.warning("layer not received", node=node, layer=layer.digest, offset=layer.offset, reason=str(error))
            if isinstance(error, TooSlowError) and may_switch:
                self._slow.add(node)
            elif layer.offset >= began_at:  # else the wrong bytes may have been those of the sender before
                self._failures[node] = str(error).rstrip(".")
            return False
        finally:
            self._streams[node] -= 1
        log.info("layer received", node=node, layer=layer.digest, resumed_at=began_at, size_bytes=layer.size_bytes)
        return True

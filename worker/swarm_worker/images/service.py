"""What managers ask of this node about images (images.proto)."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from weakref import WeakValueDictionary

import structlog
from swarm_api.images.image_archive import sizes_of
from swarm_api.images.image_names import SPARE_PREFIX, digest_in, digest_of
from swarm_api.images_pb2 import (
    Image,
    ImageManifest,
    ImageOnNode,
    ImageProgress,
    ListImagesRequest,
    NodeImages,
    UploadImageRequest,
    UploadImageResponse,
)
from swarm_api.node_backups_pb2 import StoredSnapshot
from swarm_api.node_images_pb2 import FetchImageRequest, ImageSnapshotRequest, OfferImageRequest
from swarm_api.restic.errors import ResticError
from swarm_api.restic.repository import Restic, commit
from swarm_api.runtime.background_tasks import SharedTasks
from swarm_api.transfers_pb2 import TransferSource

from swarm_worker.errors import CallError
from swarm_worker.images.download import Download, Layer, Pace, Progress, pace_of, read_manifest, receive_in_order
from swarm_worker.images.plain_layers import require_distinct_layers, require_plain_layer
from swarm_worker.images.pulled_names import COPIES_FILE, PulledNames
from swarm_worker.images.snapshots import IMAGE_FILE, ImageReader, send_image
from swarm_worker.images.store import Export, ImageStore, in_thread
from swarm_worker.tasks.runtime import NotFoundError, RefusedError
from swarm_worker.transfers.service import Transfers

log = structlog.get_logger(__name__)


class ImageService:
    """The images of this node, on the event loop. Its methods raise as those of `ImageStore` do."""

    def __init__(
        self,
        store: ImageStore,
        transfers: Transfers,
        describe: Callable[[], Awaitable[None]],
        *,
        trusts_workers: bool = True,
    ) -> None:
        """`describe` tells the managers which images the node has now."""
        self.store = store
        self.describe = describe
        self.copies = PulledNames(store.incoming.with_name(COPIES_FILE))  # see `registry_copies.py`
        self._pulled = PulledNames(store.incoming.with_name("pulled.json"))
        self._transfers = transfers
        self._trusts_workers = trusts_workers
        self._exports: dict[str, Export] = {}  # by the image's id
        self._receiving: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._arriving: Counter[str] = Counter()  # fetches and uploads, by the image's id
        self._loads: SharedTasks[None] = SharedTasks()  # by the image's id; the engine goes on when a caller leaves
        self._look_ups: SharedTasks[str] = SharedTasks()  # by the engine's id; each may export the whole image

    async def adopt(self, name: str) -> str:
        """Take over an image that was built or pulled here under this name or id; its id."""
        await in_thread(self.store.complete, name)
        await in_thread(self.store.manage, name)
        await in_thread(self.copies.discard, name)
        await self.describe()
        return (await self.LookUpImage(ImageOnNode(name=name))).id

    async def adopt_pulled(self, name: str, pull: Callable[[], Awaitable[None]]) -> None:
        """Pull an image, and take it over unless the name stood for it before."""
        before = await in_thread(self.store.find, name)
        await pull()
        with suppress(NotFoundError):  # creating the container tells
            pulled = await in_thread(self.store.get, name)
            whole = await in_thread(self.store.complete, name)
            if before is None or before.engine_id not in (pulled.engine_id, whole.engine_id):
                await in_thread(self.store.manage, name)
                if not digest_in(name):
                    await in_thread(self._pulled.add, name, whole.engine_id)

    async def pin_copy(self, name: str, pinned: str) -> bool:
        """See `tasks.executor.PinCopy`."""
        try:
            found = await in_thread(self.store.find, name)
            if found is None or (await self.LookUpImage(ImageOnNode(name=found.engine_id))).id != digest_in(pinned):
                return False
            await in_thread(self.store.name, found.engine_id, pinned)
        except (CallError, OSError, NotFoundError, RefusedError) as error:
            log.info("an image cannot be compared with a pin", image=name, reason=str(error))
            return False
        await self.describe()
        return True

    async def fetch(
        self, image_id: str, sources: Sequence[TransferSource], progress: Progress, *, is_trusted: bool = True
    ) -> None:
        """Get an image from other nodes, unless it is here. It gets no name. RefusedError says why that failed.

        `is_trusted` is false if only the senders vouch for the id, and so could have chosen any layers.
        """
        if await in_thread(self.store.find, image_id):
            return
        failure, read = "", self._transfers.read
        manifests: dict[str, ImageManifest] = {}  # by node

        async def size_from(source: TransferSource, layer: Layer, pace: Pace) -> int:
            if source.node not in manifests:
                manifests[source.node] = await read_manifest(read, source, image_id, pace)
            size_bytes = sizes_of(manifests[source.node])[layer.digest]
            if size_bytes > layer.size_bytes:
                await in_thread(self.store.require_room_for, size_bytes)
            return size_bytes

        for first, source in enumerate(sources):  # the first one may be lost, or claim more than there is room for
            try:
                pace = pace_of(is_last=first == len(sources) - 1)
                manifest = manifests[source.node] = await read_manifest(read, source, image_id, pace)
                if not is_trusted:
                    require_distinct_layers(manifest.config)
                async with self._received(manifest) as layers:
                    await Download(read, size_from, sources[first:], layers).run(progress)
                    for layer in () if is_trusted else layers:
                        await in_thread(require_plain_layer, layer.path)
            except (CallError, OSError, RefusedError) as error:
                failure = failure or str(error)
            else:
                return
        raise RefusedError(failure or "no node that has the image answers")

    async def size_of(self, image_id: str, sources: Sequence[TransferSource]) -> int:
        """Return the bytes of an image's layers, as the first source that answers claims. RefusedError: none does."""
        failure = ""
        for source in sources:
            try:
                manifest = await read_manifest(self._transfers.read, source, image_id, pace_of(is_last=True))
                return sum(sizes_of(manifest).values())
            except (CallError, OSError) as error:
                failure = failure or str(error)
        raise RefusedError(failure or "no node that has the image answers")

    def is_registry_copy(self, image: Image) -> bool:
        """Say whether an image that the store has listed is here only as the copy of a registry's image."""
        tags = [name for name in image.names if "@" not in name]
        is_copy = bool(tags) and all(self.copies.has(tag, image.engine_id) for tag in tags)
        return is_copy and image.is_managed and not image.has_containers

    async def discard(self, image_id: str, unless_in: str) -> None:
        """As `ImageStore.discard`, unless another caller is receiving the image."""
        await self._loads.wait(image_id)
        if not self._arriving[image_id]:
            await in_thread(self.store.discard, image_id, unless_in)

    async def ListImages(self, _: ListImagesRequest) -> AsyncIterator[NodeImages]:
        """All images, and the disk that they are on."""
        disk = await in_thread(lambda: self.store.engine.storage().fullest_disk())
        await self.describe()
        yield NodeImages(images=await in_thread(self.store.all), disk=disk)

    async def LookUpImage(self, request: ImageOnNode) -> ImageOnNode:
        """The id of an image, if it is here. An image that a service is pinned to may have only its plain name."""
        found = await in_thread(self.store.find, request.name) or await in_thread(self.store.find_pinned, request.name)
        if found is None:
            return ImageOnNode()
        image_id = await self._look_ups.result(found.engine_id, lambda: in_thread(self.store.id_of, found))
        is_pulled = self._pulled.has(request.name, found.engine_id)
        answer = ImageOnNode(id=image_id, platform=found.platform, is_pulled=is_pulled)
        if request.HasField("origin"):
            answer.origin.built_for = found.built_for
            answer.origin.names.extend(found.names)
            answer.origin.pulled_names.extend(name for name in found.names if self._pulled.has(name, found.engine_id))
            if image_id == found.engine_id:  # the containerd store gives digests to loaded images, too
                answer.origin.names.extend(found.digests)
        return answer

    async def OfferImage(self, request: OfferImageRequest) -> AsyncIterator[TransferSource]:
        """Let another node read an image until the call ends."""
        export = self._exports.setdefault(request.id, Export(self.store, request.id))
        export.readers += 1
        try:
            async with self._transfers.offer(request.reader_id, export.read) as source:
                yield source
                if (await in_thread(self.store.engine.storage)).is_containerd:
                    await self.describe()  # the id may be known only now
                await asyncio.Future()
        finally:
            export.readers -= 1
            if not export.readers:
                await asyncio.shield(in_thread(self._exports.pop(request.id).close))

    async def FetchImage(self, request: FetchImageRequest) -> AsyncIterator[ImageProgress]:
        """Get an image from other nodes, and name it."""
        is_trusted = self._admit(request.name)
        texts: asyncio.Queue[str] = asyncio.Queue()
        fetching = asyncio.create_task(self.fetch(request.id, request.sources, texts.put_nowait, is_trusted=is_trusted))
        fetching.add_done_callback(lambda _: texts.put_nowait(""))
        try:
            while text := await texts.get():
                yield ImageProgress(text=text)
            await fetching
        finally:
            fetching.cancel()
        await in_thread(self.store.name, request.id, request.name)
        await in_thread(self._pulled.discard, request.name)
        await in_thread(self.copies.discard, request.name)
        await self.describe()

    async def UploadImage(self, requests: AsyncIterator[UploadImageRequest]) -> AsyncIterator[UploadImageResponse]:
        """Get an image from a user. It gets no name."""
        async with self._received((await anext(requests)).manifest) as layers:
            missing = [UploadImageResponse.Layer(digest=layer.digest, offset=layer.offset) for layer in layers]
            yield UploadImageResponse(missing=missing)
            await receive_in_order(layers, (request.data async for request in requests))

    async def StoreImage(self, request: ImageSnapshotRequest) -> StoredSnapshot:
        """Store an image in a backup target."""
        try:
            async with Restic(request.repository).storing(IMAGE_FILE, [request.name]) as restic:
                await restic.on_thread(send_image, self.store, request.id, restic)
                return await commit(restic)
        except ResticError as error:
            raise RefusedError(str(error)) from error

    async def RestoreImage(self, request: ImageSnapshotRequest) -> ImageOnNode:
        """Get an image from a backup target, and name it."""
        is_trusted = self._admit(request.name)
        try:
            async with Restic(request.repository).loading(request.snapshot_id, IMAGE_FILE) as restic:
                reader = await restic.on_thread(ImageReader, restic, request.id)
                if not is_trusted:
                    require_distinct_layers(reader.manifest.config)
                async with self._received(reader.manifest) as layers:
                    await restic.on_thread(reader.fill, {layer.digest: layer.path for layer in layers})
                    for layer in () if is_trusted else layers:
                        await in_thread(require_plain_layer, layer.path)
        except ResticError as error:
            raise RefusedError(str(error)) from error
        await in_thread(self.store.name, request.id, request.name)
        await self.describe()
        return ImageOnNode(name=request.name, id=request.id)

    def _admit(self, name: str) -> bool:
        """Say whether a copy of this name is trusted: the id behind an unpinned name may be a worker's choice."""
        is_trusted = bool(digest_in(name)) or not name.startswith(SPARE_PREFIX)
        if not (is_trusted or self._trusts_workers):
            raise RefusedError("The node takes no spare copy of an unpinned image, because of image_names_from.")
        return is_trusted

    @asynccontextmanager
    async def _received(self, manifest: ImageManifest) -> AsyncIterator[list[Layer]]:
        """The layers that are missing; the image is loaded when the caller has completed them.

        Images with the same base take turns, so that it is fetched once.
        """
        sizes, image_id = sizes_of(manifest), digest_of(manifest.config)
        folder = self.store.incoming / image_id
        self._arriving[image_id] += 1
        try:
            async with self._receiving.setdefault(next(iter(sizes), ""), asyncio.Lock()):
                await self._loads.wait(image_id)
                if await in_thread(self.store.find, image_id):
                    yield []
                    return
                ready = await in_thread(self.store.prepare, manifest.config, sizes, folder)
                yield [await in_thread(Layer, path, sizes[digest]) for digest, path in ready.missing.items()]
                await self._loads.result(image_id, lambda: in_thread(self.store.load, manifest.config, folder, ready))
        finally:
            self._arriving -= Counter([image_id])

"""The copies of registries' images that a manager's node keeps, so that other nodes get them without a login.

Other nodes believe a manager about the image behind a digest. So a copy from a worker is named only if the registry has
confirmed its id (`manifests.py`), or else by a pull, as for a task (`supply.py`).
"""

from collections.abc import Callable, Sequence
from functools import partial

import grpc
import structlog
from swarm_api.images._room import has_ample_room, is_short_of_room
from swarm_api.images.image_names import digest_in
from swarm_api.images_pb2 import Image, ImageOnNode
from swarm_api.node_images_pb2 import (
    CheckTagRequest,
    CheckTagResponse,
    ConfirmImageRequest,
    ConfirmImageResponse,
    FetchImageRequest,
    KeepImageRequest,
)
from swarm_api.objects_pb2 import Disk
from swarm_api.types_pb2 import RegistrySource

from swarm_worker.images.confirmed_ids import CONFIRMED_FILE, ConfirmedIds
from swarm_worker.images.manifests import check_tag, read_ids
from swarm_worker.images.service import ImageService
from swarm_worker.images.store import in_thread
from swarm_worker.images.supply import Supply
from swarm_worker.tasks.runtime import RefusedError, RegistryBusyError

_ROOM_PER_BYTE = 3  # the layers, the engine's copy of them, and their files

log = structlog.get_logger(__name__)


class RegistryCopies:
    """Its methods raise as those of `ImageService` do."""

    def __init__(
        self,
        images: ImageService,
        leader: Callable[[], grpc.aio.Channel],
        pull: Callable[[str, Sequence[RegistrySource]], None],
        *,
        is_on: bool = True,
        trusts_workers: bool = True,
    ) -> None:
        """`leader` opens a channel; `pull` blocks."""
        self._images, self._store = images, images.store
        self._leader, self._pull = leader, pull
        self._is_on, self._trusts_workers = is_on, trusts_workers
        self.confirmed = ConfirmedIds(images.store.incoming.with_name(CONFIRMED_FILE))

    async def ConfirmImage(self, request: ConfirmImageRequest) -> ConfirmImageResponse:
        """Return the ids that a pinned name stands for. The registry is asked only if they are not known yet."""
        ids = self.confirmed.get(request.name)
        if ids is None and (request.ids or request.registry.sources):
            try:
                ids = list(request.ids) or await in_thread(
                    read_ids, request.name, request.registry.sources, request.platform
                )
            except RegistryBusyError:
                raise
            except RefusedError as error:
                return ConfirmImageResponse(refusal=str(error))
            await in_thread(self.confirmed.add, request.name, ids)
        return ConfirmImageResponse(is_known=ids is not None, ids=ids)

    async def CheckTag(self, request: CheckTagRequest) -> CheckTagResponse:
        """Return what a tag stands for in its registry now, or why that is unknown."""
        try:
            return await in_thread(check_tag, request)
        except RefusedError as error:
            return CheckTagResponse(problem=str(error))

    async def KeepImage(self, request: KeepImageRequest) -> ImageOnNode:
        """Get a copy, unless the image is here or the disk cannot spare the room."""
        if not self._is_on:
            raise RefusedError("The node takes no copy of a registry's image, because of registry_copies.")
        if not await in_thread(self._store.find, request.name):
            size_bytes = await self._images.size_of(request.found.id, request.found.sources)
            if not has_ample_room(await self._disk() or Disk(), _ROOM_PER_BYTE * size_bytes):
                raise RefusedError(f"The node's disk cannot spare the room for {size_bytes / 1e6:.0f} MB.")
            await self._fetch(request)
            fetched = await in_thread(self._store.get, request.name)
            await in_thread(self._images.copies.add, request.name, fetched.engine_id)
        await self._images.describe()
        return ImageOnNode(name=request.name)

    async def give_up(self) -> None:
        """Remove copies while the disk is short of room, the largest first; all of them if they are turned off."""
        if self._images.copies.is_empty() or not await self._must_give_up():
            return
        copies = filter(self._images.is_registry_copy, await in_thread(self._store.all))
        for image in sorted(copies, key=lambda copy: -copy.size_bytes):
            await self._remove(image)
            if not await self._must_give_up():
                return

    async def _fetch(self, request: KeepImageRequest) -> None:
        found = request.found
        if digest_in(request.name):
            pull = partial(in_thread, self._pull, request.name, request.registry.sources)
            supply = Supply(self._images, self._leader, request.name, lambda _: None)
            await supply.run_with(found, pull, trusts_workers=self._trusts_workers)
            return
        async for _ in self._images.FetchImage(
            FetchImageRequest(name=request.name, id=found.id, sources=found.sources)
        ):
            pass

    async def _remove(self, image: Image) -> None:
        try:
            if not await in_thread(self._store.remove, image, self._store.used_at_s(image)):
                return
        except RefusedError as error:
            log.info("copy of a registry's image stays", id=image.id, reason=str(error))
            return
        log.info("copy of a registry's image given up", id=image.id, names=list(image.names))
        for name in image.names:
            await in_thread(self._images.copies.discard, name)
        await self._images.describe()

    async def _must_give_up(self) -> bool:
        if not self._is_on:
            return True
        disk = await self._disk()
        return disk is not None and is_short_of_room(disk)

    async def _disk(self) -> Disk | None:
        return await in_thread(lambda: self._store.engine.storage().fullest_disk())

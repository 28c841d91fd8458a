"""Connects the package `images` to the node, and imports it only when it is needed."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable
from contextlib import aclosing
from functools import cached_property, partial
from typing import TYPE_CHECKING

import grpc
import structlog
from swarm_api import images_pb2, node_images_pb2
from swarm_api.images.image_names import all_names, id_bytes
from swarm_api.images_pb2 import ImageNames
from swarm_api.images_pb2_grpc import ImagesStub
from swarm_api.objects_pb2 import ReportedImage
from swarm_api.text._os_errors import os_reason

from swarm_worker.config import Config
from swarm_worker.errors import CallError
from swarm_worker.images.confirmed_ids import CONFIRMED_FILE
from swarm_worker.images.pulled_names import COPIES_FILE
from swarm_worker.manager_link.tunnels import call_method
from swarm_worker.tasks.runtime import EngineError
from swarm_worker.transfers.service import Transfers

if TYPE_CHECKING:
    from swarm_worker.images.registry_copies import RegistryCopies
    from swarm_worker.images.service import ImageService

COLLECT_INTERVAL_S = 600.0
_ROOM_INTERVAL_S = 30.0
_ASK_TIMEOUT_S = 30.0
_OF_USERS = images_pb2.DESCRIPTOR.services_by_name["Images"]
IMAGE_RPCS = {
    **node_images_pb2.DESCRIPTOR.services_by_name["NodeImageStore"].methods_by_name,
    **{name: _OF_USERS.methods_by_name[name] for name in ("ListImages", "UploadImage")},
}

log = structlog.get_logger(__name__)


class Images:
    """All that the node does with images."""

    def __init__(
        self,
        config: Config,
        transfers: Transfers,
        leader: Callable[[], grpc.aio.Channel],
        describe: Callable[[], Awaitable[None]],
    ) -> None:
        """`leader` opens a channel; `describe` tells the managers which images the node has now."""
        self._config = config
        self._transfers = transfers
        self._leader = leader
        self._describe = describe

    @cached_property
    def service(self) -> "ImageService":
        """The images in the node's engine."""
        from swarm_worker.engine.api import DockerApi
        from swarm_worker.engine.images import DockerImages
        from swarm_worker.images.service import ImageService
        from swarm_worker.images.store import ImageStore

        store = ImageStore(DockerImages(DockerApi(self._config.docker_host)), self._config.images_dir)
        trusts_workers = self._config.image_names_from == "nodes"
        return ImageService(store, self._transfers, self._describe, trusts_workers=trusts_workers)

    @cached_property
    def _copies(self) -> "RegistryCopies":
        from swarm_worker.engine import registry
        from swarm_worker.engine.api import DockerApi
        from swarm_worker.images.registry_copies import RegistryCopies

        config = self._config
        return RegistryCopies(
            self.service,
            self._leader,
            partial(registry.pull, DockerApi(config.docker_host)),
            is_on=config.registry_copies == "on",
            trusts_workers=config.image_names_from == "nodes",
        )

    async def provide(self, name: str, pull: Callable[[], Awaitable[None]], progress: Callable[[str], None]) -> None:
        """See `tasks.executor.ProvideImage`."""
        from swarm_worker.images.supply import Supply

        trusts_workers = self._config.image_names_from == "nodes"
        await Supply(self.service, self._leader, name, progress).run(pull, trusts_workers=trusts_workers)
        await self._describe()

    async def provide_by_pull(
        self, name: str, pull: Callable[[], Awaitable[None]], _progress: Callable[[str], None]
    ) -> None:
        """The same, but always by the pull."""
        await self.service.adopt_pulled(name, pull)

    async def pin_copy(self, name: str, pinned: str) -> bool:
        """See `tasks.executor.PinCopy`."""
        return await self.service.pin_copy(name, pinned)

    def identify(self, images: Iterable[ReportedImage]) -> None:
        """Replace the engine's ids by the cluster's, which differ with the containerd store."""
        for image in images if self._config.images_dir.exists() else ():
            known = id_bytes(self.service.store.known_id(f"sha256:{image.id.hex()}"))
            image.is_engine_id &= known == image.id
            image.id = known

    async def answer(self, rpc: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
        """The serialized answers to one of `IMAGE_RPCS`; CallError when it fails."""
        servicer = self._copies if rpc in ("KeepImage", "ConfirmImage", "CheckTag") else self.service
        try:
            async with aclosing(call_method(servicer, IMAGE_RPCS[rpc], requests)) as answers:
                async for answer in answers:
                    yield answer
        except EngineError as error:
            raise CallError(grpc.StatusCode.FAILED_PRECONDITION, str(error)) from error
        except OSError as error:
            text = f"The node could not read or store an image ({os_reason(error)})."
            raise CallError(grpc.StatusCode.FAILED_PRECONDITION, text) from error

    async def collect_garbage(self) -> None:
        """Remove unused images from time to time, until cancelled."""
        config = self._config
        while True:
            await asyncio.sleep(max(1.0, min(COLLECT_INTERVAL_S, config.unused_images_age_s)))
            if not config.images_dir.exists():
                continue
            from swarm_worker.images.garbage import collect

            try:
                limits = config.unused_images_age_s, config.unused_images_bytes
                await collect(self.service.store, self._kept, *limits, self._awaited)
                await self._forget_confirmations()
            except (EngineError, OSError, grpc.aio.AioRpcError) as error:
                log.info("unused images stay for now", reason=str(error))

    async def keep_room(self) -> None:
        """Give up copies of registries' images whenever the disk runs short, until cancelled."""
        while True:
            await asyncio.sleep(_ROOM_INTERVAL_S)
            if (self._config.images_dir / COPIES_FILE).exists():
                try:
                    await self._copies.give_up()
                except (EngineError, OSError) as error:
                    log.info("copies of registries' images stay for now", reason=str(error))

    async def _forget_confirmations(self) -> None:
        """Forget the ids of the images that no service needs any more."""
        if (self._config.images_dir / CONFIRMED_FILE).exists() and (names := self._copies.confirmed.names()):
            needed = (await self._ask_about(names)).needed
            await asyncio.to_thread(self._copies.confirmed.discard, set(names).difference(needed))

    async def _kept(self, names: list[str]) -> set[str]:
        """Return those that must stay. The copy of a registry's image does not stay for older revisions."""
        answer = await self._ask_about(names)
        copies = filter(self.service.is_registry_copy, await asyncio.to_thread(self.service.store.all))
        unneeded = (all_names(copy) for copy in copies if set(answer.needed).isdisjoint(copy.names))
        return set(answer.names).difference(*unneeded)

    async def _awaited(self, names: list[str]) -> set[str]:
        return set((await self._ask_about(names)).awaited)

    async def _ask_about(self, names: list[str]) -> ImageNames:
        async with self._leader() as channel:
            return await ImagesStub(channel).ListKeptImages(ImageNames(names=names), timeout=_ASK_TIMEOUT_S)

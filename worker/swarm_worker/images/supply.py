"""Gets the image that a task lacks.

Theory of operation
    First come the nodes that are known to have it, then its registry, then all nodes.  Layers are taken from anyone,
    because they are checked.  The question is who says which image a name stands for.  If only workers do, the image is
    loaded without its name, and then pulled: the engine finds that it has the layers, and the registry names it.  Such
    an unconfirmed copy only spares the registry, so it gets a limited time, and is removed unless the pull confirms it.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import grpc
import structlog
from swarm_api.client.manager_channel import is_retried
from swarm_api.images.image_names import digest_in, listed_name
from swarm_api.images_pb2 import FindImageRequest, FindImageResponse
from swarm_api.images_pb2_grpc import ImagesStub

from swarm_worker.errors import CallError
from swarm_worker.images.download import Progress
from swarm_worker.images.service import ImageService
from swarm_worker.images.store import in_thread
from swarm_worker.manager_link.channels import reason_of
from swarm_worker.tasks.runtime import EngineError, ImageRefusedError, PullFailedError, RefusedError, UnavailableError

UNCONFIRMED_TIMEOUT_S = 300.0
_SEARCHES = 2  # of each kind: offers end with the manager that arranged them, and a lost node is not down at once

log = structlog.get_logger(__name__)


class Supply:
    """The search for one image."""

    def __init__(
        self, images: ImageService, leader: Callable[[], grpc.aio.Channel], name: str, progress: Progress
    ) -> None:
        """`leader` opens a channel."""
        self._images = images
        self._leader = leader
        self._name = listed_name(name)
        self._progress = progress
        self._outcome = ""  # of the last search on other nodes
        self._unconfirmed: set[str] = set()  # ids of fetched images that only a worker vouches for

    async def run(self, pull: Callable[[], Awaitable[None]], *, trusts_workers: bool) -> None:
        """Have the image under its name; raises as `tasks.executor.ProvideImage` says."""
        if here := await in_thread(self._images.store.find_pinned, self._name):
            await in_thread(self._images.store.name, here.engine_id, self._name)
            return
        async with self._discarding_unconfirmed():
            await self._search(pull, trusts_workers=trusts_workers)

    async def run_with(
        self, found: FindImageResponse, pull: Callable[[], Awaitable[None]], *, trusts_workers: bool
    ) -> None:
        """Have the image under its name, from nodes that the leader has found already. RefusedError says why not."""
        if found.trust == FindImageResponse.TRUST_FULL:
            if not await self._take(found):
                raise RefusedError(self._outcome)
            return
        async with self._discarding_unconfirmed():
            if trusts_workers:
                await self._load_unconfirmed(found)
            await self._images.adopt_pulled(self._name, pull)

    @asynccontextmanager
    async def _discarding_unconfirmed(self) -> AsyncIterator[None]:
        try:
            yield
        finally:
            for image_id in self._unconfirmed:
                try:
                    await self._images.discard(image_id, self._name)
                except (CallError, EngineError, OSError) as error:
                    log.info("unconfirmed copy stays until it is garbage", id=image_id, reason=str(error))

    async def _search(self, pull: Callable[[], Awaitable[None]], *, trusts_workers: bool) -> None:
        for searches_left in reversed(range(_SEARCHES)):
            async with self._found(everywhere=False) as found:
                if found.trust == FindImageResponse.TRUST_FULL:
                    if await self._take(found):
                        return
                    if searches_left:
                        continue
                elif found.id and trusts_workers:
                    await self._load_unconfirmed(found)
                try:
                    await self._images.adopt_pulled(self._name, pull)
                except RefusedError as error:
                    refusal, kind = str(error).rstrip("."), type(error)
                    break
                return
        enough = FindImageResponse.TRUST_WORKERS if trusts_workers else FindImageResponse.TRUST_FULL
        for _ in range(_SEARCHES):
            async with self._found(everywhere=True) as found:
                if not found.id:
                    break
                if kind is ImageRefusedError:
                    kind = PullFailedError  # a node has it
                if found.trust >= enough and await self._take(found):
                    return
        raise kind(f"{refusal}; {self._outcome}")

    async def _take(self, found: FindImageResponse) -> bool:
        """Fetch what was found, and name it; whether the image is here now."""
        self._unconfirmed.discard(found.id)
        try:
            await self._images.fetch(found.id, found.sources, self._progress)
        except RefusedError as error:
            self._outcome = f"fetching it from other nodes failed: {error}"
            return False
        if not await in_thread(self._images.store.engine.inspect, self._name):  # else a user has pushed one meanwhile
            await in_thread(self._images.store.name, found.id, self._name)
        return True

    async def _load_unconfirmed(self, found: FindImageResponse) -> None:
        if await in_thread(self._images.store.find, found.id):
            return  # not ours to remove
        self._unconfirmed.add(found.id)
        try:
            async with asyncio.timeout(UNCONFIRMED_TIMEOUT_S):
                await self._images.fetch(found.id, found.sources, self._progress, is_trusted=False)
        except (EngineError, TimeoutError) as error:  # if the engine is down, the pull tells
            log.info("unconfirmed copy not loaded", image=self._name, reason=str(error) or "it takes too long")

    @asynccontextmanager
    async def _found(self, *, everywhere: bool) -> AsyncIterator[FindImageResponse]:
        """The leader's answer, whose offers stand meanwhile.

        Without one, only a digest is pulled: a registry may have another image under the name of one that was pushed.
        """
        self._progress("looking for it on other nodes")
        async with self._leader() as channel:
            call = ImagesStub(channel).FindImage(FindImageRequest(name=self._name, everywhere=everywhere))
            try:
                answer = await call.read()
            except grpc.aio.AioRpcError as error:
                is_denied = error.code() is grpc.StatusCode.PERMISSION_DENIED  # the task has ended meanwhile
                if (is_retried(error) or is_denied) and (everywhere or not digest_in(self._name)):
                    raise UnavailableError(f"No manager says where the image is: {reason_of(error)}.") from error
                answer = FindImageResponse(summary=f"other nodes could not be asked: {reason_of(error)}")
            found = answer if isinstance(answer, FindImageResponse) else FindImageResponse()
            self._outcome = found.summary
            yield found

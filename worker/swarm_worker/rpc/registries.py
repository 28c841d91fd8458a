"""What this node's engine asks registries for users."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

from swarm_api.images.image_names import DIGEST, parse_image, pinned_name
from swarm_api.registries_pb2 import (
    CheckLoginRequest,
    CheckLoginResponse,
    PublishImageRequest,
    PublishImageResponse,
    ResolveImageRequest,
    ResolveImageResponse,
)

from swarm_worker.engine import registry
from swarm_worker.engine.calls import images
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.tasks.runtime import EngineError, RefusedError, RegistryBusyError, UnavailableError

_THREADS = ThreadPoolExecutor(8, "registry")  # a slow registry must not hold the event loop's own


class RegistryRpcs(ContainerRpcs):
    """Every RPC of registries.proto."""

    async def CheckLogin(self, request: CheckLoginRequest) -> CheckLoginResponse:
        """Log in; the engine keeps nothing of it."""
        login = request.login
        with registry.reachable(login) as host:
            try:
                await images.check_login(self._engine, login, host)
            except EngineError as error:
                why = registry.words_of(error, login, host)
                raise RefusedError(f"The login of {login.username} to {login.host} failed: {why}") from error
        return CheckLoginResponse()

    async def ResolveImage(self, request: ResolveImageRequest) -> ResolveImageResponse:
        """The image's digest in its registry."""
        api, image, sources = self._engine.api, request.image, request.sources.sources
        run = asyncio.get_running_loop().run_in_executor
        try:
            found = ResolveImageResponse(digest=parse_image(image).version)
            if request.needs_platforms or not DIGEST.fullmatch(found.digest):
                found = await run(_THREADS, registry.describe, api, image, sources)
            digest = found.digest
            if request.pull:
                await run(_THREADS, registry.pull, api, pinned_name(image, digest), sources)
                await self._images.adopt(pinned_name(image, digest))
        except RefusedError as error:
            # A deploy takes a refusal to mean that the image is nowhere.
            is_passing = isinstance(error, RegistryBusyError) and not request.pull
            raise (UnavailableError if is_passing else RefusedError)(
                f"The image {image} cannot be pulled: {error}"
            ) from error
        return found

    async def PublishImage(self, request: PublishImageRequest) -> PublishImageResponse:
        """Send an image to its registry."""
        local, run = pinned_name(request.image, request.digest), asyncio.get_running_loop().run_in_executor
        if unnamed := await asyncio.to_thread(self._images.store.find_pinned, local):
            local = unnamed.engine_id
        try:
            await run(_THREADS, registry.push, self._engine.api, local, request.image, request.registry)
        except RefusedError as error:
            raise RefusedError(f"The image {request.image} cannot be pushed: {error}") from error
        return PublishImageResponse()

"""Builds with this node's BuildKit.  The worker passes the context on, and unpacks nothing."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from dataclasses import dataclass, field
from functools import cached_property

from swarm_api.buildkit_pb2 import Solved, Status
from swarm_api.builds_pb2 import (
    AgentRequest,
    BuildImageRequest,
    BuildImageResponse,
    BuildKitCall,
    BuildStart,
    CallBuildKitRequest,
    CallBuildKitResponse,
)
from swarm_api.defaults import (
    BUILD_CACHE_BYTES,
    BUILD_DISK_RESERVE_BYTES,
    BUILD_TIMEOUT_S,
    MAX_BUILDS_OF_NAMESPACE,
)
from swarm_api.images.image_names import pinned_name
from swarm_api.namespaces import namespace_of
from swarm_api.node_paths import NodePaths
from swarm_api.text.sizes import size
from swarm_api.types_pb2 import ERROR_REASON_NO_ROOM_TO_BUILD

from swarm_worker.core.build_bases import foreign_frontend, unnamed_base
from swarm_worker.engine.build_files import received_files
from swarm_worker.engine.build_session import build_session
from swarm_worker.engine.buildkit import call_buildkit
from swarm_worker.engine.calls import builds, system
from swarm_worker.engine.folders import Storage
from swarm_worker.engine.http import EngineHttp
from swarm_worker.images.build_times import noting_build
from swarm_worker.images.store import ImageStore
from swarm_worker.rpc.storage import StorageRpcs
from swarm_worker.tasks.runtime import EngineError, RefusedError

MAX_BUILDS = 4
_POLL_INTERVAL_S = 0.2
_LONGEST_OUTPUT = 64 * 1024  # characters in one answer
_PRUNE = "/moby.buildkit.v1.Control/Prune"
_PRUNE_ATTEMPTS = 30
_PRUNE_INTERVAL_S = 1.0
_CONTEXT_PROGRESS_S = 3.0
_BUILT_DIGEST = "containerimage.digest"  # the engine's id of the image


@dataclass
class _Client:
    """A client of BuildKit. All its builds share a slot, because they may wait for each other."""

    open_calls: int = 0
    has_slot: bool = False
    at_end: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)


class BuildRpcs(StorageRpcs):
    """Every RPC of builds.proto."""

    async def BuildImage(self, requests: AsyncIterator[BuildImageRequest]) -> AsyncIterator[BuildImageResponse]:
        """Build an image; it ends with its caller, with its time, and before the disk is full."""
        start = (await anext(requests)).start
        with self._build_slot(start.service):
            async with contextlib.aclosing(self._build(start, requests)) as answers:
                async for answer in answers:
                    yield answer

    async def CallBuildKit(self, requests: AsyncIterator[CallBuildKitRequest]) -> AsyncIterator[CallBuildKitResponse]:
        """Pass a client's call to BuildKit. A build has the same limits as in BuildImage."""
        start = (await anext(requests)).start
        messages = (request.message async for request in requests)
        if start.method == _PRUNE:
            messages = _only(await self._narrowed_prune(await anext(messages)))
        call = call_buildkit(self._engine, self._paths.run_dir, start, messages)
        async with self._counted(start), contextlib.aclosing(call) as answers:
            if start.HasField("build"):
                yield await self._result(start.build, answers)
                return
            async for answer in answers:
                yield answer

    @contextlib.asynccontextmanager
    async def _counted(self, start: BuildKitCall) -> AsyncIterator[None]:
        """Wait for a slot if the call needs one. The client keeps it until its last call ends."""
        client = self._clients.setdefault(start.client_id, _Client())
        client.open_calls += 1
        try:
            while start.needs_slot and not client.has_slot:
                try:
                    client.at_end.enter_context(self._build_slot(start.service))
                    client.has_slot = True
                except RefusedError:  # waiting takes no memory here: the files are still with the client
                    await asyncio.sleep(_POLL_INTERVAL_S)
            yield
        finally:
            client.open_calls -= 1
            if not client.open_calls:
                self._clients.pop(start.client_id).at_end.close()

    @cached_property
    def _clients(self) -> dict[str, _Client]:
        return {}

    async def _result(self, start: BuildStart, answers: AsyncIterator[CallBuildKitResponse]) -> CallBuildKitResponse:
        """Wait for a client's build within the limits, and take over its image."""
        storage = await system.storage(self._engine)
        try:
            async with asyncio.TaskGroup() as group:
                guard = group.create_task(_guard(storage, BUILD_TIMEOUT_S))
                answer = await anext(answers)
                guard.cancel()
        except ExceptionGroup as failed:
            if isinstance(error := failed.exceptions[0], RefusedError):
                raise RefusedError(f"The image could not be built: {error}") from None
            raise error from None
        finally:
            self._background.start(self._trim_cache(storage))
        solved = Solved.FromString(answer.message)
        if start.image and (engine_id := solved.results.get(_BUILT_DIGEST)):
            for tag in start.options.tags:
                await asyncio.to_thread(self._images.store.manage, tag)
            answer.digest = await self._name(engine_id, start)
        return answer

    @contextlib.contextmanager
    def _build_slot(self, service: str) -> Iterator[None]:
        """Count a build meanwhile. One too many is refused: while it waited, its context would take memory."""
        namespace, remedy = namespace_of(service), "try again later, or use 'swarm-cli build --node NODE'"
        if self._builds.count(namespace) >= MAX_BUILDS_OF_NAMESPACE:
            raise _no_room(f"The node runs {MAX_BUILDS_OF_NAMESPACE} builds of {namespace} already; {remedy}.")
        if len(self._builds) >= MAX_BUILDS:
            raise _no_room(f"The node runs {MAX_BUILDS} builds already; {remedy}.")
        self._builds.append(namespace)
        try:
            with noting_build(self._paths.state_dir):
                yield
        finally:
            self._builds.remove(namespace)

    @cached_property
    def _builds(self) -> list[str]:
        """The outermost namespace of each build that runs."""
        return []

    async def _build(
        self, start: BuildStart, requests: AsyncIterator[BuildImageRequest]
    ) -> AsyncGenerator[BuildImageResponse, None]:
        storage = await system.storage(self._engine)
        build = _Build(self._engine, start, requests, self._images.store)
        work = asyncio.create_task(build.run(self._paths, storage))
        try:
            while (answer := await build.answers.get()) is not None:
                yield answer
            yield BuildImageResponse(digest=await self._name(await work, start))
        except RefusedError as error:
            raise RefusedError(f"The image {start.image} could not be built: {error}", reason=error.reason) from error
        finally:
            work.cancel()
            self._background.start(self._trim_cache(storage))

    async def _name(self, engine_id: str, start: BuildStart) -> str:
        """Give a new image its names; its digest."""
        digest = await self._images.adopt(engine_id)
        for name in (*start.options.tags, pinned_name(start.image, digest)):
            await asyncio.to_thread(self._images.store.name, engine_id, name)
        await self._images.describe()
        return digest

    async def _trim_cache(self, storage: Storage) -> None:
        """Keep the cache within its limit; on a full disk, empty it as soon as BuildKit has let go of the build."""
        for _ in range(_PRUNE_ATTEMPTS):
            with contextlib.suppress(EngineError):  # the next build tries again
                await builds.trim_cache(self._engine, 0 if _is_full(storage) else BUILD_CACHE_BYTES)
            if not _is_full(storage):
                return
            await asyncio.sleep(_PRUNE_INTERVAL_S)


async def _only(message: bytes) -> AsyncGenerator[bytes, None]:
    yield message


def _is_full(storage: Storage) -> bool:
    """Whether a build must stop; never for an engine whose disk the worker does not see."""
    disk = storage.fullest_disk()
    return disk is not None and disk.free_bytes < BUILD_DISK_RESERVE_BYTES


def _no_room(text: str) -> RefusedError:
    return RefusedError(text, reason=ERROR_REASON_NO_ROOM_TO_BUILD)


async def _guard(storage: Storage, timeout_s: float) -> None:
    """Raise RefusedError when the time or the disk is used up."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + timeout_s
    while clock() < deadline:
        if _is_full(storage):
            free = f"less than {BUILD_DISK_RESERVE_BYTES >> 20} MiB free"
            raise _no_room(f"the node's disk has {free}; make room, or use 'swarm-cli build --node NODE'")
        await asyncio.sleep(_POLL_INTERVAL_S)
    raise RefusedError(f"it took more than {timeout_s:g} s; 'swarm-cli build --timeout' gives it longer")


class _Build:
    """One build."""

    def __init__(
        self, engine: EngineHttp, start: BuildStart, requests: AsyncIterator[BuildImageRequest], images: ImageStore
    ) -> None:
        self.answers: asyncio.Queue[BuildImageResponse | None] = asyncio.Queue(1)  # None: `run` has ended
        self._engine = engine
        self._start = start
        self._requests = requests
        self._images = images
        self._reading = asyncio.Lock()  # the requests have the context, then one answer for each request to an agent
        self._shown: set[tuple[str, bool]] = set()

    async def run(self, paths: NodePaths, storage: Storage) -> str:
        """Build the image; what the engine calls it."""
        try:
            async with asyncio.TaskGroup() as group:
                guard = group.create_task(
                    _guard(storage, self._start.timeout.ToMilliseconds() / 1000 or BUILD_TIMEOUT_S)
                )
                image_id = await self._solve(paths)
                guard.cancel()
        except ExceptionGroup as failed:
            await self.answers.put(None)
            raise failed.exceptions[0] from None
        await self.answers.put(None)
        return image_id

    async def _solve(self, paths: NodePaths) -> str:
        start, files = self._start, None
        async with contextlib.AsyncExitStack() as stack:
            if start.remote_context:
                await anext(self._context(), None)  # it yields nothing, but the agent's answers come after its end
            else:
                receiving = received_files(self._context(), start.dockerfile, paths.state_dir)
                files = await stack.enter_async_context(receiving)
            async with build_session(self._engine, paths.run_dir, start, self._ask_agent, files) as session_id:
                return await builds.build(self._engine, start, session_id, self._show)

    async def _refuse_other_images(self, step: str) -> None:
        """End a team's build at a step that reads an image of this node which the managers have not checked."""
        if frontend := foreign_frontend(step):
            raise RefusedError(f"its syntax is {frontend}; use docker/dockerfile, or have an admin build it")
        base = unnamed_base(step, self._start.base_images)
        for name in {base, base.partition("@")[0]} - {""}:
            if await asyncio.to_thread(self._images.find, name):
                raise RefusedError(
                    f"it reads the node's image {base}, which may be another namespace's; name that plainly in a "
                    "Dockerfile of a local context, or have an admin build it"
                )

    async def _show(self, status: Status) -> None:
        if self._start.reads_only_bases:
            for step in status.vertexes:
                await self._refuse_other_images(step.name)
        text = "".join(self._output(status))
        for at in range(0, len(text), _LONGEST_OUTPUT):
            await self.answers.put(BuildImageResponse(output=text[at : at + _LONGEST_OUTPUT]))

    async def _context(self) -> AsyncIterator[bytes]:
        clock = asyncio.get_running_loop().time
        received_bytes = 0
        said_at = clock()
        async with self._reading:
            async for request in self._requests:
                if not request.context:
                    return
                if not self._start.remote_context:
                    yield request.context
                received_bytes += len(request.context)
                if clock() - said_at >= _CONTEXT_PROGRESS_S:
                    said_at = clock()
                    await self.answers.put(BuildImageResponse(output=f"Sent {size(received_bytes)} of the context\n"))
        raise RefusedError("its context is incomplete")

    async def _ask_agent(self, request: AgentRequest) -> bytes:
        async def exchange() -> bytes:
            async with self._reading:
                await self.answers.put(BuildImageResponse(agent_request=request))
                return (await anext(self._requests, BuildImageRequest())).agent_answer

        return await asyncio.shield(exchange())  # the answer to a step that has ended must not go to the next one

    def _output(self, status: Status) -> Iterator[str]:
        for step in status.vertexes:
            if step.HasField("started") and (step.digest, step.cached) not in self._shown:
                self._shown.add((step.digest, step.cached))
                yield f"=> {'CACHED ' if step.cached else ''}{step.name}\n"
        yield from (log.msg.decode(errors="replace") for log in status.logs)

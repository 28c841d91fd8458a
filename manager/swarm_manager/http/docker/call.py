"""One request of a Docker client: its parameters, its body, and the door as its caller may use it."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator
from contextlib import aclosing, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, TypeVar, cast

import grpc
from aiohttp import web
from aiohttp.http import HttpProcessingError
from google.protobuf.message import Message
from swarm_api.client.errors import ASK_AGAIN

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.rpcs import Rpc
from swarm_manager.http.docker.translate.fields import INT64_MAX, Fields, parse_json
from swarm_manager.http.docker.translate.filters import Filters
from swarm_manager.http.docker.translate.times import parse_time_ns
from swarm_manager.http.docker.translate.versions import Version
from swarm_manager.http.gateway import calls
from swarm_manager.http.gateway.json_messages import read_body
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.status import StatusError

Request = TypeVar("Request", bound=Message)
Answer = TypeVar("Answer", bound=Message)
T = TypeVar("T")

MAX_JSON_BYTES = 2 * 2**20
_CHUNK_BYTES = 2**20
_BUSY_PAUSE_S = 0.5
_STALLED_UPLOAD_S = 300.0  # `docker save | docker load` is silent until the whole archive is ready


@dataclass(frozen=True, slots=True)
class Call:
    """What a handler is given. Its task is cancelled when the client goes away."""

    request: web.Request
    version: Version
    caller: Caller
    _door: Door
    _shared: dict[type, Any]
    audited_refusals: list[str] = field(default_factory=list)  # the RPCs whose refusal the door has recorded

    def path(self, name: str) -> str:
        """Return a part of the route's path."""
        return _valid(self.request.match_info[name])

    def text(self, name: str, default: str = "") -> str:
        """Return a parameter of the query."""
        return _valid(self.request.query.get(name) or default)

    def texts(self, name: str) -> list[str]:
        """Return a parameter that may be repeated."""
        return [_valid(text) for text in self.request.query.getall(name, ())]

    def flag(self, name: str, *, default: bool = False) -> bool:
        """Return a parameter that is true or false."""
        if name not in self.request.query:
            return default
        return self.text(name).strip().lower() not in ("", "0", "no", "false", "none")

    def integer(self, name: str, default: int = 0, lowest: int = 0, highest: int = INT64_MAX) -> int:
        """Return a parameter that is a whole number within the bounds."""
        if not (text := self.text(name)):
            return default
        if not re.fullmatch(r"-?[0-9]{1,20}", text) or not lowest <= int(text) <= highest:
            raise BadRequestError(f"The parameter '{name}' must be a number from {lowest} to {highest}, not {text!r}")
        return int(text)

    def time_ns(self, name: str) -> int:
        """Return a parameter that is a time, or 0."""
        return parse_time_ns(self.text(name), time.time_ns())

    def filters(self, *known: str) -> Filters:
        """Return the parameter `filters`, which may have these names."""
        return Filters(self.text("filters"), known)

    async def body(self) -> Fields:
        """Read the body as a JSON object. An empty body is an empty object."""
        return Fields(parse_json((await read_body(self.request, MAX_JSON_BYTES)).strip() or b"{}"))

    async def chunks(self) -> AsyncGenerator[bytes]:
        """Yield a body of any size as it arrives. Raise BadRequestError when it is cut off or stalls."""
        while True:
            try:
                async with asyncio.timeout(_STALLED_UPLOAD_S):
                    chunk = await self.request.content.read(_CHUNK_BYTES)
            except (TimeoutError, ConnectionError, web.RequestPayloadError, HttpProcessingError) as error:
                raise BadRequestError("The request's body stopped before its end; send it again") from error
            if not chunk:
                return
            yield chunk

    def shared(self, kind: type[T]) -> T:
        """Return this manager's one instance of a class, for what outlasts a request."""
        if kind not in self._shared:
            self._shared[kind] = kind()
        return cast("T", self._shared[kind])

    def in_turns(self, items: Iterable[T]) -> AsyncIterator[T]:
        """Yield the items of a list that takes long to translate, in turns with other calls."""
        return self._door.in_turns(self.caller, items)

    async def ask(
        self,
        rpc: grpc.UnaryUnaryMultiCallable[Request, Answer] | grpc.StreamUnaryMultiCallable[Request, Answer],
        request: Request | AsyncIterator[Request],
    ) -> Answer:
        """Return the answer of an RPC. Raise StatusError when it is refused."""

        async def collect() -> list[Answer]:
            return [answer async for answer in self._answers(cast("Rpc", rpc), request)]

        return (await asyncio.create_task(collect()))[0]  # the door wants a task for each call

    @asynccontextmanager
    async def stream(
        self,
        rpc: grpc.UnaryStreamMultiCallable[Request, Answer] | grpc.StreamStreamMultiCallable[Request, Answer],
        request: Request | AsyncIterator[Request],
    ) -> AsyncIterator[AsyncIterator[Answer]]:
        """Give the answers of an RPC that streams them. It starts at once, and ends with the block."""
        queue: asyncio.Queue[Answer | Exception] = asyncio.Queue(1)

        async def pump() -> None:
            try:
                async with aclosing(self._answers(cast("Rpc", rpc), request)) as answers:
                    while True:
                        await queue.put(await anext(answers))
            except Exception as error:  # noqa: BLE001 - the reader raises it; the regular end is StopAsyncIteration
                if not pumping.cancelling():
                    await queue.put(error)

        pumping = asyncio.create_task(pump())
        try:
            yield _QueuedAnswers(queue)
        finally:
            pumping.cancel()
            await asyncio.wait([pumping])

    async def _answers(self, rpc: Rpc, request: Message | AsyncIterator[Message]) -> AsyncGenerator[Any]:
        """Yield the answers. Docker's clients repeat no request, so this waits for as long as the manager is busy."""
        rule = calls.rule_of(self._door, rpc.path)
        while True:
            try:
                async with aclosing(calls.call(self._door, self.caller, rule, _serialized(request))) as answers:
                    async for answer in answers:
                        yield rpc.parse_answer(answer)
            except StatusError as error:
                is_busy = error.code is grpc.StatusCode.UNAVAILABLE and ASK_AGAIN in error.trailing
                if is_busy and isinstance(request, Message):
                    await asyncio.sleep(_BUSY_PAUSE_S)
                    continue
                if rule.has_request_id or error.code is grpc.StatusCode.PERMISSION_DENIED:
                    self.audited_refusals.append(rpc.path)
                raise
            return


class _QueuedAnswers(AsyncIterator[Answer]):
    """Unlike a generator, it survives a timeout around `anext`."""

    def __init__(self, queue: asyncio.Queue[Answer | Exception]) -> None:
        self._queue = queue

    async def __anext__(self) -> Answer:
        item = await self._queue.get()
        if isinstance(item, Exception):
            self._queue.put_nowait(StopAsyncIteration())
            raise item
        return item


@contextmanager
def not_found_as(message: str) -> Iterator[None]:
    """Answer the door's NOT_FOUND in an engine's words."""
    try:
        yield
    except StatusError as error:
        if error.code is not grpc.StatusCode.NOT_FOUND:
            raise
        raise DockerError(HTTPStatus.NOT_FOUND, message) from error


async def _serialized(request: Message | AsyncIterator[Message]) -> AsyncIterator[bytes]:
    if isinstance(request, Message):
        yield request.SerializeToString()
        return
    async for message in request:
        yield message.SerializeToString()


def _valid(text: str) -> str:
    """Replace halves of characters, which protobuf refuses."""
    return text.encode(errors="replace").decode()

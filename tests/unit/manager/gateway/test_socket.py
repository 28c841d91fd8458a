"""The WebSocket: all kinds of calls, credit, limits, and the end of a session."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import grpc
import pytest
from swarm_api.containers_pb2 import ExecRequest, ProcessInput
from swarm_api.control_pb2 import ListNodesResponse
from swarm_api.web_socket_pb2 import RequestFrame, ResponseFrame
from swarm_manager.errors import UnavailableError
from swarm_manager.http.gateway.socket_calls import MAX_CALLS, MAX_HELD_BYTES, REQUEST_CREDIT
from swarm_manager.http.gateway.sockets import MAX_SOCKETS_OF_USER
from swarm_manager.rpc.auth import WORKER, Caller
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.gateway.loopback import TOKEN, Gateway, until

pytestmark = pytest.mark.long
LIST_NODES, WATCH = "/swarm.v1.Control/ListNodes", "/swarm.v1.Control/Watch"
EXEC, PUT_ARCHIVE = "/swarm.v1.Containers/Exec", "/swarm.v1.Containers/PutArchive"


class Page:
    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self.socket = socket
        self._last_call = 1000

    async def send(self, call: int, **fields: Any) -> None:
        await self.socket.send_bytes(RequestFrame(call=call, **fields).SerializeToString())

    async def receive(self) -> ResponseFrame:
        while not (data := await self.socket.receive_bytes()):
            pass
        return ResponseFrame.FromString(data)

    async def status_of(self, method: str) -> str:
        """Make a whole call, during which no other sends anything."""
        self._last_call += 1
        await self.send(self._last_call, method=method, request=b"", last=True, credit=1)
        while not (frame := await self.receive()).HasField("status"):
            assert frame.call == self._last_call
        return frame.status.code

    async def closed(self) -> tuple[int, str | None]:
        while (message := await self.socket.receive()).type is aiohttp.WSMsgType.BINARY:
            pass
        return message.data, message.extra


class Endless:
    """A servicer that takes no request, and always has another answer."""

    def __init__(self, gateway: Gateway, method: str, answer: bytes = b"") -> None:
        self.answered = self.running = 0
        self._answer = answer
        gateway.handlers[method] = self._serve

    async def _serve(self, _: object) -> AsyncIterator[bytes]:
        self.running += 1
        try:
            while True:
                self.answered += 1
                yield self._answer
        finally:
            self.running -= 1


async def connect(gateway: Gateway, headers: dict[str, str] = TOKEN) -> Page:
    return Page(await gateway.client.ws_connect(f"{gateway.url}/socket", headers=headers))


def typed(text: bytes) -> bytes:
    return ExecRequest(input=ProcessInput(stdin=text)).SerializeToString()


async def test_a_call_gets_its_answer_and_its_status(gateway: Gateway) -> None:
    page = await connect(gateway)
    await page.send(1, method=LIST_NODES, credit=1)
    await page.send(1, request=b"", last=True)
    assert len(ListNodesResponse.FromString((await page.receive()).answer).nodes) == 2
    assert (await page.receive()).status.code == "OK"
    assert await page.status_of("/swarm.v1.Control/Nothing") == "UNIMPLEMENTED"
    assert await page.status_of("/swarm.v1.Dispatcher/Session") == "PERMISSION_DENIED"
    await page.send(2, method=LIST_NODES, last=True)
    assert (await page.receive()).status.message == "The call has no request."


async def test_answers_wait_for_credit_and_end_with_a_cancel(gateway: Gateway) -> None:
    servicer, page = Endless(gateway, WATCH), await connect(gateway)
    await page.send(1, method=WATCH, request=b"", last=True, credit=2)
    assert [(await page.receive()).HasField("answer") for _ in range(2)] == [True, True]
    assert await page.status_of(LIST_NODES) == "OK"
    assert servicer.answered == 3
    await page.send(1, credit=1)
    assert (await page.receive()).call == 1
    await page.send(1, cancel=True)
    await until(lambda: not servicer.running)
    assert await page.status_of(LIST_NODES) == "OK"


async def test_a_page_that_reads_nothing_holds_back_its_calls_whatever_its_credit(gateway: Gateway) -> None:
    servicer, page = Endless(gateway, WATCH, bytes(2**20)), await connect(gateway)
    await page.send(1, method=WATCH, request=b"", last=True, credit=200)
    for _ in range(60):
        await gateway.call("Control/GetCluster")
    assert 0 < servicer.answered < 60
    await page.socket.close()
    await until(lambda: not servicer.running)


async def test_streams_of_requests_get_credit(gateway: Gateway) -> None:
    async def echo(requests: AsyncIterator[ExecRequest]) -> AsyncIterator[bytes]:
        async for request in requests:
            yield request.input.stdin

    async def count(requests: AsyncIterator[object]) -> bytes:
        return bytes([len([request async for request in requests])])

    gateway.handlers |= {EXEC: echo, PUT_ARCHIVE: count}
    page = await connect(gateway)
    await page.send(1, method=EXEC)
    await page.send(2, method=PUT_ARCHIVE, credit=1)
    for _ in range(2 * REQUEST_CREDIT):
        await page.send(1, request=typed(b"ls"), credit=1)
        assert ((await page.receive()).answer, (await page.receive()).credit) == (b"ls", 1)
        await page.send(2, request=b"")
        assert await page.receive() == ResponseFrame(call=2, credit=1)
    await page.send(1, last=True)
    assert (await page.receive()).status.code == "OK"
    await page.send(2, last=True)
    assert (await page.receive()).answer == bytes([2 * REQUEST_CREDIT])


@pytest.mark.parametrize(
    ("count", "size_bytes", "code"),
    [(REQUEST_CREDIT + 1, 1, "INVALID_ARGUMENT"), (4, MAX_HELD_BYTES // 4, "RESOURCE_EXHAUSTED")],
)
async def test_too_many_requests_end_only_their_call(gateway: Gateway, count: int, size_bytes: int, code: str) -> None:
    servicer, page = Endless(gateway, EXEC), await connect(gateway)
    await page.send(1, method=EXEC)
    for _ in range(count):
        await page.send(1, request=typed(bytes(size_bytes)))
    assert (await page.receive()).status.code == code
    assert await page.status_of(LIST_NODES) == "OK"
    assert not servicer.running


async def test_calls_and_sockets_are_limited(gateway: Gateway) -> None:
    pages = await asyncio.gather(*(connect(gateway) for _ in range(MAX_SOCKETS_OF_USER)))
    assert (await (await connect(gateway)).closed())[0] == 1013
    await pages.pop().socket.close()
    for number in range(MAX_CALLS):
        await pages[0].send(number, method=LIST_NODES)
    assert await pages[0].status_of(LIST_NODES) == "RESOURCE_EXHAUSTED"
    await pages[0].send(1, cancel=True)
    assert await pages[0].status_of(LIST_NODES) == "OK"
    assert await (await connect(gateway)).status_of(LIST_NODES) == "OK"


async def test_each_call_has_the_caller_as_it_is_now(gateway: Gateway) -> None:
    page = await connect(gateway)
    assert await page.status_of(LIST_NODES) == "OK"
    gateway.logins.holder = Caller(WORKER, "w1")
    assert await page.status_of(LIST_NODES) == "PERMISSION_DENIED"


async def test_a_socket_outlasts_a_missing_quorum_but_not_its_session(gateway: Gateway) -> None:
    assert await (await connect(gateway, headers={})).closed() == (4401, "Log in first.")
    servicer, page = Endless(gateway, WATCH), await connect(gateway)
    await page.send(1, method=WATCH, request=b"")
    await until(lambda: servicer.running)
    gateway.logins.error = UnavailableError("no quorum")
    gateway.configure(trusted_proxies=["10.0.0.9"])  # a commit that has sessions checked
    assert await page.status_of(LIST_NODES) == "UNAVAILABLE"
    stranger = await connect(gateway)
    assert await stranger.status_of(LIST_NODES) == "UNAVAILABLE"
    gateway.logins.error = None
    gateway.configure()
    assert (await stranger.closed())[0] == 1012
    assert await page.status_of(LIST_NODES) == "OK"
    gateway.logins.error = StatusError(grpc.StatusCode.UNAUTHENTICATED, "é" * 100)  # expired: there is no commit
    assert await page.closed() == (4401, "é" * 61)
    assert not servicer.running


async def test_what_is_no_frame_closes_the_socket(gateway: Gateway) -> None:
    first, second = await connect(gateway), await connect(gateway)
    await first.socket.send_str("hello")
    await second.socket.send_bytes(b"\xff")
    assert await first.closed() == await second.closed() == (1003, "Each message must be a binary RequestFrame.")


@pytest.mark.parametrize("headers", [{**TOKEN, "Origin": "https://127.0.0.1:8080"}, {"Cookie": "session=1"}])
async def test_another_origin_gets_no_socket(gateway: Gateway, headers: dict[str, str]) -> None:
    with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
        await connect(gateway, headers)

"""The calls on one WebSocket, with the flow control of web_socket.proto.

Theory of operation
    Frames are never left unread, so a call that is stuck holds up no other. Memory is bounded all the same. A call
    takes its next answer from the door only when the last one is sent, which needs the page's credit. The page gets
    credit for a request when the servicer has taken an earlier one.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing

import grpc
from swarm_api.web_socket_pb2 import CallStatus, RequestFrame, ResponseFrame

from swarm_manager.errors import BadRequestError, ManagerError
from swarm_manager.http.gateway import calls
from swarm_manager.http.gateway.statuses import call_status
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.status import StatusError

MAX_CALLS = 128
MAX_HELD_BYTES = 32 * 2**20  # of the requests that wait or are being handled
REQUEST_CREDIT = 16

Send = Callable[[ResponseFrame], Awaitable[None]]


class _Call:
    """The requests of one call, and the credit for its answers."""

    def __init__(self, number: int, send: Send) -> None:
        self.number = number
        self.held_bytes = 0
        self._send = send
        self._requests: deque[bytes] = deque()
        self._has_all_requests = False
        self._credit = 0
        self._changed = asyncio.Event()

    def take(self, frame: RequestFrame) -> None:
        """Take a request, the end of the requests, or credit."""
        if frame.HasField("request"):
            if self._has_all_requests or len(self._requests) >= REQUEST_CREDIT:
                raise BadRequestError("The call sent a request without credit, or after its last one.")
            self._requests.append(frame.request)
            self.held_bytes += len(self._requests[-1])
        self._has_all_requests |= frame.last
        self._credit += frame.credit
        self._changed.set()

    async def requests(self) -> AsyncIterator[bytes]:
        """Yield the requests, and give credit for each when the next one is asked for."""
        while True:
            await self._until(lambda: bool(self._requests) or self._has_all_requests)
            if not self._requests:
                return
            size_bytes = len(self._requests[0])
            yield self._requests.popleft()
            self.held_bytes -= size_bytes
            if not self._has_all_requests:
                await self._send(ResponseFrame(call=self.number, credit=1))

    async def answer(self, answer: bytes) -> None:
        """Send an answer as soon as the page accepts one."""
        await self._until(lambda: self._credit > 0)
        self._credit -= 1
        await self._send(ResponseFrame(call=self.number, answer=answer))

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._changed.clear()
            await self._changed.wait()


class SocketCalls:
    """Runs each call of a socket in a task of `group`."""

    def __init__(
        self, door: Door, caller: Callable[[], Awaitable[Caller]], send: Send, group: asyncio.TaskGroup
    ) -> None:
        """`caller` returns the socket's caller as it is at that moment."""
        self._door = door
        self._caller = caller
        self._send = send
        self._group = group
        self._open: dict[int, tuple[_Call, asyncio.Task[None]]] = {}

    async def take(self, frame: RequestFrame) -> None:
        """Act on a frame. One that breaks a rule or a limit ends its call, and no other."""
        try:
            if frame.method:
                self._start(frame.call, frame.method)
            if frame.call in self._open:  # else it has ended, which the page did not know yet
                self._open[frame.call][0].take(frame)
            if frame.HasField("request") and sum(call.held_bytes for call, _ in self._open.values()) > MAX_HELD_BYTES:
                raise _exhausted(f"{MAX_HELD_BYTES // 2**20} MiB of requests")
        except ManagerError as error:
            self._cancel(frame.call)
            await self._send(ResponseFrame(call=frame.call, status=call_status(error)))
        if frame.cancel:
            self._cancel(frame.call)

    def _start(self, number: int, method: str) -> None:
        if number in self._open:
            raise BadRequestError(f"Call {number} was started twice.")
        if len(self._open) >= MAX_CALLS:
            raise _exhausted(f"{MAX_CALLS} calls")
        call = _Call(number, self._send)
        self._open[number] = call, self._group.create_task(self._run(call, method))

    def _cancel(self, number: int) -> None:
        if number in self._open:
            self._open.pop(number)[1].cancel()

    async def _run(self, call: _Call, method: str) -> None:
        status = CallStatus(code="OK")
        try:
            caller, rule = await self._caller(), calls.rule_of(self._door, method)
            async with aclosing(calls.call(self._door, caller, rule, call.requests())) as answers:
                async for answer in answers:
                    await call.answer(answer)
        except Exception as error:  # noqa: BLE001 - call_status logs bugs
            status = call_status(error)
        await self._send(ResponseFrame(call=call.number, status=status))
        self._open.pop(call.number, None)  # only now: a page that reads nothing must not make statuses pile up


def _exhausted(limit: str) -> StatusError:
    text = f"A page can have at most {limit} under way; try again when some have ended."
    return StatusError(grpc.StatusCode.RESOURCE_EXHAUSTED, text)

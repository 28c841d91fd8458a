"""Tunnels to managers: each carries one call of a manager to this node, on a connection that this node opens.

The manager's requests come as the tunnel's answers, and this node's answers go as its requests.  gRPC's flow control
holds back this node when the caller is slower.  In the other direction the node grants the manager a few requests at a
time, and reads them at once: gRPC tells that the call has ended only when nothing before that is unread.  A tunnel does
not depend on the session that it was ordered on.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

import grpc
import structlog
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message_factory import GetMessageClass
from swarm_api.dispatcher_pb2 import Dial, TunnelDownward, TunnelStatus, TunnelUpward
from swarm_api.runtime.background_tasks import BackgroundTasks
from swarm_api.streams.payloads import carrying

from swarm_worker.errors import CallError

#: Tunnels on one connection. Managers admit 256 streams, and more would wait without a word.
MAX_TUNNELS = 100
#: For how long a connection takes new tunnels. Managers close it after about an hour, with all that it carries.
FRESH_S = 300.0
_TUNNEL = "/swarm.v1.Dispatcher/Tunnel"
_WINDOW = 16  # requests that the manager may send ahead

log = structlog.get_logger(__name__)

#: The node's serialized answers to an RPC of containers.proto with these requests; CallError when it fails.
Answer = Callable[[str, AsyncIterator[bytes]], AsyncGenerator[bytes, None]]


async def call_method(
    servicer: object, rpc: MethodDescriptor, requests: AsyncIterator[bytes]
) -> AsyncGenerator[bytes, None]:
    """The serialized answers of the method that has the name of the RPC.

    It takes a request or a stream of them, and returns or yields messages. What it yields may be serialized already.
    """
    request_type = GetMessageClass(rpc.input_type)
    messages = (request_type.FromString(raw) async for raw in requests)
    request: Any = messages if rpc.client_streaming else await anext(messages)
    method = getattr(servicer, rpc.name)
    if rpc.server_streaming:
        async with aclosing(method(request)) as answers:
            async for message in answers:
                yield message if isinstance(message, bytes) else message.SerializeToString()
    else:
        yield (await method(request)).SerializeToString()


class Tunnels:
    """The tunnels of this node. They belong to the event loop."""

    def __init__(self, open_channel: Callable[[str], grpc.aio.Channel], answer: Answer) -> None:
        self._connections = _Connections(open_channel)
        self._answer = answer
        self._open: dict[str, asyncio.Task[None]] = {}  # by the tunnel's id

    def dial(self, order: Dial) -> None:
        """Open a tunnel, and serve the call that comes through it.

        A manager repeats an order that takes long.  When hundreds are under way, opening each twice would take longer.
        """
        if order.tunnel_id in self._open:
            return
        task = asyncio.create_task(self._serve(order), name=f"tunnel to {order.address}")
        self._open[order.tunnel_id] = task
        task.add_done_callback(partial(self._on_end, order.tunnel_id))

    def renew(self) -> None:
        """Use new connections from now on: the certificate has changed. Open tunnels stay."""
        self._connections.retire()

    async def close(self) -> None:
        """End all tunnels."""
        tasks = list(self._open.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self._connections.retire()

    def _on_end(self, tunnel_id: str, task: "asyncio.Task[None]") -> None:
        del self._open[tunnel_id]
        if not task.cancelled() and (error := task.exception()) is not None:
            log.error("a tunnel failed unexpectedly", exc_info=error)

    async def _serve(self, order: Dial) -> None:
        async with self._connections.use(order.address) as channel:
            open_tunnel: Any = channel.stream_stream(_TUNNEL, None, TunnelDownward.FromString)  # `_Link` serializes
            call = open_tunnel()
            work = asyncio.create_task(self._exchange(call, order.tunnel_id))
            call.add_done_callback(lambda _: work.cancel())  # the manager needs no more answers, or is gone
            try:
                await asyncio.wait({work})
                if not work.cancelled():
                    work.result()
            except grpc.aio.AioRpcError as error:
                log.debug("a tunnel broke", manager=order.address, reason=error.details())
            finally:
                work.cancel()
                call.cancel()

    async def _exchange(self, call: Any, tunnel_id: str) -> None:
        link = _Link(call)
        await link.send(TunnelUpward(tunnel_id=tunnel_id, grant=_WINDOW))
        first = await call.read()
        if not isinstance(first, TunnelDownward):
            return  # the call that waited for this tunnel has ended, or got an earlier one
        reading = asyncio.create_task(link.read())
        try:
            await link.send(TunnelUpward(status=await self._carry_out(first.method, link)))
            await call.done_writing()
            await call.code()  # the manager ends the tunnel when it has read the status
        finally:
            reading.cancel()

    async def _carry_out(self, rpc: str, link: "_Link") -> TunnelStatus:
        """Send all answers of the RPC; how it ended."""
        try:
            async with aclosing(self._answer(rpc, link.requests())) as answers:
                async for message in answers:
                    await link.send(carrying(TunnelUpward.MESSAGE_FIELD_NUMBER, message))
        except CallError as error:
            return TunnelStatus(code=error.code.value[0], text=str(error), reason=error.reason)
        except grpc.aio.AioRpcError:
            raise
        except Exception:
            log.exception("a call failed", rpc=rpc)
            text = "The node failed on this request because of a bug; its log has the details."
            return TunnelStatus(code=grpc.StatusCode.INTERNAL.value[0], text=text)
        return TunnelStatus()


class _Link:
    """A tunnel's two directions."""

    def __init__(self, call: Any) -> None:
        self._call = call
        self._unused: asyncio.Queue[TunnelDownward] = asyncio.Queue()  # never more than were granted
        self._writing = asyncio.Lock()  # gRPC takes one message at a time

    async def send(self, message: TunnelUpward | bytes) -> None:
        """Send a message, which may be serialized, as soon as the manager has room for it."""
        async with self._writing:
            await self._call.write(message if isinstance(message, bytes) else message.SerializeToString())

    async def read(self) -> None:
        """Take in what the manager sends, until the call ends."""
        while isinstance(message := await self._call.read(), TunnelDownward):
            self._unused.put_nowait(message)

    async def requests(self) -> AsyncIterator[bytes]:
        """The requests of the call, until its caller says that no more follow."""
        used = 0
        while not (message := await self._unused.get()).last:
            yield message.message
            used += 1
            if used == _WINDOW // 2:
                await self.send(TunnelUpward(grant=used))
                used = 0


@dataclass(eq=False, slots=True)
class _Connection:
    address: str
    channel: grpc.aio.Channel
    tunnels: int = 0


class _Connections:
    """Connections for tunnels alone, so that their data delay no heartbeat."""

    def __init__(self, open_channel: Callable[[str], grpc.aio.Channel]) -> None:
        self._open_channel = open_channel
        self._current: list[_Connection] = []
        self._retired_at = time.monotonic()
        self._closing = BackgroundTasks()

    @asynccontextmanager
    async def use(self, address: str) -> AsyncIterator[grpc.aio.Channel]:
        """A channel to the manager at this address, for one tunnel."""
        if time.monotonic() - self._retired_at >= FRESH_S:
            self.retire()
        usable = (one for one in self._current if one.address == address and one.tunnels < MAX_TUNNELS)
        connection = next(usable, None)
        if connection is None:
            connection = _Connection(address, self._open_channel(address))
            self._current.append(connection)
        connection.tunnels += 1
        try:
            yield connection.channel
        finally:
            connection.tunnels -= 1
            if not connection.tunnels and connection not in self._current:
                self._close(connection)

    def retire(self) -> None:
        """Open others from now on; close these when their tunnels have ended."""
        retired, self._current = self._current, []
        self._retired_at = time.monotonic()
        for connection in retired:
            if not connection.tunnels:
                self._close(connection)

    def _close(self, connection: _Connection) -> None:
        self._closing.start(connection.channel.close(None))

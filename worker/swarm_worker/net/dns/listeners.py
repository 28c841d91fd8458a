"""The sockets of the gateway addresses, on which the node's containers ask.

All queries over UDP go through one fair queue: a container that sends more than can be answered loses its own queries,
not those of others.
"""

import asyncio
import contextlib
import logging
import socket
from collections import Counter
from collections.abc import Callable
from functools import partial

from swarm_api.runtime._restarts import contained, note_failure
from swarm_api.runtime.background_tasks import connection_handler

from swarm_worker.net.dns import wire
from swarm_worker.net.dns.fair_queue import FairQueue
from swarm_worker.net.dns.responder import Responder

_PART = "DNS answers"
_TCP_IDLE_TIMEOUT_S = 10.0
_MAX_TCP_CONNECTIONS, _MAX_TCP_CONNECTIONS_OF_ONE = 200, 20
_IP_FREEBIND, _SO_RCVBUFFORCE = 15, 33  # the socket module has no names for them
_RECEIVE_BUFFER_BYTES = 2**22  # half a second of 10,000 queries a second, while other processes have the processor
_MAX_DATAGRAM_BYTES = 4096  # of a query
_MAX_QUEUED, _MAX_WAITING = 100, 50  # queries of one client: unread; waiting for another name server
_READ_AT_ONCE, _ANSWER_AT_ONCE = 500, 50  # reading is cheap: the kernel's buffer, which is not fair, has to stay empty

log = logging.getLogger("resolver")


class Datagrams:
    """Answers the queries over UDP, the clients taking turns."""

    def __init__(self, responder: Responder) -> None:
        self._responder = responder
        self._queue: FairQueue[Callable[[], None]] = FairQueue(_MAX_QUEUED)
        self._is_scheduled = False
        self._waiting: dict[str, set[asyncio.Task[None]]] = {}  # by client

    def read(self, bound: socket.socket, gateway: str) -> None:
        """Take what has arrived on the socket of a gateway address."""
        with contextlib.suppress(OSError):  # nothing more has arrived
            for _ in range(_READ_AT_ONCE):
                packet, peer = bound.recvfrom(_MAX_DATAGRAM_BYTES)
                self._queue.put(peer[0], partial(self._answer, packet, peer, bound, gateway))
        if not self._is_scheduled:
            self._answer_some()

    def _answer_some(self) -> None:
        for _ in range(_ANSWER_AT_ONCE):
            if self._queue:
                with contained(_PART):
                    self._queue.take()()
        self._is_scheduled = bool(self._queue)
        if self._is_scheduled:
            asyncio.get_running_loop().call_soon(self._answer_some)

    def _answer(self, packet: bytes, peer: tuple[str, int], bound: socket.socket, gateway: str) -> None:
        try:
            query = wire.parse(packet)
        except wire.MalformedPacketError:
            return
        answer = self._responder.answer_now(query, gateway, peer[0], tcp=False)
        if answer is not None:
            _send(bound, answer, peer)
        elif len(waiting := self._waiting.setdefault(peer[0], set())) < _MAX_WAITING:
            task = asyncio.get_running_loop().create_task(self._answer_later(query, peer, bound, gateway))
            waiting.add(task)
            task.add_done_callback(partial(self._answered, peer[0]))

    async def _answer_later(self, query: wire.Query, peer: tuple[str, int], bound: socket.socket, gateway: str) -> None:
        with contained(_PART):
            _send(bound, await self._responder.answer_later(query, gateway, peer[0], tcp=False), peer)

    def _answered(self, client: str, task: asyncio.Task[None]) -> None:
        self._waiting[client].discard(task)
        if not self._waiting[client]:
            del self._waiting[client]


class Listener:
    """The UDP and TCP sockets of one gateway address."""

    def __init__(self, responder: Responder, datagrams: Datagrams, gateway: str, port: int) -> None:
        self._responder = responder
        self._datagrams = datagrams
        self._gateway = gateway
        self._port = port
        self._connections: Counter[str] = Counter()  # by client
        self._closers: list[Callable[[], object]] = []

    async def open(self) -> None:
        """Bind. Raises OSError; then nothing stays bound."""
        loop = asyncio.get_running_loop()
        try:
            bound = self._socket(socket.SOCK_DGRAM)
            self._closers.append(bound.close)
            loop.add_reader(bound, self._datagrams.read, bound, self._gateway)
            self._closers.append(partial(loop.remove_reader, bound))
            server = await asyncio.start_server(connection_handler(self._serve), sock=self._socket(socket.SOCK_STREAM))
            self._closers.append(server.close)
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        while self._closers:
            self._closers.pop()()

    def _socket(self, kind: socket.SocketKind) -> socket.socket:
        bound = socket.socket(socket.AF_INET, kind)
        try:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            bound.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
            with contextlib.suppress(PermissionError):  # only root may exceed the system's limit
                bound.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _RECEIVE_BUFFER_BYTES)
            bound.setblocking(False)
            bound.bind((self._gateway, self._port))
        except OSError:
            bound.close()
            raise
        return bound

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        client = str(writer.get_extra_info("peername")[0])
        self._connections[client] += 1
        try:
            is_one_too_many = self._connections[client] > _MAX_TCP_CONNECTIONS_OF_ONE
            if not is_one_too_many and self._connections.total() <= _MAX_TCP_CONNECTIONS:
                await self._converse(reader, writer, client)
        except (OSError, asyncio.IncompleteReadError, TimeoutError, wire.MalformedPacketError) as error:
            log.debug("a TCP client went away: %s", error)
        except Exception as error:  # noqa: BLE001 - it is logged and reported
            note_failure(_PART, error)
        finally:
            self._connections -= Counter([client])
            writer.close()

    async def _converse(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, client: str) -> None:
        while True:
            async with asyncio.timeout(_TCP_IDLE_TIMEOUT_S):
                packet = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
            query = wire.parse(packet)
            answer = self._responder.answer_now(query, self._gateway, client, tcp=True)
            if answer is None:
                answer = await self._responder.answer_later(query, self._gateway, client, tcp=True)
            writer.write(len(answer).to_bytes(2, "big") + answer)
            await writer.drain()


def _send(bound: socket.socket, answer: bytes, peer: tuple[str, int]) -> None:
    with contextlib.suppress(OSError):  # the network is gone, or the client reads nothing: it will ask again
        bound.sendto(answer, peer)

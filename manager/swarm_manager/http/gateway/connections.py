"""Accepts connections, limits them, and hands those that speak TLS to the HTTP server.

Anyone who reaches the port can connect. So connections are counted before their handshake, which costs memory, and
each wait for a client has an end.
"""

import asyncio
import contextlib
import re
import socket
import ssl
from collections.abc import Awaitable, Callable

import structlog
from swarm_api.spec.web import origin_of
from swarm_api.specs_pb2 import WebConfig

from swarm_manager.http.gateway.proxies import is_proxy, peer_address
from swarm_manager.rpc.peer_address import source_of

MAX_CONNECTIONS = 256
MAX_CONNECTIONS_OF_SOURCE = 64
_HANDSHAKE_S = 10.0
_STALLED_MS = 60_000  # the kernel drops a client that takes none of our bytes for so long
_ACCEPT_RETRY_S = 0.5
_TLS_HANDSHAKE = b"\x16"
_PLAIN_GET = re.compile(rb"GET (?P<path>/[!-~]*) HTTP/1\.1\r\n(?:.*\n)*?(?i:host): *(?P<host>[!-~]+:\d+)\r\n")

HttpServer = Callable[[], asyncio.Protocol]
_log = structlog.get_logger("web")


class Connections:
    """The connections of the web page's port."""

    def __init__(
        self,
        config: Callable[[], WebConfig],
        tls: Callable[[], ssl.SSLContext],
        make_server: Callable[[], Awaitable[HttpServer]],
    ) -> None:
        """`make_server` runs once, for the first connection."""
        self._config = config
        self._tls = tls
        self._make_server = make_server
        self._server: HttpServer | None = None
        self._making_server = asyncio.Lock()
        self._sources: dict[socket.socket, str] = {}

    async def accept(self, listener: socket.socket) -> None:
        """Serve until cancelled, then end all connections."""
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    if (connection := await self._next(listener)) is not None:
                        group.create_task(self._open(connection))
        finally:
            for connection in self._sources:
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)  # its transport notices that, and closes it

    async def _next(self, listener: socket.socket) -> socket.socket | None:
        """Wait for a connection. Return it if there is room for it."""
        await _readable(listener)
        try:
            connection, (host, port, *_) = listener.accept()
        except OSError:  # the client has gone, or this process has no file descriptor left
            await asyncio.sleep(_ACCEPT_RETRY_S)
            return None
        self._sources = {known: source for known, source in self._sources.items() if known.fileno() >= 0}
        source = source_of(peer_address(host, port))
        has_its_share = list(self._sources.values()).count(source) >= MAX_CONNECTIONS_OF_SOURCE
        if len(self._sources) >= MAX_CONNECTIONS or (has_its_share and not is_proxy(self._config(), host)):
            connection.close()
            return None
        self._sources[connection] = source
        return connection

    async def _open(self, connection: socket.socket) -> None:
        try:
            await self._hand_over(connection)
        except OSError as error:  # also a timeout, and a browser that does not accept the certificate
            _log.debug("a connection ended before its first request", why=str(error))
        except Exception:  # noqa: BLE001 - a manager works without its web page
            _log.exception("a connection cannot be served")

    async def _hand_over(self, connection: socket.socket) -> None:
        with contextlib.ExitStack() as ours:
            ours.enter_context(connection)
            connection.setblocking(False)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _STALLED_MS)
            async with asyncio.timeout(_HANDSHAKE_S):
                await _readable(connection)
            if connection.recv(1, socket.MSG_PEEK) != _TLS_HANDSHAKE:
                connection.send(_plain_answer(connection.recv(16 * 1024)))
                return
            async with self._making_server:
                server = self._server = self._server or await self._make_server()
            tls = self._tls()
            ours.pop_all()
        await asyncio.get_running_loop().connect_accepted_socket(
            server, connection, ssl=tls, ssl_handshake_timeout=_HANDSHAKE_S, ssl_shutdown_timeout=_HANDSHAKE_S
        )


async def _readable(waited_for: socket.socket) -> None:
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(waited_for, is_readable.set)
    try:
        await is_readable.wait()
    finally:
        loop.remove_reader(waited_for)


def _plain_answer(request: bytes) -> bytes:
    """Answer plain HTTP, which browsers speak when someone types only a host and a port."""
    text = "This port speaks HTTPS: begin the URL with https://.\n"
    head = "400 Bad Request"
    if (found := _PLAIN_GET.match(request)) and (origin := origin_of(f"https://{found['host'].decode()}")):
        head = f"307 Temporary Redirect\r\nLocation: {origin}{found['path'].decode()}"
    headers = f"Content-Type: text/plain\r\nContent-Length: {len(text)}\r\nConnection: close"
    return f"HTTP/1.1 {head}\r\n{headers}\r\n\r\n{text}".encode()

"""Where a manager serves Docker's API."""

import asyncio
import contextlib
import os
import socket
from collections.abc import AsyncGenerator, AsyncIterator
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from swarm_manager.rpc.auth import LOCAL_ADMIN, Caller
from swarm_manager.rpc.door import Door

if TYPE_CHECKING:
    from swarm_manager.http.docker.app import DockerServer, Identify

_ACCEPT_RETRY_S = 0.5
_BACKLOG = 4096  # beyond it, clients fail at once; socket.SOMAXCONN is only 128 in some builds of Python
_CHUNK_BYTES = 256 * 1024
_log = structlog.get_logger("docker")


async def _root() -> Caller:
    return LOCAL_ADMIN


class DockerEndpoint:
    """Hands connections to the HTTP server, which it loads for the first one."""

    def __init__(self, door: Door, server: "DockerServer | None" = None) -> None:
        self._door = door
        self._server = server

    async def adopt(self, connection: socket.socket, identify: "Identify") -> None:
        """Take over a connection. `identify` is asked for each of its requests."""
        if self._server is None:
            app = await asyncio.to_thread(import_module, "swarm_manager.http.docker.app")
            self._server = self._server or app.DockerServer(self._door)
        await self._server.adopt(connection, identify)

    async def relay(self, chunks: AsyncIterator[bytes], identify: "Identify") -> AsyncGenerator[bytes]:
        """Yield the output of a connection whose input is `chunks`.

        An empty chunk says that the client has ended its half, and their end that it has gone.
        """
        ours, theirs = socket.socketpair()
        with ours, contextlib.suppress(ConnectionResetError):
            ours.setblocking(False)
            await self.adopt(theirs, identify)
            feeding = asyncio.create_task(_feed(ours, chunks))
            try:
                while data := await asyncio.get_running_loop().sock_recv(ours, _CHUNK_BYTES):
                    yield data
            finally:
                feeding.cancel()
                await asyncio.gather(feeding, return_exceptions=True)

    async def serve_socket(self, path: Path, identify: "Identify" = _root) -> None:
        """Serve on a Unix socket that only root can open, until cancelled."""
        with socket.socket(socket.AF_UNIX) as listener, contextlib.ExitStack() as cleanup:
            try:
                _listen(listener, path)
            except OSError as error:  # a manager works without it
                _log.warning("the socket of Docker's API cannot be created", path=str(path), why=str(error))
                return
            cleanup.callback(path.unlink, missing_ok=True)
            while True:
                try:
                    connection, _ = await asyncio.get_running_loop().sock_accept(listener)
                    await self.adopt(connection, identify)
                except OSError:  # this process has no file descriptor left
                    await asyncio.sleep(_ACCEPT_RETRY_S)


async def _feed(connection: socket.socket, chunks: AsyncIterator[bytes]) -> None:
    try:
        async for chunk in chunks:
            if chunk:
                await asyncio.get_running_loop().sock_sendall(connection, chunk)
            else:
                connection.shutdown(socket.SHUT_WR)
    finally:
        connection.shutdown(socket.SHUT_RDWR)  # output that has arrived can still be read


def _listen(listener: socket.socket, path: Path) -> None:
    path.unlink(missing_ok=True)  # left by a manager that was killed
    listener.bind(os.fspath(path))
    path.chmod(0o600)  # no one can connect before `listen`
    listener.listen(_BACKLOG)
    listener.setblocking(False)

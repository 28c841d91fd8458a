"""The node's read-only socket with Docker's API. Each connection goes to a manager, which decides what it gets."""

import asyncio
import contextlib
import json
from collections.abc import Callable, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Any

import grpc
import structlog
from swarm_api.docker_view_pb2 import DockerBytes
from swarm_api.docker_view_pb2_grpc import DockerViewStub
from swarm_api.runtime._restarts import contained
from swarm_api.spec.docker_view import SOCKET_NAME

from swarm_worker.manager_link.channels import reason_of

MAX_CONNECTIONS = 64
_ACCEPT_TIMEOUT_S = 10.0
_IDLE_S = 300.0  # until the first request
_CHUNK_BYTES = 64 * 1024

log = structlog.get_logger(__name__)


class DockerView:
    """Serves the socket in the folder that containers mount."""

    def __init__(
        self, folder: Path, managers: Callable[[], Sequence[str]], open_channel: Callable[[str], grpc.aio.Channel]
    ) -> None:
        """`managers` returns their addresses, the most promising first."""
        self._folder = folder
        self._managers = managers
        self._open_channel = open_channel
        self._room = asyncio.Semaphore(MAX_CONNECTIONS)

    async def run(self) -> None:
        """Serve until cancelled. The folder stays, because containers outlive the daemon."""

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            group.create_task(self._serve(reader, writer))

        async with asyncio.TaskGroup() as group:
            try:
                self._folder.parent.mkdir(mode=0o700, exist_ok=True)  # keeps out the machine's own users
                self._folder.mkdir(exist_ok=True)
                self._folder.chmod(0o755)
                server = await asyncio.start_unix_server(accept, self._folder / SOCKET_NAME)
                (self._folder / SOCKET_NAME).chmod(0o666)  # a container may run as any user
            except OSError as error:
                log.warning("containers get no socket with Docker's API", why=str(error))
                return
            with contextlib.closing(server):
                await asyncio.Future()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contained("docker view"), contextlib.closing(writer), contextlib.suppress(OSError, grpc.aio.AioRpcError):
            if self._room.locked():
                writer.write(_refusal(f"This node's socket has {MAX_CONNECTIONS} connections; close one."))
                return
            async with self._room:
                await self._connect(reader, writer)

    async def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if not (first := await asyncio.wait_for(reader.read(_CHUNK_BYTES), _IDLE_S)):
            return
        reason = "no answer"
        for address in self._managers():
            async with self._open_channel(address) as channel:
                call = DockerViewStub(channel).ConnectDockerView()  # type: ignore[call-arg]  # `write` sends
                try:
                    async with asyncio.timeout(_ACCEPT_TIMEOUT_S):
                        with contextlib.suppress(asyncio.InvalidStateError):  # `read` says why the call has ended
                            await call.write(DockerBytes(data=first))
                        await call.read()
                except TimeoutError:
                    continue
                except grpc.aio.AioRpcError as error:
                    reason = reason_of(error)
                    continue
                await _carry(call, reader, writer)
                return
        writer.write(_refusal(f"No manager serves this socket: {reason}."))


async def _carry(call: Any, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    async def send() -> None:
        with contextlib.suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):  # the call has ended
            with contextlib.suppress(OSError):
                while data := await reader.read(_CHUNK_BYTES):
                    await call.write(DockerBytes(data=data))
            await call.done_writing()

    sending = asyncio.create_task(send())
    try:
        while isinstance(answer := await call.read(), DockerBytes):
            writer.write(answer.data)
            await writer.drain()
    finally:
        sending.cancel()


def _refusal(text: str) -> bytes:
    status, body = HTTPStatus.SERVICE_UNAVAILABLE, json.dumps({"message": text})
    headers = f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\nConnection: close"
    return f"HTTP/1.1 {status.value} {status.phrase}\r\n{headers}\r\n\r\n{body}".encode()

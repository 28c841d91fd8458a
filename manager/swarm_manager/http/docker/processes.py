"""What logs, attach and exec share: the form of a process's output, and the way of its input."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus

from swarm_api.containers_pb2 import ProcessInput, ProcessOutput, TerminalSize
from swarm_api.standalone_pb2 import ClusterContainer

from swarm_manager.http.docker.answers import MULTIPLEXED_STREAM, RAW_STREAM, STDERR, STDOUT, frame
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.hijack import RawStream
from swarm_manager.http.docker.translate.processes import MAX_TERMINAL_SIDE


@dataclass(frozen=True, slots=True)
class OutputForm:
    """Which output a client wants. That of a terminal has no frames."""

    is_terminal: bool
    stdout: bool
    stderr: bool

    def content_type(self, call: Call) -> str:
        """Return the type of the stream."""
        return RAW_STREAM if self.is_terminal or call.version < (1, 42) else MULTIPLEXED_STREAM

    def marked(self, stream: int, data: bytes) -> bytes:
        """Return data of one stream as the client reads them."""
        return data if self.is_terminal else frame(stream, data)

    def encode(self, output: ProcessOutput) -> bytes:
        """Return the wanted part of a message."""
        parts = ((STDOUT, output.stdout, self.stdout), (STDERR, output.stderr, self.stderr))
        return b"".join(self.marked(stream, data) for stream, data, is_wanted in parts if data and is_wanted)

    def notice(self, text: str) -> bytes:
        """Return a line of our own, for when it is too late for an HTTP status."""
        return self.marked(STDERR, text.encode() + (b"\r\n" if self.is_terminal else b"\n"))


class Inputs:
    """The input of a process: what a connection brings, and the sizes that other requests bring."""

    def __init__(self) -> None:
        self._queue: asyncio.Queue[bytes | None] = asyncio.Queue(1)  # None is the end
        self._size: TerminalSize | None = None

    def resize(self, size: TerminalSize) -> None:
        """Send a size with the next message."""
        self._size = size
        if self._queue.empty():
            self._queue.put_nowait(b"")

    async def messages(self) -> AsyncIterator[ProcessInput]:
        """Yield the input until it ends."""
        while (data := await self._queue.get()) is not None:
            size, self._size = self._size, None
            yield ProcessInput(stdin=data, resize=size)

    @contextmanager
    def fed_by(self, stream: RawStream, *, stdin: bool) -> Iterator[None]:
        """Read the connection meanwhile. Without `stdin` its end is not passed on, so that sizes still are."""

        async def feed() -> None:
            async for chunk in stream.chunks():
                if stdin:
                    await self._queue.put(chunk)
            if stdin:
                await self._queue.put(None)

        feeding = asyncio.create_task(feed())
        try:
            yield
        finally:
            feeding.cancel()


def requested_size(call: Call) -> TerminalSize:
    """Return the size in a request to resize a terminal."""
    rows, columns = (call.integer(side, highest=MAX_TERMINAL_SIDE) for side in "hw")
    return TerminalSize(rows=rows, columns=columns)


def refuse_paused(container: ClusterContainer) -> None:
    """Refuse a container whose processes are frozen."""
    if container.state == ClusterContainer.STATE_PAUSED:
        raise DockerError(HTTPStatus.CONFLICT, f"Container {container.name} is paused, unpause the container first")


def require_running(container: ClusterContainer) -> None:
    """Refuse a container that has no processes."""
    if container.state not in (ClusterContainer.STATE_RUNNING, ClusterContainer.STATE_PAUSED):
        raise DockerError(HTTPStatus.CONFLICT, f"Container {container.id} is not running")

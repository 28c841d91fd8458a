"""Takes a connection away from HTTP, for the input and output of a process."""

import asyncio
import select
from collections.abc import AsyncGenerator, Awaitable, Callable

from aiohttp import hdrs

from swarm_manager.http.docker.answers import RAW_STREAM, Response, empty_answer
from swarm_manager.http.docker.call import Call

_CHUNK_BYTES = 256 * 1024
_HANGUP_POLL_S = 1.0


class RawStream(asyncio.Protocol):
    """Bytes in both directions, with flow control. The client may end its input and go on reading."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._http = transport.get_protocol()
        self._input = asyncio.StreamReader(_CHUNK_BYTES)
        self._input.set_transport(transport)
        self._writable = asyncio.Event()
        self._writable.set()

    async def chunks(self) -> AsyncGenerator[bytes]:
        """Yield the client's input until it ends it."""
        while chunk := await self._input.read(_CHUNK_BYTES):
            yield chunk

    async def write(self, data: bytes) -> None:
        """Send output, and wait while the client is behind."""
        if self._transport.is_closing():
            raise ConnectionResetError
        self._transport.write(data)
        await self._writable.wait()

    async def watch_hangup(self) -> None:
        """Close when the client has gone. Reading cannot tell that from the end of its input."""
        poll = select.poll()
        poll.register(self._transport.get_extra_info("socket"), select.POLLHUP)
        while not poll.poll(0):  # noqa: ASYNC110 - asyncio has no event for it
            await asyncio.sleep(_HANGUP_POLL_S)
        await asyncio.sleep(_HANGUP_POLL_S)  # for its last input
        self._transport.abort()

    def data_received(self, data: bytes) -> None:
        """Keep input for `chunks`."""
        self._input.feed_data(data)

    def eof_received(self) -> bool:
        """End the input, and keep the connection."""
        self._input.feed_eof()
        return True

    def pause_writing(self) -> None:
        """Hold back `write`."""
        self._writable.clear()

    def resume_writing(self) -> None:
        """Let `write` return."""
        self._writable.set()

    def connection_lost(self, exc: Exception | None) -> None:
        """Tell aiohttp, which cancels the handler."""
        self._http.connection_lost(exc)


async def hijack(call: Call, talk: Callable[[RawStream], Awaitable[None]], content_type: str = RAW_STREAM) -> Response:
    """Answer with a raw stream, which is closed when `talk` returns. Read the request's body first."""
    transport = call.request.transport
    if transport is None or transport.is_closing():
        raise ConnectionResetError
    stream = RawStream(transport)
    transport.set_protocol(stream)
    transport.resume_reading()
    head = "200 OK"
    if upgrade := call.request.headers.get(hdrs.UPGRADE):
        head = f"101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: {'h2c' if upgrade == 'h2c' else 'tcp'}"
    transport.write(f"HTTP/1.1 {head}\r\nContent-Type: {content_type}\r\n\r\n".encode())
    watching = asyncio.create_task(stream.watch_hangup())
    try:
        await talk(stream)
    finally:
        watching.cancel()
        transport.close()
    return empty_answer()  # aiohttp wants one, and sends nothing on a closed connection

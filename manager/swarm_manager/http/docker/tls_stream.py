"""The server's end of TLS, which can go on writing after the client has ended its half.

Docker's clients end a process's input that way, and asyncio's own TLS would close the connection.
"""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import TypeVar

T = TypeVar("T")

_CHUNK_BYTES = 256 * 1024
_RECORD_BYTES = 16 * 1024
_LINGER_S = 5.0


class TlsStream:
    """One connection. Its methods raise OSError when it breaks."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, context: ssl.SSLContext) -> None:
        self._reader, self._writer = reader, writer
        self._received, self._unsent = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._received, self._unsent, server_side=True)

    async def handshake(self) -> bytes:
        """Return the client's certificate as PEM."""
        await self._complete(self._tls.do_handshake)
        return ssl.DER_cert_to_PEM_cert(self._tls.getpeercert(binary_form=True) or b"").encode()

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the client's bytes, and an empty chunk when it ends its half. Stop when it has gone."""
        with contextlib.suppress(OSError):
            while chunk := await self._complete(partial(self._tls.read, _RECORD_BYTES)):
                yield chunk
            yield b""
            await self._reader.read(1)

    async def write(self, data: bytes) -> None:
        """Send bytes, and wait while the client is behind."""
        self._tls.write(data)
        await self._flush()

    async def finish(self) -> None:
        """End our half, and wait for the client: closing with unread input would drop output on its way."""
        with contextlib.suppress(ssl.SSLError):
            self._tls.unwrap()
        await self._flush()
        self._writer.write_eof()
        async with asyncio.timeout(_LINGER_S):
            while await self._reader.read(_CHUNK_BYTES):
                pass

    async def _complete(self, step: Callable[[], T]) -> T:
        while True:
            try:
                with contextlib.suppress(ssl.SSLWantReadError):
                    return step()
            finally:
                await self._flush()  # also the alert that says why a handshake has failed
            if not (data := await self._reader.read(_CHUNK_BYTES)):
                raise ConnectionResetError
            self._received.write(data)

    async def _flush(self) -> None:
        if self._unsent.pending:
            self._writer.write(self._unsent.read())
            await self._writer.drain()

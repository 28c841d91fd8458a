"""What this node offers to other nodes. It listens only while it offers something."""

import asyncio
import secrets
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, asynccontextmanager, suppress
from typing import Any
from weakref import WeakValueDictionary

import grpc
from swarm_api.client.manager_channel import Certified, keepalive
from swarm_api.defaults import TRANSFER_PORT
from swarm_api.streams.heap import reuse_large_buffers
from swarm_api.transfers_pb2 import ReadTransferRequest, TransferChunk, TransferSource

from swarm_worker.errors import CallError

MAX_STREAMS = 12  # each holds a few chunks in memory; others wait
MAX_STREAMS_OF_READER = 3  # so that one node cannot take them all
_OPTIONS = (
    *keepalive(10, 10),
    ("grpc.http2.min_ping_interval_without_data_ms", 1000),
    ("grpc.max_receive_message_length", 16 * 1024),
    ("grpc.max_concurrent_streams", MAX_STREAMS),
    ("grpc.so_reuseport", 0),
)

#: The bytes of a part from an offset on, in pieces of at most 1 MiB. It may block, and raise OSError or CallError.
Read = Callable[[str, int], Generator[bytes, None, None]]


class Sender:
    """The offers of this node. They belong to the event loop."""

    def __init__(self, credentials: Callable[[], Certified], bytes_per_s: float = 0) -> None:
        """`bytes_per_s` limits all streams together; 0: nothing does."""
        self._credentials = credentials
        self._bytes_per_s = bytes_per_s
        self._busy_until = 0.0
        self._offers: dict[tuple[str, str], Read] = {}  # by reader and ticket
        self._streams = asyncio.Semaphore(MAX_STREAMS)
        self._streams_of: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()
        self._server: grpc.aio.Server | None = None
        self._port = 0
        self._switching = asyncio.Lock()

    @asynccontextmanager
    async def offer(self, reader_id: str, read: Read) -> AsyncIterator[TransferSource]:
        """Let one node read meanwhile."""
        ticket = secrets.token_hex(16)
        self._offers[reader_id, ticket] = read
        try:
            await asyncio.shield(self._listen_while_offering())
            yield TransferSource(ticket=ticket, port=self._port)
        finally:
            del self._offers[reader_id, ticket]
            await asyncio.shield(self._listen_while_offering())

    async def ReadTransfer(self, request: ReadTransferRequest) -> AsyncGenerator[TransferChunk, None]:
        """The chunks of a part, for a reader whose identity was checked; CallError when it fails."""
        read = self._offered(request)
        own = self._streams_of.setdefault(request.reader_id, asyncio.Semaphore(MAX_STREAMS_OF_READER))
        async with own, self._streams, aclosing(_read_ahead(read(request.part, request.offset))) as pieces:
            async for data in pieces:
                await self._pace(len(data))
                self._offered(request)
                yield TransferChunk(data=data)

    def _offered(self, request: ReadTransferRequest) -> Read:
        read = self._offers.get((request.reader_id, request.ticket))
        if read is None:
            raise CallError(grpc.StatusCode.NOT_FOUND, "The node does not offer this to the caller.")
        return read

    async def _pace(self, size_bytes: int) -> None:
        if self._bytes_per_s:
            now = time.monotonic()
            turn = max(now, self._busy_until)
            self._busy_until = turn + size_bytes / self._bytes_per_s
            await asyncio.sleep(turn - now)

    async def _listen_while_offering(self) -> None:
        async with self._switching:
            if self._offers and self._server is None:
                reuse_large_buffers()
                handler: Any = grpc.unary_stream_rpc_method_handler(
                    self._answer_peer, ReadTransferRequest.FromString, TransferChunk.SerializeToString
                )
                service = grpc.method_handlers_generic_handler("swarm.v1.Transfers", {"ReadTransfer": handler})
                self._server = grpc.aio.server(handlers=[service], options=_OPTIONS)
                self._port = _bind(self._server, self._credentials())
                await self._server.start()
            elif not self._offers and self._server is not None:
                await self._server.stop(None)
                self._server = None

    async def _answer_peer(self, request: ReadTransferRequest, context: Any) -> None:
        request.reader_id = context.auth_context()["x509_common_name"][0].decode()
        try:
            async with aclosing(self.ReadTransfer(request)) as chunks:
                async for chunk in chunks:
                    await context.write(chunk)
        except CallError as error:
            await context.abort(error.code, str(error))


def _bind(server: grpc.aio.Server, own: Certified) -> int:
    """The port that the server got: any, if another program has the usual one; 0: none."""
    tls = grpc.ssl_server_credentials([(own.key_pem, own.certificate_pem)], own.ca_pem, require_client_auth=True)
    for port in (TRANSFER_PORT, 0):
        with suppress(RuntimeError):
            return server.add_secure_port(f"[::]:{port}", tls)
    return 0


async def _read_ahead(pieces: Generator[bytes, None, None]) -> AsyncGenerator[bytes, None]:
    """The pieces, each read while the one before is sent. One thread does it, so nothing closes a running generator."""
    thread = ThreadPoolExecutor(1, "send")
    try:
        reading = thread.submit(next, pieces, None)
        while (data := await asyncio.wrap_future(reading)) is not None:
            reading = thread.submit(next, pieces, None)
            yield data
    except OSError as error:
        raise CallError(grpc.StatusCode.FAILED_PRECONDITION, f"The node cannot read it: {error}.") from error
    finally:
        thread.submit(pieces.close)
        thread.shutdown(wait=False)

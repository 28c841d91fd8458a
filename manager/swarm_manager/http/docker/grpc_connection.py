"""Serves gRPC on a connection that was taken from HTTP.

Python's gRPC takes no given connection, so it serves on a private socket, and bytes are copied between the two.
"""

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

import grpc
from swarm_api.streams.payloads import CHUNK_BYTES

from swarm_manager.http.docker.hijack import RawStream

#: Takes the path of a method, the serialized requests, and gRPC's context, to which it writes the answers.
Handler = Callable[[str, AsyncIterator[bytes], Any], Awaitable[None]]

_MAX_CALLS = 1000  # at a time; each target of a build has three or four
_OPTIONS = (
    ("grpc.max_receive_message_length", CHUNK_BYTES),
    ("grpc.http2.bdp_probe", 0),  # keeps small what a client can send ahead
    ("grpc.http2.max_ping_strikes", 0),
)


async def serve_grpc(handler: Handler, stream: RawStream) -> None:
    """Give every call on the connection to the handler, until either side closes it."""
    server = grpc.aio.server(handlers=[_AnyMethod(handler)], options=_OPTIONS, maximum_concurrent_rpcs=_MAX_CALLS)
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(lambda: asyncio.shield(server.stop(None)))
        with tempfile.TemporaryDirectory() as folder:
            socket = Path(folder, "grpc")
            server.add_insecure_port(f"unix:{socket}")
            await asyncio.shield(server.start())
            reader, writer = await asyncio.open_unix_connection(socket)
        stack.callback(writer.close)
        stack.callback(asyncio.create_task(_feed(stream, writer)).cancel)
        while data := await reader.read(CHUNK_BYTES):
            await stream.write(data)


async def _feed(stream: RawStream, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        async for chunk in stream.chunks():
            writer.write(chunk)
            await writer.drain()


class _AnyMethod(grpc.GenericRpcHandler):  # type: ignore[type-arg]  # generic in the stubs only
    def __init__(self, handler: Handler) -> None:
        self._handler = handler

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        return grpc.stream_stream_rpc_method_handler(partial(self._handler, handler_call_details.method))

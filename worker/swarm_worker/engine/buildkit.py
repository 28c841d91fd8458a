"""Passes a gRPC call on to the engine's BuildKit.

The engine speaks gRPC on a connection that was upgraded from HTTP.  Python's gRPC takes no given connection, so it
connects to a private socket, and bytes are copied between the two.
"""

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import Any

import grpc
from swarm_api.builds_pb2 import BuildKitCall, BuildKitFailure, CallBuildKitResponse

from swarm_worker.engine.build_session import copy_stream
from swarm_worker.engine.http import EngineHttp, Streams

_DETAILS = "grpc-status-details-bin"  # has the Dockerfile of a failed step
_OPTIONS = (
    ("grpc.default_authority", "localhost"),
    ("grpc.max_receive_message_length", 4 * 2**20 - 4096),  # what a manager takes from a node
    ("grpc.max_metadata_size", 2**20),
    ("grpc.enable_retries", 0),
)


async def call_buildkit(
    engine: EngineHttp, run_dir: Path, start: BuildKitCall, messages: AsyncIterator[bytes]
) -> AsyncGenerator[CallBuildKitResponse, None]:
    """Yield BuildKit's answers to a call, and at last its failure, if any."""
    async with _channel(engine, run_dir) as channel:
        method: Any = channel.stream_stream(start.method, None, None)
        call = method(metadata=[(header.name, header.value) for header in start.headers])
        sending = asyncio.create_task(_send(call, messages))
        try:
            async for message in call:
                yield CallBuildKitResponse(message=message)
        except grpc.aio.AioRpcError as error:
            trailers: Any = error.trailing_metadata()
            details = dict(tuple(trailers or ())).get(_DETAILS, b"")
            failure = BuildKitFailure(code=error.code().value[0], text=error.details() or "", details=details)
            yield CallBuildKitResponse(failure=failure)
        finally:
            call.cancel()
            sending.cancel()


async def _send(call: Any, messages: AsyncIterator[bytes]) -> None:
    with contextlib.suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):  # the answers say why the call ended
        async for message in messages:
            await call.write(message)
        await call.done_writing()


@contextlib.asynccontextmanager
async def _channel(engine: EngineHttp, run_dir: Path) -> AsyncIterator[grpc.aio.Channel]:
    async with contextlib.AsyncExitStack() as stack:
        from_engine, to_engine = await stack.enter_async_context(engine.switched("/grpc", "h2c", []))
        accepted: asyncio.Queue[Streams] = asyncio.Queue()
        with tempfile.TemporaryDirectory(prefix="build-", dir=run_dir) as folder:
            socket = Path(folder, "grpc")
            server = await asyncio.start_unix_server(lambda *streams: accepted.put_nowait(streams), socket)
            with contextlib.closing(server):
                channel = await stack.enter_async_context(grpc.aio.insecure_channel(f"unix:{socket}", _OPTIONS))
                channel.get_state(try_to_connect=True)
                from_channel, to_channel = await accepted.get()
        for reader, writer in ((from_engine, to_channel), (from_channel, to_engine)):
            stack.callback(writer.close)
            stack.callback(asyncio.create_task(copy_stream(reader, writer)).cancel)
        yield channel

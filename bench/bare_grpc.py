"""The floor of a stream from a node: gRPC alone, between three processes of Python on loopback.

A node sends the same bytes again and again over TLS, a manager passes them on through a unix socket, and a client drops
them.  Nothing is parsed, checked, read from a task or written to a program.
"""

from __future__ import annotations

import asyncio
import multiprocessing
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from concurrent.futures import ProcessPoolExecutor
from typing import Any

import grpc
from swarm_api.client.manager_channel import LARGE_FRAMES, channel_options
from swarm_api.naming import ROLE_SERVER
from swarm_api.security.identity import new_key_and_csr, utc_now
from swarm_api.streams.heap import reuse_large_buffers
from swarm_manager.ca.pki import create_ca, issue_from_csr

from tests.integration.manager.processes import api_ports

_CHUNK_BYTES = 1000 * 1000


def megabytes_per_s(megabytes: int) -> float:
    """How fast so many megabytes reach the client, from the first to the last."""
    ca, (key, csr) = create_ca("bench", utc_now()), new_key_and_csr()
    certificate = issue_from_csr(ca, csr, node_id="bench", role=ROLE_SERVER, cluster_id="bench", now=utc_now())
    with tempfile.TemporaryDirectory() as folder, ProcessPoolExecutor(3, multiprocessing.get_context("spawn")) as pool:
        address, socket = f"127.0.0.1:{api_ports(1)[0]}", f"unix:{folder}/socket"
        pool.submit(_run, _manager, address, socket, key, certificate)
        pool.submit(_run, _node, address, ca.certificate_pem, megabytes + 1)
        taken_s: float = pool.submit(_run, _client, socket).result()
    return megabytes / taken_s


def _run(part: Callable[..., Coroutine[None, None, Any]], *arguments: Any) -> Any:
    reuse_large_buffers()
    return asyncio.run(asyncio.wait_for(part(*arguments), 300))


async def _node(address: str, ca_pem: bytes, chunks: int) -> None:
    chunk = bytes(_CHUNK_BYTES)
    async with grpc.aio.secure_channel(address, grpc.ssl_channel_credentials(ca_pem), channel_options()) as channel:
        await channel.stream_unary("/Floor/Up", None, None)((chunk for _ in range(chunks)), wait_for_ready=True)


async def _manager(address: str, socket: str, key: bytes, certificate: bytes) -> None:
    upward: asyncio.Future[AsyncIterator[bytes]] = asyncio.Future()
    over = asyncio.Event()

    async def up(chunks: AsyncIterator[bytes], _: object) -> bytes:
        upward.set_result(chunks)
        await over.wait()
        return b""

    async def down(*_: object) -> AsyncIterator[bytes]:
        async for chunk in await upward:
            yield chunk
        over.set()

    methods = {"Up": grpc.stream_unary_rpc_method_handler(up), "Down": grpc.unary_stream_rpc_method_handler(down)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("Floor", methods)], options=[LARGE_FRAMES])
    server.add_secure_port(address, grpc.ssl_server_credentials([(key, certificate)]))
    server.add_insecure_port(socket)
    await server.start()
    await over.wait()
    await server.stop(10)


async def _client(socket: str) -> float:
    """The seconds from the first chunk to the end."""
    async with grpc.aio.insecure_channel(socket, channel_options()) as channel:
        call = channel.unary_stream("/Floor/Down", None, None)(b"", wait_for_ready=True)
        await call.read()
        start = time.monotonic()
        while isinstance(await call.read(), bytes):
            continue
        return time.monotonic() - start

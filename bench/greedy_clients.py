"""Clients that call without pause, in a process of their own: `greedy_clients KIND COUNT ADDRESS [CREDENTIALS]`.

Each has its own connection. They begin within two seconds, and then the process prints a line. It ends with its stdin,
and prints how their calls ended.
"""

import asyncio
import json
import os
import sys
from collections import Counter
from pathlib import Path

import aiohttp
import grpc
from swarm_api.client.manager_channel import channel_options, tls_credentials
from swarm_api.control_pb2 import WaitServicesRequest, WaitServicesResponse
from swarm_api.security.identity import NodeCredentials

_RAMP_S = 2.0
_PAUSE_S = 0.5  # after an error
_TIMEOUT_S = 60.0
_CONTROL = "/swarm.v1.Control"
_outcomes: Counter[str] = Counter()


async def _read(channel: grpc.aio.Channel) -> None:
    while True:
        await channel.unary_unary(f"{_CONTROL}/ListTasks", None, None)(b"", timeout=_TIMEOUT_S)
        _outcomes["OK"] += 1


async def _watch(channel: grpc.aio.Channel) -> None:
    async for _ in channel.unary_stream(f"{_CONTROL}/Watch", None, None)(b""):
        _outcomes["OK"] += 1


async def _wait(channel: grpc.aio.Channel) -> None:
    request = WaitServicesRequest(services=["s0"])
    while True:
        answer = await channel.unary_unary(f"{_CONTROL}/WaitServices", None, None)(
            request.SerializeToString(), timeout=_TIMEOUT_S
        )
        request.seen_digest = WaitServicesResponse.FromString(answer).digest
        _outcomes["OK"] += 1


async def _client(kind: str, address: str, credentials: NodeCredentials) -> None:
    work = {"readers": _read, "watchers": _watch, "waiters": _wait}[kind]
    options = channel_options(connect_timeout_s=_TIMEOUT_S)
    async with grpc.aio.secure_channel(address, tls_credentials(credentials), options) as channel:
        while True:
            try:
                await work(channel)
            except grpc.aio.AioRpcError as error:
                _outcomes[error.code().name] += 1
            await asyncio.sleep(_PAUSE_S)


async def _docker_reader(socket: str) -> None:
    async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(socket)) as session:
        while True:
            try:
                async with session.get("http://docker/tasks") as response:
                    await response.read()
                    _outcomes[response.reason or ""] += 1
            except aiohttp.ClientError as error:
                _outcomes[type(error).__name__] += 1
                await asyncio.sleep(_PAUSE_S)


async def _run(kind: str, count: str, address: str, folder: str = "") -> None:
    credentials = NodeCredentials.load(Path(folder)) if folder else None
    clients = []
    for _ in range(int(count)):
        work = _docker_reader(address) if credentials is None else _client(kind, address, credentials)
        clients.append(asyncio.create_task(work))
        await asyncio.sleep(_RAMP_S / int(count))
    print("begun", flush=True)
    await asyncio.to_thread(sys.stdin.read)
    print(json.dumps(_outcomes), flush=True)
    os._exit(0)  # closing hundreds of connections to a busy manager takes long


if __name__ == "__main__":
    asyncio.run(_run(*sys.argv[1:]))

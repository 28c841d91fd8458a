"""The counters and the access log of a real HAProxy, through reloads."""

import asyncio
import contextlib
import socket
import subprocess
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest
from swarm_api.containers_pb2 import LogRead, ReadLogsRequest
from swarm_api.routing_pb2 import RouteAssignment
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.proxy.access_log import LOG_FORMAT, RING_BYTES
from swarm_worker.logs.access import AccessLog
from swarm_worker.logs.access_files import AccessFiles
from swarm_worker.node.route_metrics import RouteCollector
from swarm_worker.proxy.traffic import Traffic
from swarm_worker.rpc.route_logs import AccessLogRpcs

DEADLINE_S = 60
CONFIG = """
global
    maxconn 100
    stats socket {admin} level admin
ring access
    format raw
    size {ring}
defaults
    mode http
    timeout client 1m
frontend public.ports
    bind fd@{listener}
    log ring@access local0
    log-format '{form}'
    capture request header host len 253
    http-request set-var(txn.route) req.hdr(host)
    use_backend %[req.hdr(host)]
backend shop
    option http-buffer-request
    http-request return status 200 unless {{ path /broken }}
backend blog
    http-request return status 200
"""


class Proxy:
    """HAProxy with the routes shop and blog."""

    def __init__(self, folder: Path, listener: socket.socket) -> None:
        self.log = AccessLog(AccessFiles(folder), AssignmentSet())
        self.traffic = Traffic(folder / "s", self.log)
        self.processes: list[subprocess.Popen[bytes]] = []
        self._listener = listener
        self._file = folder / "haproxy.cfg"
        self._file.write_text(
            CONFIG.format(admin=folder / "s", ring=RING_BYTES, listener=listener.fileno(), form=LOG_FORMAT)
        )

    async def load(self) -> None:
        self._start()
        await self.until(lambda: str(self.processes[-1].pid) in self.traffic.pids)

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(DEADLINE_S):
            while not condition():
                await asyncio.sleep(0.02)
                await self.traffic.track()

    @contextlib.asynccontextmanager
    async def unfinished(self, host: str, path: str) -> AsyncIterator[None]:
        """Begin a request, and finish it after the block."""
        reader, writer = await asyncio.open_connection(*self._listener.getsockname())
        with contextlib.closing(writer):
            headers = f"Host: {host}\r\nContent-Length: 1\r\nExpect: 100-continue\r\nConnection: close"
            writer.write(f"POST {path} HTTP/1.1\r\n{headers}\r\n\r\n".encode())
            if b" 100 " in await reader.readline():
                yield
                writer.write(b"x")
            else:
                yield
                writer.write_eof()  # or HAProxy 3 waits for the body, to discard it
            await reader.read()

    async def request(self, host: str, path: str) -> None:
        async with self.unfinished(host, path):
            pass

    async def logged(self, **options: Any) -> AsyncGenerator[str]:
        """Yield the address and the status of each request to the shop."""

        async def requests() -> AsyncIterator[ReadLogsRequest]:
            yield ReadLogsRequest(read=LogRead(route_ids=["shop"], **options))

        async with contextlib.aclosing(AccessLogRpcs(self.traffic, self.log).ReadRouteLogs(requests())) as answers:
            async for answer in answers:
                for line in answer.chunk.frames.split(b" POST ")[1:]:
                    address, _, status, *_ = line.decode(errors="replace").split()
                    yield f"{address} {status}"

    def _start(self) -> None:
        command = ["haproxy", "-q", "-f", str(self._file), "-sf", *(str(old.pid) for old in self.processes[-1:])]
        self.processes.append(subprocess.Popen(command, pass_fds=[self._listener.fileno()]))


@pytest.fixture
async def proxy(each_haproxy, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Proxy]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        made = Proxy(tmp_path_factory.mktemp("log"), listener)
        try:
            await made.load()
            yield made
        finally:
            for process in made.processes:
                process.kill()
                process.wait()
            await made.until(lambda: not made.traffic.pids)


async def test_reloads_lose_no_line_and_no_count(proxy: Proxy) -> None:
    await proxy.request("shop", "/first?token=1")
    await proxy.request("blog", "/private")
    async with proxy.unfinished("shop", "/slow"):
        await proxy.load()
        await proxy.request("shop", "/broken")
        await proxy.load()
    await proxy.until(lambda: all(old.poll() is not None for old in proxy.processes[:-1]))

    assert [line async for line in proxy.logged()] == ["shop/first 200", "shop/broken 503", "shop/slow 200"]
    assert [line async for line in proxy.logged(tail=1)] == ["shop/slow 200"]
    assert await proxy.traffic.take_points({"shop"}) == {"shop": (3, 1, 0, 3)}
    assert await proxy.traffic.take_points({"shop"}) == {"shop": (0, 0, 0, 0)}
    requests, _ = RouteCollector(proxy.traffic.counters, lambda: {"shop": RouteAssignment()}).collect()
    assert {sample.labels["code"]: sample.value for sample in requests.samples if sample.value} == {"2xx": 2, "5xx": 1}


async def test_a_request_counts_as_arrived_before_it_is_answered(proxy: Proxy) -> None:
    async with proxy.unfinished("shop", "/slow"):
        point = (await proxy.traffic.take_points({"shop"}))["shop"]
        assert (point.arrivals, point.requests) == (1, 0)
    assert (await proxy.traffic.take_points({"shop"}))["shop"].arrivals == 0


async def test_a_follower_moves_to_the_new_process_and_lets_the_old_one_end(proxy: Proxy) -> None:
    async with asyncio.timeout(DEADLINE_S), contextlib.aclosing(proxy.logged(follow=True)) as lines:
        await proxy.request("shop", "/first")
        assert await anext(lines) == "shop/first 200"
        async with proxy.unfinished("shop", "/slow"):
            await proxy.load()
            await proxy.request("shop", "/second")
            assert await anext(lines) == "shop/second 200"
        assert await anext(lines) == "shop/slow 200"
        await proxy.until(lambda: proxy.processes[0].poll() is not None)

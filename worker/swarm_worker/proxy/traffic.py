"""What HAProxy's processes have counted and logged.

Theory of operation
    Each process has counters and a ring of log lines in its own memory. After a reload the socket leads to the new
    process, while the old one finishes its requests. So the worker keeps a connection to every process, which also
    keeps an old one alive. Once that has no client left, its counters and its ring are read a last time, and the
    connection is closed. Until then, a second connection brings its lines to the access log.
"""

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Container
from dataclasses import dataclass, field
from pathlib import Path

from swarm_worker.core.proxy.access_log import RING_BYTES, SHOW_LOG
from swarm_worker.core.proxy.counters import (
    SHOW_BACKENDS,
    SHOW_SERVERS,
    Counts,
    RouteCounters,
    RoutePoint,
    parse_counts,
    parse_open_requests,
)
from swarm_worker.proxy.log_feed import NO_TIMEOUT, LineSink, LogFeed

_POLL_S = 1.0
_ANSWER_S = 10.0
_PROMPT = b"\n> "
_LOST = (OSError, EOFError, asyncio.LimitOverrunError, ValueError, LookupError)


@dataclass(eq=False)
class _Process:
    """A connection to one of HAProxy's processes."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    pid: str = ""
    is_old: bool = False
    counts: dict[str, Counts] = field(default_factory=dict)

    async def ask(self, command: str) -> bytes:
        try:
            async with asyncio.timeout(_ANSWER_S):
                self.writer.write(f"{command}\n".encode())
                return (await self.reader.readuntil(_PROMPT)).removesuffix(_PROMPT)
        except BaseException:
            self.writer.close()  # the rest of this answer would pass for the next one
            raise

    async def info(self) -> dict[str, str]:
        return dict(line.partition(": ")[::2] for line in (await self.ask("show info")).decode().splitlines())

    async def read_counts(self) -> dict[str, Counts]:
        return parse_counts((await self.ask(SHOW_BACKENDS)).decode())


class Traffic:
    """The counters and the access log of this node's proxy. No method fails because HAProxy does."""

    def __init__(self, admin_socket: Path, log: LineSink) -> None:
        self.admin_socket = admin_socket
        self.counters = RouteCounters()
        self.log = log
        self._processes: list[_Process] = []
        self._feeds: dict[str, LogFeed] = {}  # by process id
        self._lost: _Process | None = None  # it may only have been slow, and must not be counted twice
        self._began_s = time.monotonic()
        self._turn = asyncio.Lock()
        self._may_have_proxy = asyncio.Event()

    @property
    def pids(self) -> list[str]:
        """The processes that still have work, the newest last."""
        return [process.pid for process in self._processes]

    async def run(self) -> None:
        """Keep track of the processes until cancelled."""
        try:
            while True:
                await self.track()
                await asyncio.sleep(_POLL_S)
                if not self._processes and not self.admin_socket.exists():
                    self._may_have_proxy.clear()
                    await self._may_have_proxy.wait()
        except asyncio.CancelledError:
            for process in self._processes:
                process.writer.close()
                self._feeds[process.pid].task.cancel()
            raise

    def notice_proxy(self) -> None:
        """Look for HAProxy again: it may have been started."""
        self._may_have_proxy.set()

    async def track(self) -> None:
        """Release old processes that are done, and connect to a new one. Call it before each reload, too."""
        async with self._turn:
            for process in list(self._processes):
                try:
                    await self._release_if_done(process)
                except _LOST:
                    await self._release(process)
                    self._lost = process
            if all(process.is_old for process in self._processes) and self.admin_socket.exists():
                with contextlib.suppress(*_LOST):
                    await self._connect()

    async def take_points(self, routes: Container[str]) -> dict[str, RoutePoint]:
        """Bring the counters up to date, and return their growth since the last call."""
        async with self._turn:
            for process in self._processes:
                with contextlib.suppress(*_LOST):
                    await self._count(process)
            return self.counters.take_points(routes)

    async def open_requests(self) -> Counter[tuple[str, str]]:
        """Return how many requests are open now, by route and task."""
        found: Counter[tuple[str, str]] = Counter()
        async with self._turn:
            for process in self._processes:
                with contextlib.suppress(*_LOST):
                    found += parse_open_requests((await process.ask(SHOW_SERVERS)).decode())
        return found

    async def _connect(self) -> None:
        process = _Process(*await asyncio.open_unix_connection(self.admin_socket, limit=4 * RING_BYTES))
        await process.ask("prompt")
        await process.ask(NO_TIMEOUT)
        info = await process.info()
        process.pid = info["Pid"]
        if self._lost and self._lost.pid == process.pid:
            process.counts = self._lost.counts
        elif int(info["Uptime_sec"]) > time.monotonic() - self._began_s + 1:
            process.counts = await process.read_counts()  # an earlier worker has counted these
        if process.pid in self.pids:
            process.writer.close()
        else:
            self._processes.append(process)
            self._feeds[process.pid] = LogFeed(self.admin_socket, process.pid, self.log)

    async def _release_if_done(self, process: _Process) -> None:
        info = await process.info()
        process.is_old = info["Stopping"] == "1"
        feed = self._feeds[process.pid]
        if feed.task.done() and not process.is_old:
            self._feeds[process.pid] = LogFeed(self.admin_socket, process.pid, self.log)
        if process.is_old and info["CurrConns"] == "0":
            await self._count(process)
            await feed.close()
            feed.take_rest(await process.ask(SHOW_LOG))
            await self._release(process)

    async def _release(self, process: _Process) -> None:
        process.writer.close()
        self._processes.remove(process)
        await self._feeds.pop(process.pid).close()

    async def _count(self, process: _Process) -> None:
        before, process.counts = process.counts, await process.read_counts()
        self.counters.add(before, process.counts)

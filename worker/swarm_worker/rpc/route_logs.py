"""The access log of this node, in the form of a container's log."""

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence

import grpc
from swarm_api.containers_pb2 import DESCRIPTOR, LogChunk, LogRead, ReadLogsRequest, ReadLogsResponse

from swarm_worker.core.proxy.access_log import RING_BYTES, SHOW_LOG, Request, requests_in
from swarm_worker.engine.frames import frame
from swarm_worker.errors import CallError
from swarm_worker.proxy.traffic import MAX_FOLLOWERS, NO_TIMEOUT, Traffic

READ_ROUTE_LOGS = DESCRIPTOR.services_by_name["Containers"].methods_by_name["ReadRouteLogs"]
_BATCH_S = 0.2
_BLOCK_BYTES = 256 * 1024
_LINES_PER_CHUNK = 200
_SKIPPED = b"Lines are missing here: requests came faster than they were read."


class AccessLogRpcs:
    """Answers ReadRouteLogs."""

    def __init__(self, traffic: Traffic) -> None:
        self._traffic = traffic

    async def ReadRouteLogs(self, requests: AsyncIterator[ReadLogsRequest]) -> AsyncGenerator[ReadLogsResponse]:
        """Yield the requests to the routes that the manager names."""
        read = (await anext(requests)).read
        await asyncio.shield(self._traffic.track())
        if not read.follow:
            found = await _wanted(await self._traffic.log(), read)
            for chunk in _chunks(read, found[max(len(found) - read.tail, 0) :] if read.HasField("tail") else found):
                yield chunk
            return
        if self._traffic.followers.locked():
            text = f"{MAX_FOLLOWERS} others follow the access log of this node; try again later."
            raise CallError(grpc.StatusCode.FAILED_PRECONDITION, text)
        async with self._traffic.followers, contextlib.aclosing(_Follower(self._traffic).batches(read)) as batches:
            async for batch in batches:
                for chunk in _chunks(read, batch):
                    yield chunk


class _Follower:
    """Takes lines as fast as HAProxy writes them: a ring with a slow reader would drop new lines for everyone."""

    def __init__(self, traffic: Traffic) -> None:
        self._traffic = traffic
        self._blocks: deque[bytes] = deque()
        self._size_bytes = 0
        self._has_skipped = False

    async def batches(self, read: LogRead) -> AsyncGenerator[list[Request]]:
        """Yield the lines that there are, and then new ones."""
        following = asyncio.create_task(self._follow_processes())
        try:
            while True:
                await asyncio.sleep(_BATCH_S)
                log, has_skipped = b"".join(self._blocks), self._has_skipped
                self._blocks, self._size_bytes, self._has_skipped = deque(), 0, False
                found = await _wanted(log, read)
                if has_skipped:
                    found.insert(0, Request(found[0].at_us if found else time.time_ns() // 1000, _SKIPPED))
                yield found
        finally:
            following.cancel()

    async def _follow_processes(self) -> None:
        self._keep(await self._traffic.log(without_pid="".join(self._traffic.pids[-1:])))
        rings: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                pids = self._traffic.pids
                if pids and pids[-1] not in rings:
                    rings[pids[-1]] = group.create_task(self._follow_ring(pids[-1]))
                await asyncio.sleep(_BATCH_S)
                for pid in rings.keys() - pids:
                    rings.pop(pid).cancel()  # its connection would keep the process alive

    async def _follow_ring(self, pid: str) -> None:
        with contextlib.suppress(OSError, EOFError):
            reader, writer = await asyncio.open_unix_connection(self._traffic.admin_socket)
            with contextlib.closing(writer):
                writer.write(f"{NO_TIMEOUT}; show info; {SHOW_LOG} -w\n".encode())
                await reader.readuntil(b"\nPid: ")
                if (await reader.readline()).decode().strip() != pid:
                    return  # another reload came between
                rest = b""
                while block := await reader.read(_BLOCK_BYTES):
                    complete, end, rest = (rest + block).rpartition(b"\n")
                    self._keep(complete + end)

    def _keep(self, lines: bytes) -> None:
        self._blocks.append(lines)
        self._size_bytes += len(lines)
        while self._size_bytes > 3 * RING_BYTES:
            self._size_bytes -= len(self._blocks.popleft())
            self._has_skipped = True


async def _wanted(log: bytes, read: LogRead) -> list[Request]:
    since_ns, until_ns = read.since.ToNanoseconds(), read.until.ToNanoseconds() if read.HasField("until") else 2**63
    found = await asyncio.to_thread(requests_in, log, read.route_ids) if log else []
    return [request for request in found if since_ns <= request.at_us * 1000 <= until_ns]


def _chunks(read: LogRead, requests: Sequence[Request]) -> Iterator[ReadLogsResponse]:
    for first in range(0, len(requests), _LINES_PER_CHUNK):
        frames = b"".join(map(_framed, requests[first : first + _LINES_PER_CHUNK]))
        yield ReadLogsResponse(chunk=LogChunk(log=read.log, frames=frames))


def _framed(request: Request) -> bytes:
    seconds, micros = divmod(request.at_us, 10**6)
    second = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)).encode()
    return frame(b"%s.%06d000Z %s\n" % (second, micros, request.text))

"""The access log of this node, in the form of a container's log."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc
from swarm_api.containers_pb2 import DESCRIPTOR, LogChunk, LogRead, ReadLogsRequest, ReadLogsResponse

from swarm_worker.core.proxy.access_log import Request, WantedRequests
from swarm_worker.engine.frames import frame
from swarm_worker.errors import CallError
from swarm_worker.logs.access import AccessLog, Backlog
from swarm_worker.logs.access_files import AccessFiles, Place
from swarm_worker.proxy.traffic import Traffic

READ_ROUTE_LOGS = DESCRIPTOR.services_by_name["Containers"].methods_by_name["ReadRouteLogs"]
MAX_FOLLOWERS = 32  # each looks at every line
_BATCH_S = 0.2
_STEP_S = 0.05  # then the next reader has its turn, and one that has left is noticed
_LINES_PER_CHUNK = 200
_SKIPPED = b"Lines are missing here: requests came faster than they were read."
_START = Place(0, 0)
_THREAD = ThreadPoolExecutor(1, "access-read")  # more would starve the event loop


class AccessLogRpcs:
    """Answers ReadRouteLogs."""

    def __init__(self, traffic: Traffic, log: AccessLog) -> None:
        self._traffic = traffic
        self._log = log

    async def ReadRouteLogs(self, requests: AsyncIterator[ReadLogsRequest]) -> AsyncGenerator[ReadLogsResponse]:
        """Yield the requests to the routes that the manager names."""
        read = (await anext(requests)).read
        await asyncio.shield(self._traffic.track())
        await asyncio.sleep(_BATCH_S)  # for the lines that are on their way from HAProxy
        wanted, later = WantedRequests(read), Backlog()
        if read.follow:
            if len(self._log.followers) >= MAX_FOLLOWERS:
                text = f"{MAX_FOLLOWERS} others follow the access log of this node; try again later."
                raise CallError(grpc.StatusCode.FAILED_PRECONDITION, text)
            self._log.followers.add(later)
        try:
            tail = read.tail if read.HasField("tail") else None
            async for chunk in _chunks(read, _past(self._log.files, *self._log.snapshot(), wanted, tail)):
                yield chunk
            while read.follow:
                await asyncio.sleep(_BATCH_S)
                async for chunk in _chunks(read, _new(later.has_skipped, later.take(), wanted)):
                    yield chunk
        except OSError as error:
            text = f"Its access log cannot be read: {error.strerror or error}."
            raise CallError(grpc.StatusCode.FAILED_PRECONDITION, text) from error
        finally:
            self._log.followers.discard(later)


def _past(
    files: AccessFiles, end: Place, unwritten: bytes, wanted: WantedRequests, tail: int | None
) -> Iterator[list[Request]]:
    """Yield the requests block by block. For a tail, count back from the end first, so that none need be held."""
    period = wanted.since_us, wanted.until_us
    latest = wanted.among(unwritten)
    start, surplus = _START, 0
    if tail is not None:
        start, surplus = end, len(latest) - tail
        for place, lines in files.blocks(_START, end, *period, backwards=True):
            if surplus >= 0:
                break
            if count := len(wanted.among(lines)):
                start, surplus = place, surplus + count
            yield []
    for place, lines in files.blocks(start, end, *period):
        yield wanted.among(lines)[max(surplus, 0) if place == start else 0 :]
    yield latest[max(surplus, 0) if start == end else 0 :]


def _new(has_skipped: bool, batches: list[bytes], wanted: WantedRequests) -> Iterator[list[Request]]:
    found = wanted.among(b"".join(batches))
    if has_skipped:
        found.insert(0, Request(found[0].at_us if found else time.time_ns() // 1000, _SKIPPED))
    yield found


async def _chunks(read: LogRead, batches: Iterator[list[Request]]) -> AsyncIterator[ReadLogsResponse]:
    is_over = False
    while not is_over:
        frames, is_over = await asyncio.wrap_future(_THREAD.submit(_step, batches))
        for first in range(0, len(frames), _LINES_PER_CHUNK):
            chunk = LogChunk(log=read.log, frames=b"".join(frames[first : first + _LINES_PER_CHUNK]))
            yield ReadLogsResponse(chunk=chunk)


def _step(batches: Iterator[list[Request]]) -> tuple[list[bytes], bool]:
    """Return the frames that a moment's work finds, and whether they are the last."""
    frames: list[bytes] = []
    deadline = time.monotonic() + _STEP_S
    for batch in batches:
        frames += map(_framed, batch)
        if time.monotonic() > deadline:
            return frames, False
    return frames, True


def _framed(request: Request) -> bytes:
    seconds, micros = divmod(request.at_us, 10**6)
    second = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)).encode()
    return frame(b"%s.%06d000Z %s\n" % (second, micros, request.text))

"""The log of a container.

Docker's frames are passed on as they come: a node that parsed 50 MB of lines in a second would have no time left for
its heartbeats.  Only the search for the last lines looks into them (log_tail.py).
"""

import asyncio
import re
from collections.abc import AsyncIterator
from functools import partial

from swarm_api.containers_pb2 import LogChunk, LogRead, ReadLogsRequest, ReadLogsResponse

from swarm_worker.engine.calls import containers
from swarm_worker.engine.frames import frame
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.rpc.log_tail import MAX_COUNTED_LINES, last_lines
from swarm_worker.tasks.runtime import NotFoundError, RefusedError, UnavailableError

_POLL_INTERVAL_S = 0.1
_BATCH_WINDOW_S, _SMALL_BYTES = 0.01, 16 * 1024
_UNREADABLE = "does not support reading"  # Docker's words for a log driver that only sends lines elsewhere
#: Docker's time of a line, and the space after it.
_TIME = re.compile(rb"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z ")
_TIME_LENGTH = 31
_CUT_AT = 16 * 1024  # where Docker cuts lines


class LogRpcs(ContainerRpcs):
    """ReadLogs."""

    async def ReadLogs(self, requests: AsyncIterator[ReadLogsRequest]) -> AsyncIterator[ReadLogsResponse]:
        """The log of one task's container, in chunks."""
        read = (await anext(requests)).read
        container_id = self._container(read.log).id
        try:
            state = await self._started(container_id, wait=read.follow)
            read_log = partial(self._frames, container_id, is_terminal=state.has_terminal)
            counts_lines = 0 < read.tail <= MAX_COUNTED_LINES and not read.follow
            chunks = last_lines(read_log, read) if counts_lines else read_log(read)
            try:
                async for frames in chunks:
                    yield ReadLogsResponse(chunk=LogChunk(log=read.log, frames=frames))
            except RefusedError as error:
                if _UNREADABLE in str(error):
                    raise _unreadable(state.log_driver) from error
                raise
            if read.follow and (await containers.inspect(self._engine, container_id)).is_running:
                raise UnavailableError("Docker ended the log while the container runs; it may be restarting.")
        except NotFoundError as error:
            raise NotFoundError("Its container was removed, and its log with it.") from error

    async def _started(self, container_id: str, *, wait: bool) -> containers.Details:
        """The container; with `wait`, once it was started: until then Docker follows no log."""
        while True:
            found = await containers.inspect(self._engine, container_id)
            if found.was_started or not wait:
                return found
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def _frames(self, container_id: str, read: LogRead, *, is_terminal: bool) -> AsyncIterator[bytes]:
        async with containers.log(self._engine, container_id, read) as log:
            chunks = _gathered(log)
            async for frames in framed(chunks, details=read.details) if is_terminal else chunks:
                yield frames


def _unreadable(driver: str) -> RefusedError:
    return RefusedError(
        f"Its log driver, {driver}, keeps no lines that can be read here; read them where it sends them, or give the "
        "service another one, such as 'swarm-cli service update --log-driver local SERVICE'."
    )


async def _gathered(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """The same, in few chunks: a small one costs this node, a manager and the reader as much as a large one."""
    async for chunk in chunks:
        yield chunk
        if len(chunk) < _SMALL_BYTES:
            await asyncio.sleep(_BATCH_WINDOW_S)


async def framed(chunks: AsyncIterator[bytes], *, details: bool = False) -> AsyncIterator[bytes]:
    """The log of a container with a terminal in frames: Docker gives it none."""
    rest = b""
    async for chunk in chunks:
        lines, rest = _split(rest + chunk, details=details)
        if lines:
            yield b"".join(map(frame, lines))
    if rest:
        yield frame(rest)


def _split(text: bytes, *, details: bool) -> tuple[list[bytes], bytes]:
    """The complete lines, or parts of cut ones, each with its time, and the rest."""
    lines: list[bytes] = []
    start = 0
    while True:
        content = start + _TIME_LENGTH
        if details:  # the attributes end with a space, and contain none
            content = max(content, text.find(b" ", content) + 1)
        cut = content + _CUT_AT
        end = text.find(b"\n", start, cut + 1) + 1
        if not end and len(text) >= cut + _TIME_LENGTH:
            end = cut if _TIME.match(text, cut) else text.find(b"\n", cut) + 1
        if not end:
            return lines, text[start:]
        lines.append(text[start:end])
        start = end

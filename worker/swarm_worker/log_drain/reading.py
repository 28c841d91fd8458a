"""Reads a log from a position to its present end.

No log is followed. Docker lets a slow follower skip rotated files without a word, and one that is stuck looks like a
quiet container. A read that ends either has the last line that was sent or shows a gap, and it can time out.
"""

import asyncio
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing

from swarm_api.containers_pb2 import LogRead

from swarm_worker.engine.calls.logs import TAIL_PATIENCE_S
from swarm_worker.engine.frames import split_frames
from swarm_worker.log_drain.cursor import NO_LIMIT_NS, SECOND_NS, Cursor, Line, Position, time_of
from swarm_worker.log_drain.sources import Source
from swarm_worker.logs.blocks import DamagedLogError

_BATCH_BYTES = 256 * 1024
_TAILS = (64, 512, 4096, 32768)  # entries
_MAX_TAIL_BYTES = 4 * 2**20
_DISORDER_NS = 2 * SECOND_NS  # by which a line's time may precede that of a line before it


class TailHangsError(TimeoutError):
    """The engine does not send the end of a log. It may still send the whole."""


class LogReader:
    """Reads one log. Raises TimeoutError when it gets nothing for `stall_s`, and what the source raises."""

    def __init__(self, source: Source, stall_s: float, *, uses_tails: bool = True) -> None:
        self._source = source
        self._stall_s = stall_s
        self.uses_tails = uses_tails
        self.stopped_at_ns = 0  # the time of the next entry, if `batches` has ended at its limit

    async def last_entry(self, position: Position) -> bytes:
        """Return the last entry, unless it is older than the position."""
        read = LogRead(tail=1)
        read.since.FromNanoseconds(position.since_ns)  # spares the engine the files that it has compressed
        return b"".join([chunk async for chunk in self._chunks(read)])

    async def batches(
        self, position: Position, limit_ns: int = NO_LIMIT_NS
    ) -> AsyncGenerator[tuple[list[Line], Position], None]:
        """Yield the new lines, some at a time, with the position after them. Raises as `Cursor` does."""
        cursor = Cursor(position, limit_ns)
        try:
            async with aclosing(self._chunks_from(position)) as chunks:
                async for chunk in chunks:
                    cursor.feed(chunk)
                    if cursor.stopped_at_ns:
                        break
                    if cursor.new_bytes >= _BATCH_BYTES:
                        yield cursor.take()
        except (ValueError, DamagedLogError):  # as after a power loss, whose last lines matter most
            if cursor.new_bytes:
                yield cursor.take()
            raise
        self.stopped_at_ns = cursor.stopped_at_ns
        if not cursor.stopped_at_ns:
            cursor.end(is_running=self._source.is_running)
        if cursor.new_bytes:
            yield cursor.take()

    async def _chunks_from(self, position: Position) -> AsyncGenerator[bytes, None]:
        if self.uses_tails and (tail := await self._tail_from(position)) is not None:
            for start in range(0, len(tail), _BATCH_BYTES):
                yield tail[start : start + _BATCH_BYTES]
            return
        async with aclosing(self._chunks(_request(position))) as chunks:
            async for chunk in chunks:
                yield chunk

    async def _tail_from(self, position: Position) -> bytes | None:
        """Return the log's end, if a short one reaches back to the position. To find a time, Docker parses it all."""
        for entries in _TAILS:
            received = bytearray()
            async with aclosing(self._chunks(_request(position, entries))) as chunks:
                async for chunk in chunks:
                    received += chunk
                    if len(received) > _MAX_TAIL_BYTES:
                        return None
            tail = bytes(received)
            if _reaches_back(split_frames(tail)[0], entries, position):
                return tail
        return None

    async def _chunks(self, read: LogRead) -> AsyncGenerator[bytes, None]:
        stall_s = min(self._stall_s, TAIL_PATIENCE_S) if read.tail else self._stall_s
        async with aclosing(self._source.frames(read)) as chunks:
            while True:
                try:
                    async with asyncio.timeout(stall_s):
                        chunk = await anext(chunks, None)
                except TimeoutError as error:
                    if read.tail:
                        raise TailHangsError from error
                    raise
                if chunk is None:
                    return
                yield chunk


def _reaches_back(frames: list[bytes], asked: int, position: Position) -> bool:
    """Return whether the tail began before the time that was asked for, so that the engine left entries out."""
    return len(frames) < asked and (not position.names_line or position.at_ns in map(time_of, frames))


def _request(position: Position, tail: int | None = None) -> LogRead:
    read = LogRead(tail=tail)
    if not position.names_line:
        read.since.FromNanoseconds(position.since_ns)
    elif position.newest_ns <= time.time_ns():  # else the clock was set back, and new lines may have any time
        read.since.FromNanoseconds(position.since_ns - _DISORDER_NS)
    return read

"""Reads one task's part of the log of a container that has served several."""

from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from copy import deepcopy

from swarm_api.containers_pb2 import LogRead

from swarm_worker.core.runs import Period
from swarm_worker.engine.frames import split_frames

_FRAMES_AT_ONCE = 256


async def frames_within(
    period: Period, read: LogRead, read_log: Callable[[LogRead], AsyncGenerator[bytes, None]]
) -> AsyncGenerator[bytes, None]:
    """Yield the frames that `read` would select if the log had only this period. `read_log` asks the engine."""
    narrowed = deepcopy(read)
    if period.since_ns > read.since.ToNanoseconds():
        narrowed.since.FromNanoseconds(period.since_ns)
    if period.until_ns:
        narrowed.follow = False
        narrowed.ClearField("tail")  # the engine would count the lines of later tasks
        if not read.HasField("until") or period.until_ns <= read.until.ToNanoseconds():
            narrowed.until.FromNanoseconds(period.until_ns - 1)
    chunks = read_log(narrowed)
    async with aclosing(chunks):
        async for chunk in _last(chunks, read.tail) if period.until_ns and read.HasField("tail") else chunks:
            yield chunk


async def _last(chunks: AsyncGenerator[bytes, None], entries: int) -> AsyncGenerator[bytes, None]:
    last: deque[bytes] = deque(maxlen=entries)
    rest = b""
    async for chunk in chunks:
        frames, rest = split_frames(rest + chunk)
        last.extend(frames)
    frames = list(last)
    for start in range(0, len(frames), _FRAMES_AT_ONCE):
        yield b"".join(frames[start : start + _FRAMES_AT_ONCE])

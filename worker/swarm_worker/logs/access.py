"""The access log of this node: takes the proxy's lines in batches, and gives them to the disk and to followers.

No line is looked at here, and nothing waits for the disk. Lines that it does not take stay in memory, the latest ones.
"""

import asyncio
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import structlog

from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.kept_logs import Bounds
from swarm_worker.core.proxy.access_log import RING_BYTES, mark_of, time_of
from swarm_worker.logs.access_files import AccessFiles, Place
from swarm_worker.logs.blocks import LEVEL, block_of
from swarm_worker.logs.keeper import bounds_in

_WRITE_INTERVAL_S = 2.0
_FLOOD_BYTES = 1024 * 1024  # in one interval. They are not compressed, which would take the proxy's processor time
_UNKEPT_BYTES = _FLOOD_BYTES // 2
_FILE_NS = 3600 * 10**9
_MAX_MARKS = 64

log = structlog.get_logger(__name__)


class Backlog:
    """Batches of whole lines that wait. The oldest go when there are too many."""

    def __init__(self) -> None:
        self.batches: deque[bytes] = deque()
        self.size_bytes = 0
        self.has_skipped = False

    def add(self, lines: bytes) -> None:
        """Add a batch."""
        self.batches.append(lines)
        self.size_bytes += len(lines)
        self.trim(2 * RING_BYTES)

    def trim(self, max_bytes: int) -> None:
        """Drop the oldest batches beyond this size."""
        while self.size_bytes > max_bytes:
            self.size_bytes -= len(self.batches.popleft())
            self.has_skipped = True

    def take(self) -> list[bytes]:
        """Take all batches out."""
        batches, self.batches, self.size_bytes, self.has_skipped = list(self.batches), deque(), 0, False
        return batches


class AccessLog:
    """Belongs to the loop that calls `run`."""

    def __init__(self, files: AccessFiles, assignments: AssignmentSet) -> None:
        self.files = files
        self.marks = files.marks()  # of the last line that was taken, by the id of HAProxy's process
        self.followers: set[Backlog] = set()
        self._assignments = assignments
        self._first_number = self._number = max((file.number for file in files.all()), default=0) + 1
        self._end = Place(self._number, 0)  # of what is written
        self._file_ends_ns = self._file_bytes = 0  # when the next file begins
        self._writing: list[bytes] = []
        self._waiting = Backlog()
        self._has_lines, self._is_flooded = asyncio.Event(), asyncio.Event()
        self._thread = ThreadPoolExecutor(1, "access-log")
        self._is_closed = self._has_failed = False

    def add(self, pid: str, lines: bytes) -> None:
        """Take whole lines of one of HAProxy's processes."""
        self.marks.pop(pid, None)
        self.marks[pid] = mark_of(lines)
        if len(self.marks) > _MAX_MARKS:
            del self.marks[next(iter(self.marks))]
        for backlog in (self._waiting, *self.followers):
            backlog.add(lines)
        self._has_lines.set()
        if self._waiting.size_bytes >= _FLOOD_BYTES:
            self._is_flooded.set()

    def snapshot(self) -> tuple[Place, bytes]:
        """Return where the written lines end, and those that follow."""
        return self._end, b"".join([*self._writing, *self._waiting.batches])

    def close(self) -> None:
        """Write no further line."""
        self._is_closed = True

    async def run(self) -> None:
        """Write until cancelled, and then the rest."""
        writing: asyncio.Task[None] | None = None
        try:
            while True:
                await self._has_lines.wait()
                with suppress(TimeoutError):
                    async with asyncio.timeout(_WRITE_INTERVAL_S):
                        await self._is_flooded.wait()
                writing = asyncio.create_task(self._write())
                await asyncio.shield(writing)
        except asyncio.CancelledError:
            if writing:
                await writing
            await self._write()
            raise

    async def _write(self) -> None:
        self._has_lines.clear()
        self._is_flooded.clear()
        bounds = bounds_in(self._assignments)
        if self._is_closed or bounds.is_off or not self._waiting.batches:
            self._waiting.trim(_UNKEPT_BYTES)
            return
        self._writing = self._waiting.take()
        run_in = asyncio.get_running_loop().run_in_executor
        try:
            self._end = await run_in(self._thread, self._append, self._writing, dict(self.marks), bounds)
            self._has_failed = False
        except OSError as error:
            if not self._has_failed:
                log.warning("the access log is not kept", error=str(error))
            self._has_failed, self._file_ends_ns = True, 0
            for lines in [*self._writing, *self._waiting.take()]:
                self._waiting.add(lines)
            self._waiting.trim(_UNKEPT_BYTES)
        finally:
            self._writing = []

    def _append(self, batches: list[bytes], marks: dict[str, bytes], bounds: Bounds) -> Place:
        if time.monotonic_ns() >= self._file_ends_ns or self._end.offset >= self._file_bytes:
            # Until a leader has confirmed the bounds, they may be narrower than the cluster's.
            on_disk = self.files.prune(bounds, 0 if self._assignments.confirmed else self._first_number)
            self._number += 1
            self._file_bytes = on_disk.service_bytes // 32
            self._file_ends_ns = time.monotonic_ns() + min(_FILE_NS, bounds.age_ns)
        times = [b"%030d" % time_of(edge) for lines in batches for edge in (lines, mark_of(lines))]
        text = b"".join(batches)
        end = self.files.append(self._number, block_of(text, 0, times, LEVEL if len(text) < _FLOOD_BYTES else 0))
        with suppress(OSError):  # at worst, the next daemon repeats some lines
            self.files.note_marks(marks)
        return end

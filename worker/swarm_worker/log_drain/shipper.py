"""Sends the log of one container, in turns with the others."""

import asyncio
import time
from collections import deque
from contextlib import aclosing
from dataclasses import dataclass

from swarm_api.runtime._restarts import note_failure

from swarm_worker.log_drain.cursor import GapError, Line, Position, time_of
from swarm_worker.log_drain.ledger import Bookmark, Ledger
from swarm_worker.log_drain.order import StreamOrder, stream_of
from swarm_worker.log_drain.reading import LogReader, TailHangsError
from swarm_worker.log_drain.receiver import LinesRefusedError, PushError, Receiver
from swarm_worker.log_drain.sources import Source
from swarm_worker.logs.blocks import DamagedLogError
from swarm_worker.tasks.runtime import EngineError, NotFoundError

_MAX_SPLITS = 200  # of a batch, in search of the lines that the receiver refuses
# Tails are not asked for so long after one hung: the engine spins meanwhile. The pause doubles each time.
_FIRST_TAIL_PAUSE_S, _MAX_TAIL_PAUSE_S = 30.0, 3600.0
_MAX_BACKOFF = 5  # polls
_TRIES_WHILE_READING = 3
_TRIES_AFTER_READING = 12
_MAX_FAILED_READS = 10  # in a row; then the later logs of the stream wait no longer for this one


@dataclass(frozen=True, slots=True)
class Pace:
    """The drain's times."""

    poll_s: float = 1.0
    turn_s: float = 5.0  # for which one log is sent while others wait
    stall_s: float = 120.0  # without a byte of a log; the engine may search long for a time


@dataclass(frozen=True, slots=True)
class Shared:
    """What the shippers of a node have in common."""

    receiver: Receiver
    ledger: Ledger
    turns: asyncio.Semaphore  # only a shipper that has its turn holds lines in memory
    checks: asyncio.Semaphore  # for looking at the end of a log
    order: StreamOrder
    pace: Pace


@dataclass(slots=True)
class _Batch:
    parts: deque[list[Line]]  # that are neither taken nor refused yet
    position: Position
    splits: int = 0


class Shipper:
    """The sender of one log. `source` is replaced when its container stops or is removed."""

    def __init__(self, container_id: str, source: Source, shared: Shared) -> None:
        self.source = source
        self.is_failing = False
        self.waiting_since_ns = 0  # the time of the oldest line known to be unsent; 0: there is none
        self.failed_reads = 0  # in a row
        self._id = container_id
        self._stream = stream_of(source.labels)
        self._shared = shared
        self._ledger = shared.ledger
        self._bookmark = self._ledger.bookmarks.get(container_id) or Bookmark(Position(self._ledger.since_ns))
        self._sent_end = (b"", False)  # the last entry and whether the container ran, when all was last sent
        self._tail_pause_s = _FIRST_TAIL_PAUSE_S
        self._tails_resume_at = 0.0
        self._stopped_at_ns = 0  # the time of the next line, if that had to wait for older ones of other logs
        self._hold_place()  # before any shipper runs

    async def run(self) -> None:
        """Work until the log has ended and is sent. One that is quiet, or read whole, is asked less often."""
        polls = 0
        try:
            while self._id not in self._ledger.finished:
                await asyncio.sleep(polls * self._shared.pace.poll_s)
                if self._stopped_at_ns > self._shared.order.limit_ns(self._stream, self._id):
                    polls = 1
                    continue
                before = self._bookmark.position
                await self._attempt(self.source)
                is_in_hurry = self._bookmark.position != before and self._uses_tails()
                polls = 1 if is_in_hurry else min(polls + 1, _MAX_BACKOFF)
        finally:
            self._shared.order.release(self._stream, self._id)

    def _hold_place(self) -> None:
        """Have the later lines of other logs in the stream wait for this one, unless it cannot be read."""
        if self.failed_reads < _MAX_FAILED_READS:
            self._shared.order.hold(self._stream, self._id, self._stopped_at_ns or self._bookmark.position.since_ns)
        else:
            self._shared.order.release(self._stream, self._id)

    def _uses_tails(self) -> bool:
        return time.monotonic() >= self._tails_resume_at

    async def _attempt(self, source: Source) -> None:
        try:
            has_caught_up = await self._catch_up(source)
            self.is_failing = False
            self.failed_reads = 0
            if has_caught_up:
                self._shared.order.release(self._stream, self._id)
                return
        except GapError:
            self._ledger.note_gap(self._bookmark)
            self._bookmark.position = Position(self._bookmark.position.at_ns)
        except (NotFoundError, FileNotFoundError):
            self.failed_reads += 1  # the next listing shows what became of it
        except PushError as error:
            self.failed_reads = 0
            self._fail(str(error))
        except TailHangsError:
            self._tails_resume_at = time.monotonic() + self._tail_pause_s
            self._tail_pause_s = min(2 * self._tail_pause_s, _MAX_TAIL_PAUSE_S)
        except TimeoutError:
            self._fail_to_read("Reading a log has stalled, and begins again.")
        except (ValueError, DamagedLogError):
            self._on_damage(source)
        except (EngineError, OSError):
            self._fail_to_read("A log cannot be read; check Docker and the node's disk.")
        except Exception as error:  # noqa: BLE001 - one log must not stop the others
            note_failure("log drain", error, f"container {self._id}")
            self._fail_to_read(
                f"Sending a log failed unexpectedly ({type(error).__name__}); see 'swarm-cli node logs'."
            )
        self._hold_place()

    async def _catch_up(self, source: Source) -> bool:
        """Send the new lines, or some of them. Return whether none is left."""
        reader = LogReader(source, self._shared.pace.stall_s, uses_tails=self._uses_tails())
        async with self._shared.checks:
            last_entry = await reader.last_entry(self._bookmark.position) if reader.uses_tails else b""
        end = (last_entry, source.is_running)
        if not last_entry and (self._bookmark.position.names_line or self._bookmark.is_in_gap):
            reader.uses_tails = False  # the log had lines, so its file may have been truncated
        if not reader.uses_tails or (last_entry and end != self._sent_end):
            self._ledger.bookmarks[self._id] = self._bookmark
            self.waiting_since_ns = self.waiting_since_ns or time.time_ns()
            self._hold_place()
            async with self._shared.turns:
                await self._check_beginning(source)
                if not await self._take_turn(reader):
                    return False
            self._check_end(last_entry)
        self._sent_end = end
        self.waiting_since_ns = self._stopped_at_ns = 0
        if source.lost_end_ns > self._bookmark.position.since_ns:
            self._ledger.note_gap(self._bookmark)
        if source.is_final:
            self._ledger.finish(self._id)
        return True

    async def _check_beginning(self, source: Source) -> None:
        """Count what a log lost before its first line was sent."""
        position = self._bookmark.position
        async with asyncio.timeout(self._shared.pace.stall_s):
            if not position.names_line and await source.is_cut_after(position.since_ns):
                self._ledger.note_gap(self._bookmark)

    def _check_end(self, last_entry: bytes) -> None:
        """Go on at the last line if the read did not get there: at a damaged entry, Docker may stop without a word."""
        if last_entry.endswith(b"\n") and time_of(last_entry) > self._bookmark.position.newest_ns:
            self._ledger.note_gap(self._bookmark)
            self._bookmark.position = Position(time_of(last_entry))

    async def _take_turn(self, reader: LogReader) -> bool:
        """Send for a while. Return whether the log's end was reached."""
        ends_at = 0.0
        limit_ns = self._shared.order.limit_ns(self._stream, self._id)
        try:
            async with aclosing(reader.batches(self._bookmark.position, limit_ns)) as batches:
                async for lines, position in batches:
                    ends_at = ends_at or time.monotonic() + self._shared.pace.turn_s
                    self.waiting_since_ns = lines[0].at_ns
                    batch = _Batch(deque([lines]), position)
                    await self._deliver(batch, _TRIES_WHILE_READING)
                    if time.monotonic() > ends_at and self._shared.turns.locked():
                        return False
        except PushError:  # wait with the log closed: an open one keeps the engine's rotated files on the disk
            await self._deliver(batch, _TRIES_AFTER_READING)
            return False
        if reader.stopped_at_ns:
            self.waiting_since_ns = self._stopped_at_ns = reader.stopped_at_ns
        return not reader.stopped_at_ns

    async def _deliver(self, batch: _Batch, tries: int) -> None:
        failures = 0
        while batch.parts:
            try:
                await self._push_part(batch)
                self.is_failing = False
                failures = 0
            except PushError as error:
                self._fail(str(error))
                failures += 1
                if failures == tries:
                    raise
                await asyncio.sleep(min(failures, _MAX_BACKOFF) * self._shared.pace.poll_s)
        self._bookmark.position = batch.position
        self._bookmark.is_in_gap = False
        self._stopped_at_ns = 0
        self._hold_place()

    async def _push_part(self, batch: _Batch) -> None:
        """Push the first part. One that is refused is halved, so that a bad line does not cost its neighbours."""
        lines = batch.parts[0]
        try:
            await self._shared.receiver.push(self.source.labels, lines)
            self._ledger.progress.sent_lines += len(lines)
        except LinesRefusedError as refusal:
            if len(lines) > 1 and (refusal.is_too_large or batch.splits < _MAX_SPLITS):
                middle = len(lines) // 2
                batch.parts[0] = lines[middle:]
                batch.parts.appendleft(lines[:middle])
                batch.splits += 1
                return
            self._ledger.note_refused(len(lines), str(refusal))
        batch.parts.popleft()

    def _on_damage(self, source: Source) -> None:
        if source.is_final:
            self._ledger.note_gap(self._bookmark)
            self._ledger.finish(self._id)
        else:
            self._fail_to_read("Docker reports an error in the log of a container.")

    def _fail_to_read(self, text: str) -> None:
        self.failed_reads += 1
        self._fail(text)

    def _fail(self, text: str) -> None:
        self.is_failing = True
        self._ledger.note_error(text)

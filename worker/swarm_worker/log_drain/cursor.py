"""Turns Docker's frames into whole lines, and finds those after the last one that was sent.

Times in a log do not always rise: its two streams are stamped apart, and clocks are set back. So a position names a
line, and all that follows this line in the log is new.
"""

from dataclasses import dataclass
from datetime import datetime
from functools import lru_cache
from typing import NamedTuple

from swarm_api.defaults import MAX_LOG_LINE_BYTES

from swarm_worker.engine.frames import STDERR, STDOUT, split_frames
from swarm_worker.engine.log_frames import PART_BYTES, TIME

SECOND_NS = 10**9
NO_LIMIT_NS = 2**63  # later than any line


class GapError(Exception):
    """The log no longer has the last line that was sent."""


class Line(NamedTuple):
    """A line, without its line break."""

    stream: int
    at_ns: int
    ordinal: int  # among the lines of its stream that have the same time
    text: bytes


@dataclass(frozen=True, slots=True)
class Position:
    """How far a log was sent."""

    since_ns: int  # of the last line, or of an earlier one that had not ended by then
    stream: int = 0  # this and the next two name the last line; 0: there is none, and all from `since_ns` on is new
    at_ns: int = 0
    ordinal: int = 0
    newest_ns: int = 0  # the latest time of all lines so far

    @property
    def names_line(self) -> bool:
        """Whether there is a line to go on after."""
        return bool(self.stream)


class Cursor:
    """One pass through a log, which must begin at or before the position. It stops at a new entry after the limit."""

    def __init__(self, start: Position, limit_ns: int = NO_LIMIT_NS) -> None:
        self._start = start
        self._limit_ns = limit_ns
        self._is_seeking = start.names_line
        self._is_first = True
        self._rest = b""
        self._unfinished: dict[int, tuple[int, bytes]] = {}  # by stream: the time and the text so far
        self._latest: dict[int, Line] = {}  # by stream
        self._new: list[Line] = []
        self._newest_ns = start.newest_ns
        self.new_bytes = 0
        self.stopped_at_ns = 0  # the time of the entry at which it stopped

    def feed(self, chunk: bytes) -> None:
        """Read the next part of the log. Raises GapError, and ValueError for what is no log."""
        frames, self._rest = split_frames(self._rest + chunk)
        for frame in frames:
            at_ns = time_of(frame)
            if self._is_first and self._is_seeking and at_ns > self._start.newest_ns:
                raise GapError
            if at_ns > self._limit_ns and not self._is_seeking:
                self.stopped_at_ns = at_ns
                return
            self._is_first = False
            self._newest_ns = max(self._newest_ns, at_ns)
            self._add_part(frame[0], at_ns, frame[TIME.stop + 1 :])

    def end(self, *, is_running: bool) -> None:
        """Note the end of the log. A container that runs may still finish its last line. Raises GapError."""
        if not is_running:
            for stream in sorted(self._unfinished):
                self._add_line(stream, *self._unfinished.pop(stream))
        if self._is_seeking:
            raise GapError

    def take(self) -> tuple[list[Line], Position]:
        """Return the new lines, of which there must be one, and the position after them."""
        lines, self._new, self.new_bytes = self._new, [], 0
        last = lines[-1]
        since_ns = min([last.at_ns, *(at_ns for at_ns, _ in self._unfinished.values())])
        return lines, Position(since_ns, last.stream, last.at_ns, last.ordinal, self._newest_ns)

    def _add_part(self, stream: int, at_ns: int, part: bytes) -> None:
        at_ns, begun = self._unfinished.pop(stream, (at_ns, b""))
        text = begun + part
        if text.endswith(b"\n") or len(part) < PART_BYTES or len(text) >= MAX_LOG_LINE_BYTES:
            self._add_line(stream, at_ns, text.removesuffix(b"\n").removesuffix(b"\r"))
        else:
            self._unfinished[stream] = (at_ns, text)

    def _add_line(self, stream: int, at_ns: int, text: bytes) -> None:
        before = self._latest.get(stream)
        ordinal = before.ordinal + 1 if before and before.at_ns == at_ns else 0
        line = self._latest[stream] = Line(stream, at_ns, ordinal, text)
        if self._is_seeking:
            self._is_seeking = (stream, at_ns, ordinal) != (self._start.stream, self._start.at_ns, self._start.ordinal)
        else:
            self._new.append(line)
            self.new_bytes += TIME.stop + len(text)


def time_of(frame: bytes) -> int:
    """Return the time of a frame in nanoseconds. Raises ValueError if the engine reports an error in its place."""
    if frame[0] not in (STDOUT, STDERR):
        raise ValueError("the frame is not of a log")
    second, _, fraction = frame[TIME].partition(b".")
    return _second_ns(second) + int(fraction.removesuffix(b"Z"))


@lru_cache(16)
def _second_ns(second: bytes) -> int:
    return int(datetime.fromisoformat(f"{second.decode()}Z").timestamp()) * SECOND_NS

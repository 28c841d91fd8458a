"""How far a reader has got in each log, so that any manager can continue there.

Theory of operation
    One time would not do: followed lines come as they arrive, and each node has its own clock.  So each log has a
    position, which the reader keeps.  It says from when on the log is read again and, for stdout and for stderr, the
    time of the last line that was sent and how many had that time.  Lines up to there are dropped.

    `tail` applies to the logs that there were at the first call.  These are marked until their tails are known, and
    the entry `start` has the time of that call.  A log without a position is then either of a later task, and is read
    whole, or a kept log from before, which the tail had left out.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.client.log_merge import LogLine, LogOptions, LogStart
from swarm_api.containers_pb2 import LogSource

from swarm_manager.errors import BadRequestError

_START, _AWAITS_TAIL = "start", "tail"
_ALL_LINES = 10**9
_TIME = r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{9}Z"
_POSITION = re.compile(rf"({_TIME}|),({_TIME}|),([0-9]{{1,12}}),({_TIME}|),([0-9]{{1,12}})")


class _Mark(NamedTuple):
    """The last line of a stream: its time, and how many lines had that time."""

    at: bytes = b""
    lines: int = 0


@dataclass(slots=True)
class _Position:
    since: bytes  # empty: where the request begins
    marks: list[_Mark]  # of stdout and stderr

    def __str__(self) -> str:
        return ",".join([self.since.decode(), *(f"{mark.at.decode()},{mark.lines}" for mark in self.marks)])


class LogPositions:
    """The positions of one call. Raises BadRequestError for one that no manager has written."""

    def __init__(self, options: LogOptions, given: Mapping[str, str], now_ns: int) -> None:
        self._options = options
        self._is_first_naming = _START not in given
        self._start = given.get(_START) or _docker_time(now_ns)
        if not re.fullmatch(_TIME, self._start):
            raise _unreadable(_START)
        self._awaiting_tail = {log for log, text in given.items() if text == _AWAITS_TAIL}
        known = given.keys() - self._awaiting_tail - {_START}
        self._positions = {log: _parsed(log, given[log]) for log in known}
        self._repeated = {  # by log and stream, up to where lines come again
            (log, stream): mark
            for log, position in self._positions.items()
            for stream, mark in enumerate(position.marks)
        }
        self._changes: dict[str, str] = {}

    @property
    def wanted_history(self) -> LogOptions:
        """The options that select kept logs. Those of tasks that ended since the first call count for no tail."""
        return self._options if self._is_first_naming else replace(self._options, tail=None)

    def was_meant(self, log: str, last_ns: int) -> bool:
        """Say whether a kept log was of the reader's selection before, although its service may be gone now."""
        if self._is_first_naming:
            return False
        return log in self._positions or log in self._awaiting_tail or _docker_time(last_ns) >= self._start

    def start_of(self, source: LogSource) -> LogStart | None:
        """Return where to begin a log that was just named, or None if the reader wants nothing of it."""
        since, tail = self._options.since, self._options.tail
        if (position := self._positions.get(source.id)) is not None:
            return LogStart(_timestamp(position.since) if position.since else since, None)
        if tail is None:
            return LogStart(since, None)
        if self._is_first_naming or source.id in self._awaiting_tail:
            self._awaiting_tail.add(source.id)
            self._changes[source.id] = _AWAITS_TAIL
            return LogStart(since, tail)
        is_from_before = bool(source.begins) and source.begins < self._start
        return None if is_from_before else LogStart(since, None)

    def note_named(self) -> None:
        """Note that all present logs were named, so any other is of a later task."""
        if self._is_first_naming:
            self._changes[_START] = self._start
        self._is_first_naming = False

    def note_end(self, log: str, read_since: bytes) -> None:
        """Note that a log was read to its end. If its tail has no line, the reader wants all that follow."""
        is_tail_empty = self._options.tail == 0 or not read_since
        if log in self._awaiting_tail and is_tail_empty:
            self._awaiting_tail.remove(log)
            self._positions[log] = _Position(read_since, [_Mark(read_since, _ALL_LINES)] * 2)
            self._changes[log] = str(self._positions[log])

    def is_repeated(self, line: LogLine) -> bool:
        """Return whether the reader got this line in an earlier call, and count it."""
        key = line.source.id, int(line.is_stderr)
        mark = self._repeated.pop(key, None)
        if mark is None or line.at > mark.at:
            return False
        if left := mark.lines - (line.at == mark.at):
            self._repeated[key] = _Mark(mark.at, left)
        return True

    def advance(self, lines: Iterable[LogLine], unsent_since: Mapping[str, bytes]) -> None:
        """Note that lines are sent. `unsent_since` has, for their logs, a time that no unsent line precedes."""
        moved = set()
        for line in lines:
            log = line.source.id
            if log not in self._positions:
                self._positions[log] = _Position(b"", [_Mark(), _Mark()])
            marks = self._positions[log].marks
            last = marks[line.is_stderr]
            marks[line.is_stderr] = _Mark(line.at, last.lines + 1 if line.at == last.at else 1)
            moved.add(log)
        for log in moved:
            self._awaiting_tail.discard(log)
            self._positions[log].since = unsent_since[log]
            self._changes[log] = str(self._positions[log])

    def take_changes(self) -> dict[str, str]:
        """Return the positions that the reader does not have yet."""
        changes, self._changes = self._changes, {}
        return changes


def _parsed(log: str, text: str) -> _Position:
    found = _POSITION.fullmatch(text)
    if found is None:
        raise _unreadable(log)
    since, stdout_at, stdout_lines, stderr_at, stderr_lines = map(str.encode, found.groups())
    try:
        if since:
            _timestamp(since)
    except ValueError:
        raise _unreadable(log) from None
    return _Position(since, [_Mark(stdout_at, int(stdout_lines)), _Mark(stderr_at, int(stderr_lines))])


def _unreadable(log: str) -> BadRequestError:
    return BadRequestError(f"The position {log[:64]!r} is not from an answer; send positions back unchanged.")


def _timestamp(at: bytes) -> Timestamp:
    moment = Timestamp()
    moment.FromJsonString(at.decode())
    return moment


def _docker_time(unix_ns: int) -> str:
    seconds, nanos = divmod(unix_ns, 10**9)
    return f"{Timestamp(seconds=seconds).ToJsonString()[:-1]}.{nanos:09d}Z"

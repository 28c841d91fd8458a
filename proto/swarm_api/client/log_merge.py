"""Lines of many logs in the order of their times, and how far each log was read.

Theory of operation
    Messages of ReadLogs go in, lines and further requests come out; there is no I/O and no clock here.

    First each log is read to its end.  Its lines wait here until every other log that is still being read has come as
    far, so they come out in order, however many there are: a log that is ahead gets no more chunks.  With `follow`, a
    log is then read on from its last line.  Lines come out as they arrive from then on, because the next one of
    another task may take hours.  Docker may end that before the last lines of a container, so these are read again.

    Docker's times have nanoseconds, and so a position is the time of the last line, with the number of frames of that
    very time.  Where a stream breaks, the log is read again from there, on this manager or another one, and what is
    repeated is dropped.

    There may be thousands of kept logs, of tasks that are gone.  Each says when it begins, so they are opened a few at
    a time, when the lines of the others have come that far.
"""

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass, field
from operator import attrgetter, itemgetter
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from swarm_api.containers_pb2 import (
    LogEnd,
    LogHistory,
    LogRead,
    LogSource,
    LogSources,
    ReadLogsRequest,
    ReadLogsResponse,
)
from swarm_api.defaults import MAX_LOG_LINE_BYTES

MAX_LINE_BYTES = MAX_LOG_LINE_BYTES
REORDER_WINDOW_S = 2.0  # how long a follower's lines wait for an earlier one of a log that does not answer
RETRY_S = 1.0
GIVE_UP_S = 30.0  # when only logs that cannot be read are left
_AHEAD_BYTES = 64 * 1024  # a log with so many bytes of lines that wait gets no more chunks
_LINE_BYTES = 64  # what a line counts in addition to its text, so that empty ones cannot pile up
_KEPT_AT_ONCE = 16
_NO_MATCH = ("", "")  # the key of this problem, which no service has
_NAMES_SHOWN = 5
_MAX_SLOT = 2**64 - 1

_HEADER, _TIME = 8, 30  # lengths; a space follows the time
_STDERR, _ENGINE = 2, 3


class LogLine(NamedTuple):
    """A line that a container printed."""

    order: bytes  #: its place among all lines: `at`, but never before an earlier line of the same task
    at: bytes  #: such as b"2026-12-22T18:00:00.123456789Z", by the node's clock
    source: LogSource  #: the task
    is_stderr: bool
    text: bytes  #: without the line's end


@dataclass(frozen=True, slots=True)
class LogOptions:
    """What of each log is wanted."""

    follow: bool = False
    tail: int | None = None  #: at most so many of the last lines of each task; None: all
    since: Timestamp | None = None
    until: Timestamp | None = None
    stdout: bool = True
    stderr: bool = True
    details: bool = False  #: texts begin with the attributes that the log driver adds, and a space
    nodes: frozenset[str] = frozenset()  #: names or ids; empty: all
    slots: frozenset[int] = frozenset()  #: empty: all
    verbatim: bool = False  #: texts keep their line's end, and the parts of a long line are not joined
    grep: str = ""  #: only lines that match this expression in RE2's syntax, which `tail` then counts; only of tasks

    def include(self, source: LogSource) -> bool:
        """Whether the task's log is wanted."""
        is_there = not self.nodes or source.node in self.nodes or source.node_id in self.nodes
        return is_there and (not self.slots or source.slot in self.slots)

    def history(self) -> LogHistory:
        """Return what `LogSelection.history` needs to add the kept logs that may have wanted lines."""
        every_line_counts = self.stdout and self.stderr and not self.grep
        tail = self.tail if every_line_counts or self.tail == 0 else None
        # What a message cannot hold matches no task anyway.
        nodes = [node.encode(errors="replace").decode() for node in self.nodes]
        slots = [min(slot, _MAX_SLOT) for slot in self.slots]
        return LogHistory(since=self.since, until=self.until, tail=tail, nodes=nodes, slots=slots)


class LogStart(NamedTuple):
    """Where one log begins, in place of the options of the same names."""

    since: Timestamp | None
    tail: int | None


@dataclass(eq=False, slots=True)
class _Log:
    """One task's log."""

    source: LogSource
    start: LogStart
    lines: list[LogLine] = field(default_factory=list)  # that wait for those of other logs
    size_bytes: int = 0  # of these
    owed: int = 0  # chunks that were taken, which the manager does not know yet
    is_followed: bool = False  # it was read to its end
    has_ended: bool = False  # its container has: only what Docker's follower missed is left
    is_over: bool = False
    problem: str = ""  # why it cannot be read at the moment, or to its end
    noted: tuple[str, str] | None = None  # its last problem that was reported
    failed_at: float | None = None  # since when it could not be read
    retry_at: float | None = None
    waited_for_since: float = 0.0
    last_order: bytes = b""
    at: bytes = b""  # the time of the last frame
    # By stream, the last time and the number of its frames. Times rise only within a stream: all parts of a long line
    # have that of the first, whatever the other stream printed between them.
    latest: dict[int, tuple[bytes, int]] = field(default_factory=dict)
    has_all: bool = True  # frames of the time `at`; not when it is where `tail` began
    repeated: dict[int, tuple[bytes, int]] = field(default_factory=dict)  # the same, up to which frames come again
    drops: bool = False  # only the position is wanted
    has_details: bool = False  # each frame has the log driver's attributes, also within a line
    is_verbatim: bool = False
    rest: bytes = b""  # an incomplete frame
    parts: dict[int, bytearray] = field(default_factory=dict)  # incomplete lines, by stream

    @property
    def holds_back_others(self) -> bool:
        """Whether earlier lines than those of other logs may come."""
        return not (self.is_over or self.is_followed or self.retry_at is not None)

    def position(self) -> Timestamp:
        """From when on to read again."""
        found = Timestamp()
        found.FromJsonString(self.at.decode())
        if not self.has_all:
            found.FromNanoseconds(found.ToNanoseconds() + 1)
        self.repeated = {stream: last for stream, last in self.latest.items() if self.has_all and last[0] >= self.at}
        return found

    def take(self, frames: bytes) -> None:
        """Take a part of the log."""
        data = self.rest + frames
        start, end = 0, len(data)
        while start + _HEADER <= end:
            stop = start + _HEADER + int.from_bytes(data[start + 4 : start + _HEADER], "big")
            if stop > end:
                break
            self._take_frame(data[start], data[start + _HEADER : stop])
            start = stop
        self.rest = data[start:]

    def _take_frame(self, stream: int, content: bytes) -> None:
        if stream == _ENGINE:
            self.problem = " ".join(content.decode(errors="replace").split())
            return
        at = content[:_TIME]
        if stream in self.repeated and self._is_repeated(stream, at):
            return
        if at != self.at:
            self.has_all = self.has_all or bool(self.at)
            self.at = at
        last_at, count = self.latest.get(stream, (b"", 0))
        self.latest[stream] = at, count + 1 if at == last_at else 1
        text = content[_TIME + 1 :]
        if self.has_details and stream in self.parts:
            text = text.partition(b" ")[2]
        if not self.drops:
            self._take_text(stream, at, text)

    def _is_repeated(self, stream: int, at: bytes) -> bool:
        """Say whether a frame was taken before the log was read again, and count it."""
        last_at, count = self.repeated.pop(stream)
        if at > last_at:
            return False
        if left := count - (at == last_at):
            self.repeated[stream] = last_at, left
        return True

    def _take_text(self, stream: int, at: bytes, text: bytes) -> None:
        if self.is_verbatim:
            self._add_line(stream, at, text)
            return
        if stream in self.parts or text[-1:] != b"\n":
            part = self.parts.setdefault(stream, bytearray())
            part += text
            if text[-1:] != b"\n" and len(part) < MAX_LINE_BYTES:
                return
            text = bytes(self.parts.pop(stream))
        text = text[: -2 if text[-2:] == b"\r\n" else -1] if text[-1:] == b"\n" else text
        self._add_line(stream, at, text)

    def _add_line(self, stream: int, at: bytes, text: bytes) -> None:
        self.last_order = max(at, self.last_order)
        self.lines.append(LogLine(self.last_order, at, self.source, stream == _STDERR, text))
        self.size_bytes += len(text) + _LINE_BYTES

    def finish(self) -> None:
        """No more comes: a last line may have no end."""
        self.is_over = True
        for stream in list(self.parts):
            self._take_text(stream, self.at, b"\n")

    def pop(self, bound: bytes | None) -> list[LogLine]:
        """Take out the lines up to this place; None: all."""
        count = len(self.lines) if bound is None else bisect_right(self.lines, bound, key=itemgetter(0))
        found = self.lines[:count]
        del self.lines[:count]
        self.size_bytes -= sum(len(line.text) + _LINE_BYTES for line in found)
        return found


class LogMerge:
    """The logs of one reader. Times are seconds of any clock that does not go back."""

    def __init__(self, options: LogOptions, start_of: Callable[[LogSource], LogStart | None] | None = None) -> None:
        """`start_of` is asked for each log when it is named; None leaves the log out."""
        self._options = options
        self._start_of = start_of or (lambda _: LogStart(options.since, options.tail))
        self._starts: dict[str, LogStart] = {}  # of the logs that are not opened yet
        self._logs: dict[str, _Log] = {}
        self._unopened: list[LogSource] = []  # kept logs; the last begins first
        self._opened: set[str] = set()  # also kept logs that were read, and have left `_logs`
        self._requests: list[ReadLogsRequest] = []
        self._problems: dict[tuple[str, str], str] = {}  # new ones, by service or node, and text
        self._known_problems: set[tuple[str, str]] = set()
        self._is_complete = False  # no other logs will be named
        self._resumes = False  # the next message says which logs are left

    @property
    def is_over(self) -> bool:
        """Whether there can be no more lines."""
        if self._unopened:
            return False
        return self._is_complete and all(log.is_over and not log.lines for log in self._logs.values())

    @property
    def is_live(self) -> bool:
        """Whether all logs have been read to their ends, and are followed."""
        if self._unopened:
            return False
        return self._options.follow and not any(log.holds_back_others for log in self._logs.values())

    @property
    def missing(self) -> list[LogSource]:
        """The tasks whose logs could not be read, or not to the end."""
        return [log.source for log in self._logs.values() if log.problem]

    def unreleased_since(self, log_id: str) -> bytes | None:
        """Return the time from which a log has all lines that were not released.

        It is empty if nothing was read, and None for a kept log that is finished and forgotten.
        """
        log = self._logs.get(log_id)
        if log is None:
            return None
        unfinished = (log.latest[stream][0] for stream in log.parts)
        return min([log.at, *unfinished, *(line.at for line in log.lines)])

    def requests(self) -> list[ReadLogsRequest]:
        """What to send to the manager now."""
        requests, self._requests = self._requests, []
        return requests

    def problems(self) -> list[str]:
        """New problems, a sentence each."""
        problems, self._problems = self._problems, {}
        self._known_problems.update(problems)
        return list(problems.values())

    def resume(self) -> None:
        """The stream broke, and another one begins: no line is lost or repeated."""
        self._requests, self._resumes = [], True
        for log in self._logs.values():
            log.rest, log.owed = b"", 0

    def take(self, message: ReadLogsResponse, now: float) -> None:
        """Take a message of the manager."""
        if message.HasField("sources"):
            self._take_sources(message.sources, now)
        elif message.HasField("chunk"):
            self._take_chunk(self._logs[message.chunk.log], message.chunk.frames, now)
        elif message.HasField("end"):
            self._take_end(self._logs[message.end.log], message.end, now)

    def release(self, now: float) -> list[LogLine]:
        """The lines whose turn it is."""
        bound = next_begins = self._unopened[-1].begins.encode() if self._unopened else None
        for log in self._logs.values():
            if not log.holds_back_others:
                continue
            if log.lines:
                bound = min(bound or log.lines[-1].order, log.lines[-1].order)
            elif not self._options.follow or log.source.begins or now < log.waited_for_since + REORDER_WINDOW_S:
                return []
        released: list[LogLine] = []
        for log in self._logs.values():
            if log.lines:
                released += log.pop(bound)
                self._ask_for_more(log)
        released.sort(key=itemgetter(0))
        if self._unopened and bound == next_begins:
            self._open_kept(now)
        return released

    def tick(self, now: float) -> None:
        """Read again what could not be read a moment ago, or give up."""
        waiting = [log for log in self._logs.values() if log.retry_at is not None]
        is_alone = self._is_complete and all(log.is_over or log.retry_at is not None for log in self._logs.values())
        for log in waiting:
            if is_alone and log.failed_at is not None and now >= log.failed_at + GIVE_UP_S:
                log.retry_at = None
                log.finish()
            elif log.retry_at is not None and now >= log.retry_at:
                self._begin(log, now)

    def _take_sources(self, named: LogSources, now: float) -> None:
        self._is_complete = named.complete
        if named.gap and ("", named.gap) not in self._known_problems:
            self._problems["", named.gap] = named.gap
        new = {source.id: source for source in named.sources if self._options.include(source)}
        if named.sources and not (new or self._logs) and _NO_MATCH not in self._known_problems:
            names = sorted(set(map(name_of, named.sources)))
            shown = ", ".join(names[:_NAMES_SHOWN]) + (" and others" if len(names) > _NAMES_SHOWN else "")
            self._problems[_NO_MATCH] = f"No task matches the filter; there are {shown}."
        if self._resumes:
            self._resumes, self._unopened = False, []
            for log in self._logs.values():
                if not log.is_over and log.source.id in new:
                    self._begin(log, now)
                elif not log.is_over:
                    self._fail(log, "" if log.is_followed else "The task was removed, and its log with it.")
        self._add([source for source in new.values() if source.id not in self._opened], now)

    def _add(self, named: list[LogSource], now: float) -> None:
        sources = []
        for source in named:
            if (start := self._start_of(source)) is not None:
                self._starts[source.id] = start
                sources.append(source)
        for source in sources:
            if not source.begins:
                self._open(source, now)
        if kept := [source for source in sources if source.begins]:
            self._unopened = sorted(self._unopened + kept, key=attrgetter("begins"), reverse=True)
            self._open_kept(now)

    def _open_kept(self, now: float) -> None:
        """Open the next kept logs, and forget the finished ones: each message costs a look at all logs."""
        for log in list(self._logs.values()):
            if log.source.begins and log.is_over and not (log.lines or log.problem):
                del self._logs[log.source.id]
        for _ in range(min(_KEPT_AT_ONCE, len(self._unopened))):
            self._open(self._unopened.pop(), now)

    def _open(self, source: LogSource, now: float) -> None:
        start = self._starts.pop(source.id)
        log = _Log(source, start, drops=start.tail == 0, has_details=self._options.details)
        log.is_verbatim = self._options.verbatim
        self._logs[source.id] = log
        self._opened.add(source.id)
        self._begin(log, now)

    def _begin(self, log: _Log, now: float) -> None:
        """Read a log, from its last line on."""
        options = self._options
        log.retry_at, log.waited_for_since, log.rest, log.problem = None, now, b"", ""
        read = LogRead(
            log=log.source.id,
            since=log.position() if log.at else log.start.since,
            until=options.until,
            follow=log.is_followed and not log.has_ended,
            without_stdout=not options.stdout,
            without_stderr=not options.stderr,
            details=options.details,
            grep=options.grep,
        )
        if log.start.tail is not None and not log.at and not log.is_followed:
            read.tail = max(log.start.tail, 1)  # of a log that is only followed, the last line says where to begin
            log.has_all = False
        self._requests.append(ReadLogsRequest(read=read))

    def _take_chunk(self, log: _Log, frames: bytes, now: float) -> None:
        log.waited_for_since, log.failed_at = now, None
        if log.noted is not None:  # it can be read again; if that ends, the reader wants to know
            self._known_problems.discard(log.noted)
            log.noted = None
        log.take(frames)
        log.owed += 1
        self._ask_for_more(log)

    def _take_end(self, log: _Log, end: LogEnd, now: float) -> None:
        log.owed = 0
        if end.problem and end.again and self._options.follow and not log.source.begins:
            if log.failed_at is None or now > log.waited_for_since + GIVE_UP_S / 2:
                log.failed_at = now
            log.retry_at = now + RETRY_S
            self._note(log, end.problem, of_node=True)
        elif end.problem and not log.has_ended:
            log.finish()
            self._note(log, end.problem, of_node=end.again)
        elif self._options.follow and (end.again or log.is_followed) and not log.has_ended:
            log.has_ended = log.is_followed
            log.is_followed, log.drops = True, False
            self._begin(log, now)
        else:
            self._fail(log, log.problem)

    def _fail(self, log: _Log, problem: str) -> None:
        """Nothing more comes from a log; without a problem, because it is over."""
        log.finish()
        if problem:
            self._note(log, problem)

    def _note(self, log: _Log, problem: str, *, of_node: bool = False) -> None:
        """Report a problem once for each service; one of a node, once for each node."""
        log.problem = problem
        log.noted = key = (f"@{log.source.node}" if of_node else log.source.service, problem)
        if key not in self._known_problems:
            self._problems.setdefault(key, f"{name_of(log.source)}: {problem}")

    def _ask_for_more(self, log: _Log) -> None:
        if log.size_bytes < _AHEAD_BYTES:
            self._requests += [ReadLogsRequest(taken=log.source.id)] * log.owed
            log.owed = 0


def name_of(source: LogSource) -> str:
    """`web.3@n2`; of a global service `web@n2`."""
    return f"{source.service}.{source.slot}@{source.node}" if source.slot else f"{source.service}@{source.node}"

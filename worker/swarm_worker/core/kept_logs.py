"""The logs of removed containers, and which of them a node gives up to stay within its bounds.

Logs are grouped by stack, service, whether they failed, day and hour.  At each level the group that holds the most
gives way.  So a talkative service displaces its own logs, deploys do not displace a crash, and a crash loop thins out
only the hours in which it ran.

The access log has as much room as one service, besides that of the tasks, so no flood of requests displaces their logs.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple

from swarm_api.defaults import KEPT_LOGS_BYTES, KEPT_LOGS_DAYS
from swarm_api.specs_pb2 import KeptLogsConfig
from swarm_api.types_pb2 import TaskState

MAX_LOGS = 2000
MAX_LOGS_OF_SERVICE = 200
_MIN_SIZE_BYTES = 32 * 2**20  # a disk that something else has filled does not cost all evidence
_HOUR_NS = 3600 * 10**9


@dataclass(frozen=True, slots=True)
class KeptLog:
    """What a node knows of a removed container's log. Times are nanoseconds since 1970."""

    task_id: str
    container_id: str = ""
    service_id: str = ""
    service: str = ""  # its name
    stack: str = ""
    slot: int = 0  # 0: of a global service
    is_job: bool = False  # also a one-off
    is_standalone: bool = False
    has_terminal: bool = False
    attributes: str = ""  # what the log driver adds to each line on request
    state: int = TaskState.TASK_STATE_SHUTDOWN
    exit_code: int = 0
    error: str = ""
    is_later_run: bool = False  # its task has taken the container over
    first_ns: int = 0  # of its lines
    last_ns: int = 0
    ended_ns: int = 0
    kept_ns: int = 0
    used_all_files: bool = False  # so the engine may have rotated earlier lines away
    is_cut: bool = False  # the engine had earlier lines than these
    lacks_end: bool = False  # the copy failed or stopped early, so there may be no entries at all
    entries: int = 0  # a line has one for each 16 KiB
    size_bytes: int = 0  # compressed

    @property
    def is_whole(self) -> bool:
        """Whether it has all lines that the engine had."""
        return not (self.is_cut or self.lacks_end)


@dataclass(frozen=True, slots=True)
class Bounds:
    """How long a node keeps logs, and how much of them. If either is 0, it keeps none."""

    age_ns: int
    size_bytes: int

    @staticmethod
    def of(config: KeptLogsConfig) -> "Bounds":
        """Return the bounds that the cluster's settings give."""
        age_ns = config.max_age.ToNanoseconds() if config.HasField("max_age") else KEPT_LOGS_DAYS * 24 * _HOUR_NS
        return Bounds(age_ns, config.max_bytes if config.HasField("max_bytes") else KEPT_LOGS_BYTES)

    @property
    def is_off(self) -> bool:
        """Whether no log is kept."""
        return not (self.age_ns and self.size_bytes)

    @property
    def service_bytes(self) -> int:
        """The bound for the logs of one service."""
        return self.size_bytes // 4

    def log_bytes(self, free_bytes: int) -> int:
        """Return the bound for one new log, on a disk with so much room."""
        return min(self.service_bytes // 8, self.on_disk(free_bytes).service_bytes // 2)

    def on_disk(self, room_bytes: int) -> "Bounds":
        """Return the bounds for a disk that would have so much room without the kept logs."""
        return Bounds(self.age_ns, min(self.size_bytes, max(room_bytes // 4, _MIN_SIZE_BYTES)))


class AccessFile(NamedTuple):
    """A part of the access log."""

    number: int
    written_ns: int
    size_bytes: int


def surplus_access_files(oldest_first: list[AccessFile], bounds: Bounds, now_ns: int) -> list[AccessFile]:
    """Return the files that must go: the oldest, but first those of an hour that has over a quarter of the room."""
    if bounds.is_off:
        return oldest_first
    staying = [file for file in oldest_first if now_ns - file.written_ns < bounds.age_ns]
    by_hour: Counter[int] = Counter()
    for file in staying:
        by_hour[file.written_ns // _HOUR_NS] += file.size_bytes
    while by_hour.total() > bounds.service_bytes:
        floods = (file for file in staying[:-1] if by_hour[file.written_ns // _HOUR_NS] > bounds.service_bytes // 4)
        dropped = next(floods, staying[0])
        staying.remove(dropped)
        by_hour[dropped.written_ns // _HOUR_NS] -= dropped.size_bytes
    return sorted(set(oldest_first) - set(staying))


_Weight = Callable[[KeptLog], int]
_GROUPINGS: tuple[Callable[[KeptLog], Hashable], ...] = (
    attrgetter("is_job", "is_standalone"),  # each of these may have a name of its own
    attrgetter("stack"),
    attrgetter("service"),
    lambda log: log.state == TaskState.TASK_STATE_FAILED,
    lambda log: log.ended_ns // (24 * _HOUR_NS),
    lambda log: log.ended_ns // _HOUR_NS,
    attrgetter("exit_code"),
)


def surplus(logs: Iterable[KeptLog], bounds: Bounds, now_ns: int) -> list[KeptLog]:
    """Return the logs that must go."""
    oldest_first = sorted(logs, key=attrgetter("ended_ns", "task_id"))
    if bounds.is_off:
        return oldest_first
    recent = [log for log in oldest_first if now_ns - log.kept_ns < bounds.age_ns]
    candidates: list[KeptLog] = []
    for of_service in _grouped(recent, attrgetter("service")):
        candidates += _within(of_service, bounds.service_bytes, MAX_LOGS_OF_SERVICE)
    staying = {log.task_id for log in _within(candidates, bounds.size_bytes, MAX_LOGS)}
    return [log for log in oldest_first if log.task_id not in staying]


def _within(logs: list[KeptLog], size_bytes: int, count: int) -> list[KeptLog]:
    fitting = [log for log in logs if log.size_bytes <= size_bytes]
    few = _thinned(fitting, lambda _: 1, count)
    return _thinned(few, attrgetter("size_bytes"), size_bytes)


def _thinned(logs: list[KeptLog], weight: _Weight, limit: int) -> list[KeptLog]:
    while sum(map(weight, logs)) > limit:
        dropped = _least_missed(logs, weight)
        logs = [log for log in logs if log is not dropped]
    return logs


def _least_missed(logs: list[KeptLog], weight: _Weight) -> KeptLog:
    def excess(group: list[KeptLog]) -> tuple[int, int]:
        """Weigh a group without its largest log, so that a single log is the last to go; of equals, the older goes."""
        weights = list(map(weight, group))
        return sum(weights) - max(weights), -group[-1].ended_ns

    for grouping in _GROUPINGS:
        logs = max(_grouped(logs, grouping), key=excess)
    between = logs[1:-1]  # the first of a series shows how it began, the last how it stands
    return (between or logs)[0]


def _grouped(logs: list[KeptLog], key: Callable[[KeptLog], Hashable]) -> Iterable[list[KeptLog]]:
    groups = defaultdict(list)
    for log in logs:
        groups[key(log)].append(log)
    return groups.values()

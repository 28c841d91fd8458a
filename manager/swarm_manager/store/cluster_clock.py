"""The cluster clock, as this manager reads it.

Theory of operation
    Every entry of the log carries the time of the cluster clock.  While this manager leads, the clock runs at the pace
    of its monotonic clock, from where it stood when the leadership began.  Otherwise it stands at the last entry that
    was applied, plus the time since.  So it never goes back, and a change of leaders costs nothing.

    It began as a wall clock, and people read it as the time.  So it approaches the leader's wall clock, by at most a
    hundredth of the time that passes: small differences between managers vanish, and a wait is wrong by no more than
    that.  What remains after a wall clock was set is `wall_ahead_ns`.  The API adds it to the times that it shows
    (`core/state/shown_times.py`), and schedules follow the wall clock with it.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from google.protobuf.timestamp_pb2 import Timestamp

from swarm_manager.core.cluster.warnings import Clocks
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, after_rest, timestamp

_APPROACH_DIVISOR = 100
#: Smaller differences of wall clocks are not worth a warning, or another look at the schedules.
STEP_NS = 2 * SECOND_NS
_STEP_IS_NEWS_NS = 3600 * SECOND_NS
_LONGEST_LAG_NS = 60 * SECOND_NS
_SAMPLES = 3


@dataclass(frozen=True, slots=True)
class Reading:
    """Both clocks at one moment."""

    now_ns: int  # of the cluster clock
    wall_ahead_ns: int  # of this manager's wall clock

    @property
    def now(self) -> Timestamp:
        """The cluster clock."""
        return timestamp(self.now_ns)


@dataclass(frozen=True, slots=True)
class Step:
    """The leader's wall clock was set, or differs from that of the leader before."""

    at_ns: int  # on the cluster clock
    forward_ns: int

    @property
    def forward_s(self) -> float:
        """In seconds; negative: it was set back."""
        return round(self.forward_ns / SECOND_NS, 1)


def _monotonic_ns() -> int:
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)  # unlike time.monotonic_ns, it includes the time of a suspension


class ClusterClock:
    """May be read on any thread."""

    def __init__(
        self, monotonic_ns: Callable[[], int] = _monotonic_ns, wall_ns: Callable[[], int] = time.time_ns
    ) -> None:
        self._monotonic_ns = monotonic_ns
        self._wall_ns = wall_ns
        self._lock = threading.Lock()
        self._now_ns = wall_ns()
        self._read_at_ns = monotonic_ns()
        self._leads = False
        self._may_lag = False
        self._compared_ahead_ns = 0
        self._step: Step | None = None
        self._nodes: dict[str, deque[int]] = {}

    def read(self) -> Reading:
        """The present time."""
        with self._lock:
            at_ns, wall_ns = self._monotonic_ns(), self._wall_ns()
            passed_ns = max(0, at_ns - self._read_at_ns)
            self._read_at_ns = at_ns
            self._now_ns += passed_ns
            most_ns = passed_ns // _APPROACH_DIVISOR
            self._now_ns += max(-most_ns, min(most_ns, wall_ns - self._now_ns))
            return Reading(self._now_ns, wall_ns - self._now_ns)

    def follow(self, state: Snapshot) -> None:
        """This state was applied: unless this manager leads, its clock is the present time."""
        if not self._leads:
            self._set(state.clock_ns)

    def lead(self, state: Snapshot, *, rested: bool) -> None:
        """This manager leads from now on.

        `rested`: it cannot know how long ago the last entry was committed.  In any case it may have applied that entry
        seconds late, which looks like a wall clock that is ahead of the last leader's.
        """
        self._leads, self._step, self._may_lag = True, None, True
        self._compared_ahead_ns = state.wall_ahead_ns
        self._nodes = {}
        if rested:
            self._set(max(self.read().now_ns, after_rest(state.clock_ns, state.wall_ahead_ns, self._wall_ns())))

    def stop_leading(self) -> None:
        """Another manager's entries have the time from now on."""
        self._leads = False

    # Wall clocks that were set or differ

    def new_step(self) -> Step | None:
        """The step of this leader's wall clock since the last call; at first, since the last leader's last entry."""
        reading = self.read()
        forward_ns = reading.wall_ahead_ns - self._compared_ahead_ns
        self._compared_ahead_ns = reading.wall_ahead_ns
        is_lag, self._may_lag = self._may_lag and 0 < forward_ns < _LONGEST_LAG_NS, False
        if abs(forward_ns) < STEP_NS or is_lag:
            return None
        self._step = Step(reading.now_ns, forward_ns)
        return self._step

    @property
    def problems(self) -> Clocks:
        """What people should know of the wall clocks."""
        step = self._step
        if step is None or (ago_ns := self.read().now_ns - step.at_ns) > _STEP_IS_NEWS_NS:
            return Clocks(self._nodes_ahead_s())
        return Clocks(self._nodes_ahead_s(), step.forward_s, ago_ns / SECOND_NS)

    def compare(self, node_id: str, wall_ns: int, max_age_s: float) -> None:
        """Note the time of a node's wall clock in a message that was written at most `max_age_s` ago.

        A late message looks like a clock that is behind, so that counts only if the message's age cannot explain it.
        """
        ahead_ns = wall_ns - self._wall_ns()
        may_be_late = ahead_ns < 0 and ahead_ns + max_age_s * SECOND_NS > -STEP_NS
        self._nodes.setdefault(node_id, deque(maxlen=_SAMPLES)).append(0 if may_be_late else ahead_ns)

    def forget(self, node_id: str) -> None:
        """Drop the samples of a node that was removed."""
        self._nodes.pop(node_id, None)

    def _nodes_ahead_s(self) -> Mapping[str, float]:
        ahead_ns = {node_id: min(samples, key=abs) for node_id, samples in list(self._nodes.items())}
        return {node_id: one / SECOND_NS for node_id, one in ahead_ns.items() if abs(one) >= STEP_NS}

    def _set(self, now_ns: int) -> None:
        with self._lock:
            self._now_ns, self._read_at_ns = now_ns, self._monotonic_ns()

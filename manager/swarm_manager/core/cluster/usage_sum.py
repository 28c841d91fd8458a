"""Adds up the histories that nodes send, on the manager's clock, and says what a caller has not been sent yet.

Nodes answer at different times, and may answer again after a lost connection. Each node's steps are counted once. The
newest step is held back until all nodes that still answer have sent it: else every sum would end in a dip.
"""

from collections.abc import Sequence

from swarm_api.defaults import USAGE_POINTS, USAGE_STEP_S
from swarm_api.node_readings_pb2 import ReadingsPart
from swarm_api.readings_pb2 import UsageHistory
from swarm_api.usage_points import Point, PointSums

_LATE_STEPS = 2  # a node that is further behind is not waited for


class UsageSum:
    """The sum for one caller. Its memory hardly grows with the number of nodes."""

    def __init__(self, quantities: Sequence[str] = Point._fields) -> None:
        self._sums = PointSums(quantities)
        self._last_steps: dict[str, int] = {}  # by node
        self._shifts: dict[str, int] = {}  # by node: the steps by which its clock is behind
        self._first_unsent = 0

    def add(self, node_id: str, part: ReadingsPart, now_s: float) -> None:
        """Count the points of a node's answer that are not counted yet."""
        now_step = int(now_s // USAGE_STEP_S)
        last_step = min(part.last_step + self._shift(node_id, now_s - part.now_ms / 1000), now_step + 1)
        first_step = max(self._last_steps.get(node_id, 0), now_step - USAGE_POINTS) + 1
        if last_step >= first_step:
            self._sums.add([getattr(part.points, name) for name in self._sums.quantities], last_step, first_step)
            self._last_steps[node_id] = last_step
            self._first_unsent = min(self._first_unsent, first_step)

    def take_news(self, now_s: float) -> UsageHistory:
        """Return the points from the first one that has changed since the last call; there may be none."""
        now_step = int(now_s // USAGE_STEP_S)
        oldest_step, overdue_step = now_step - USAGE_POINTS + 1, now_step - _LATE_STEPS
        last_step = min((step for step in self._last_steps.values() if step >= overdue_step), default=overdue_step)
        first_step = max(self._first_unsent, oldest_step)
        self._first_unsent = max(first_step, last_step + 1)
        self._sums.forget_before(oldest_step)
        news = UsageHistory(points=self._sums.between(first_step, last_step))
        news.since.seconds, news.step.seconds = first_step * USAGE_STEP_S, USAGE_STEP_S
        return news

    def _shift(self, node_id: str, behind_s: float) -> int:
        """Keep a node's shift while it roughly fits, so that the delay of an answer makes no gap."""
        behind_steps = behind_s / USAGE_STEP_S
        if node_id not in self._shifts or abs(self._shifts[node_id] - behind_steps) > _LATE_STEPS:
            self._shifts[node_id] = round(behind_steps)
        return self._shifts[node_id]

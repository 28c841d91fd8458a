"""How many replicas a service should have, by the rules of Kubernetes' Horizontal Pod Autoscaler.

Theory of operation
    Each period yields a *wish*: the most replicas that any metric asks for.  A service grows towards the present wish
    at once, and shrinks only to the highest wish of the last five minutes.

    Whatever is not known wishes for the present count: a metric that fails, the time before this leader looked, and
    the time before a user added replicas.  So none of these shrinks a service, and a leader needs no stored history.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

from swarm_api.specs_pb2 import Autoscale

PERIOD_S = 15.0
SHRINK_AFTER_S = 300.0
TOLERANCE = 0.1
_BUSY_AFTER_SHRINKING = 0.8  # of the target, at most: otherwise chance alone soon adds the replica again
_GROWTH_FACTOR, _GROWTH_TASKS = 2, 4  # a step may be the larger of the two
_LONGEST_GAP_S = 4 * PERIOD_S


class Metric(NamedTuple):
    """The load of a service in one unit."""

    unit: str
    target: float  # for each replica
    total: float  # of all that was measured
    measured: int  # how many replicas that is; the others have no reading
    has_failed: bool = False  # a node gave no answer, so the total may be too low


class Wish(NamedTuple):
    """How many replicas the load asked for at one time."""

    at_s: float
    replicas: int


class Memory(NamedTuple):
    """What one decision leaves to the next. A new leader begins with `Memory()`."""

    replicas: int = 0
    wishes: tuple[Wish, ...] = ()


class Decision(NamedTuple):
    """The count that the service should have now."""

    replicas: int
    cause: str  # a clause; empty if the count stays
    memory: Memory


def decide(settings: Autoscale, replicas: int, metrics: Sequence[Metric], memory: Memory, now_s: float) -> Decision:
    """Decide for a service that has these `replicas`, at least one. Without metrics, it stays as it is."""
    foremost = max(metrics, key=lambda metric: _asked_for(metric, replicas), default=None)
    asked = replicas if foremost is None else _asked_for(foremost, replicas)
    wish = min(max(asked, settings.min_replicas), settings.max_replicas)
    wishes = [earlier for earlier in memory.wishes if now_s - earlier.at_s < SHRINK_AFTER_S]
    has_watched = bool(wishes) and now_s - wishes[-1].at_s <= _LONGEST_GAP_S
    if not has_watched or replicas > memory.replicas:
        wishes.append(Wish(now_s, replicas))
    wishes.append(Wish(now_s, wish))
    if wish > replicas:
        count = min(wish, max(_GROWTH_FACTOR * replicas, replicas + _GROWTH_TASKS))
    else:
        count = min(replicas, max(earlier.replicas for earlier in wishes))
    cause = "" if foremost is None or count == replicas else _cause(foremost)
    return Decision(count, cause, Memory(replicas, tuple(wishes)))


def _asked_for(metric: Metric, replicas: int) -> int:
    """Replicas without a reading count as idle for growing, and as needed for shrinking."""
    busy = round(min(metric.total / metric.target, 2.0**32), 6)  # in floats, 0.3 / 0.1 is not 3
    if busy > replicas * (1 + TOLERANCE):
        return math.ceil(busy)
    if metric.has_failed:
        return replicas
    unmeasured = max(replicas - metric.measured, 0)
    return min(replicas, math.ceil(round(busy / _BUSY_AFTER_SHRINKING, 6)) + unmeasured)


def _cause(metric: Metric) -> str:
    each = float(f"{metric.total / max(metric.measured, 1):.3g}")
    return f"{each:g} {metric.unit} for each replica, with a target of {metric.target:g}"

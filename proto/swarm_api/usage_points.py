"""Adds up series of readings that have gaps. Nodes add up their services, and managers the nodes."""

from collections.abc import Sequence
from operator import add
from typing import NamedTuple

from swarm_api.readings_pb2 import UsagePoints

GAP = -1
_LARGEST = 2**63 - 1  # that a message can hold


class Point(NamedTuple):
    """What something used in one step."""

    millicpus: int = 0
    memory_bytes: int = 0

    def plus(self, millicpus: int, memory_bytes: int) -> "Point":
        """Return a point with so much more."""
        return Point(self.millicpus + millicpus, self.memory_bytes + memory_bytes)


class RequestPoint(NamedTuple):
    """What a route answered in one step."""

    requests: int = 0
    errors: int = 0
    response_ms: int = 0


class PointSums:
    """A sum for each step. A step is a gap only if it is one in every series."""

    def __init__(self, quantities: Sequence[str]) -> None:
        self.quantities = quantities  # the fields of the points, and of UsagePoints
        self._sums: dict[int, tuple[int, ...]] = {}

    def add(self, series: Sequence[Sequence[int]], last_step: int, first_step: int) -> None:
        """Add the values of each quantity, which end at `last_step`, without those before `first_step`."""
        steps, nothing = range(last_step, first_step - 1, -1), (0,) * len(series)
        for step, *point in zip(steps, *map(reversed, series), strict=False):
            if min(point) >= 0:
                self._sums[step] = tuple(map(add, self._sums.get(step, nothing), point))

    def forget_before(self, first_step: int) -> None:
        """Drop the sums of earlier steps."""
        self._sums = {step: point for step, point in self._sums.items() if step >= first_step}

    def between(self, first_step: int, last_step: int) -> UsagePoints:
        """Return a point or a gap for each of these steps, including both."""
        gap, found = (GAP,) * len(self.quantities), UsagePoints()
        points = [self._sums.get(step, gap) for step in range(first_step, last_step + 1)]
        for index, quantity in enumerate(self.quantities):
            getattr(found, quantity).extend(min(point[index], _LARGEST) for point in points)
        return found

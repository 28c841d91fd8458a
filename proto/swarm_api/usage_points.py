"""Adds up series of CPU and memory readings that have gaps. Nodes add up their services, and managers the nodes."""

from collections.abc import Sequence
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


class PointSums:
    """A sum for each step. A step is a gap only if it is one in every series."""

    def __init__(self) -> None:
        self._sums: dict[int, Point] = {}

    def add(self, millicpus: Sequence[int], memory_bytes: Sequence[int], last_step: int, first_step: int) -> None:
        """Add a series that ends at `last_step`, without its points before `first_step`."""
        steps, nothing = range(last_step, first_step - 1, -1), Point()
        for step, cpu, memory in zip(steps, reversed(millicpus), reversed(memory_bytes), strict=False):
            if cpu >= 0 and memory >= 0:
                self._sums[step] = self._sums.get(step, nothing).plus(cpu, memory)

    def forget_before(self, first_step: int) -> None:
        """Drop the sums of earlier steps."""
        self._sums = {step: point for step, point in self._sums.items() if step >= first_step}

    def between(self, first_step: int, last_step: int) -> UsagePoints:
        """Return a point or a gap for each of these steps, including both."""
        gap = Point(GAP, GAP)
        points = [self._sums.get(step, gap) for step in range(first_step, last_step + 1)]
        return UsagePoints(
            millicpus=[min(point.millicpus, _LARGEST) for point in points],
            memory_bytes=[min(point.memory_bytes, _LARGEST) for point in points],
        )

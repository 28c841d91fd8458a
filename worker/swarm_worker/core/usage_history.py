"""The readings of tasks, services, routes and the machine in the last hour, in bounded memory."""

from array import array
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from swarm_api.defaults import USAGE_POINTS
from swarm_api.usage_points import GAP, Point, PointSums

MAX_SERIES = 2000  # of at most 3 kB for each quantity; beyond that, those that ended first are dropped


@dataclass(slots=True)
class _Series:
    """The points of one task, service or machine, one for each step up to the last."""

    last_step: int
    values: "list[array[int]]"  # of each quantity

    def append(self, step: int, point: Sequence[int]) -> None:
        gaps = [GAP] * min(step - self.last_step - 1, USAGE_POINTS)
        for values, value in zip(self.values, point, strict=True):
            values.extend([*gaps, value])
            del values[:-USAGE_POINTS]
        self.last_step = step


class UsageHistory:
    """Series of points by id. A series outlives its task until its last point is an hour old."""

    def __init__(self, last_step: int, quantities: Sequence[str] = Point._fields) -> None:
        self._quantities = quantities
        self.last_step = last_step
        self._series: dict[str, _Series] = {}  # ordered by their last steps

    def record(self, step: int, points: Mapping[str, Sequence[int]]) -> None:
        """Add the points of a step, unless that step is recorded already."""
        if step <= self.last_step:
            return
        self.last_step = step
        for series_id, point in points.items():
            known = self._series.pop(series_id, None)
            series = self._series[series_id] = known or _Series(step - 1, [array("q") for _ in point])
            series.append(step, point)
        for series_id, series in list(self._series.items()):
            if series.last_step > step - USAGE_POINTS and len(self._series) <= MAX_SERIES:
                break
            del self._series[series_id]

    def sum_of(self, ids: Iterable[str], first_step: int) -> PointSums:
        """Add up these series from a step on."""
        sums = PointSums(self._quantities)
        for series in filter(None, map(self._series.get, ids)):
            sums.add(series.values, series.last_step, first_step)
        return sums

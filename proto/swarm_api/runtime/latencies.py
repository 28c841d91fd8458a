"""How long something takes, counted in buckets: cheap enough to measure always, whether someone reads it or not."""

from bisect import bisect_left
from itertools import accumulate

BUCKETS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)


class Latencies:
    """A histogram: how many durations were at most each of `bounds_s`, and, last, longer than all of them."""

    __slots__ = ("bounds_s", "counts", "sum_s")

    def __init__(self, bounds_s: tuple[float, ...] = BUCKETS_S) -> None:
        self.bounds_s = bounds_s
        self.counts = [0] * (len(bounds_s) + 1)
        self.sum_s = 0.0

    def add(self, duration_s: float) -> None:
        """Count one; a clock that was set back makes it 0."""
        duration_s = max(0.0, duration_s)
        self.counts[bisect_left(self.bounds_s, duration_s)] += 1
        self.sum_s += duration_s

    @property
    def buckets(self) -> list[tuple[str, float]]:
        """As Prometheus has them: each upper bound, with how many were at most that long."""
        return list(zip([*map(str, self.bounds_s), "+Inf"], accumulate(self.counts), strict=True))

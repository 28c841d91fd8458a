"""The leader's machine: an event loop whose time passes only by waiting, and by fixed costs of work."""

import asyncio
import contextlib
import selectors
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

#: Seconds of one core. `python -m bench.simulation --help` says how they were measured.
COSTS_S = {
    "handshake": 1900e-6,
    "call": 1200e-6,
    "exchange": 400e-6,
    "first message": 1400e-6,
    "later message": 600e-6,
    "shared assignment": 18e-6,
    "committed change": 120e-6,
    "planned task": 25e-6,
    "judged node": 6e-6,
}


@dataclass(slots=True)
class Work:
    """How many units a piece of work had; some know that only at their end."""

    units: int


class _Clock(selectors.SelectSelector):
    now_s = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        assert timeout is not None, "all tasks wait for each other"
        self.now_s += timeout
        return []


class Machine(asyncio.SelectorEventLoop):
    """One core, which is `slowdown` times slower than the one that was measured."""

    def __init__(self) -> None:
        self._virtual = _Clock()
        super().__init__(self._virtual)
        self.slowdown = 1.0
        self.units: Counter[str] = Counter()
        self.measured_s: defaultdict[str, float] = defaultdict(float)  # real processor time; it decides nothing

    def time(self) -> float:
        return self._virtual.now_s

    def freeze(self, seconds: float) -> None:
        """Let time pass in which nothing else runs."""
        self._virtual.now_s += seconds

    def charge(self, kind: str, units: int = 1) -> None:
        """Let the time of this work pass."""
        self.units[kind] += units
        self.freeze(COSTS_S[kind] * units * self.slowdown)

    @contextlib.contextmanager
    def working(self, kind: str, units: int = 1) -> Iterator[Work]:
        """Charge for real code, and measure what it takes without the work that is nested in it."""
        work, began_s = Work(units), self._unmeasured_s()
        yield work
        self.measured_s[kind] += self._unmeasured_s() - began_s
        self.charge(kind, work.units)

    def _unmeasured_s(self) -> float:
        return time.thread_time() - sum(self.measured_s.values())

"""An event loop whose virtual time is that of all clocks in this process."""

import asyncio
import contextlib
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from selectors import SelectSelector
from unittest.mock import patch

import time_machine

DAY_S = 86400
_NEW_YEAR = datetime(2032, 1, 1, 0, 10, tzinfo=UTC)
_TURN_S = 1e-5  # time also passes in work, or a wait for less than a clock's resolution would never end


class _Skipping(SelectSelector):
    def __init__(self, skip):
        super().__init__()
        self._skip = skip

    def select(self, timeout=None):
        self._skip(timeout + _TURN_S)
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    """Moves the clocks where another loop would wait, and uses no threads."""

    def __init__(self, wall_clock):
        super().__init__(_Skipping(self.skip))
        self._wall_clock = wall_clock
        self._now_s = 0.0

    def time(self):
        return self._now_s

    def skip(self, seconds):
        """Let time pass in which nothing runs. Timers that it passes fire once, late."""
        self._now_s += seconds
        self._wall_clock.move_to(_NEW_YEAR.timestamp() + self._now_s)

    def run_in_executor(self, _executor, function, *arguments):
        async def call():
            return function(*arguments)

        return self.create_task(call())


@contextlib.contextmanager
def virtual_time() -> Iterator[asyncio.Runner]:
    with time_machine.travel(_NEW_YEAR.timestamp(), tick=False) as wall_clock:
        loop = VirtualLoop(wall_clock)
        clocks = {
            "monotonic": loop.time,
            "thread_time": lambda: 0.0,
            "clock_gettime_ns": lambda _: int(loop.time() * 1e9),
        }
        with patch.multiple(time, **clocks), asyncio.Runner(loop_factory=lambda: loop) as runner:
            yield runner

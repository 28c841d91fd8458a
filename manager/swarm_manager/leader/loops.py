"""Runs the leader's control loops from the moment this manager becomes the leader until it loses leadership.

No loop dies silently.  One that fails is logged and restarted: all loops are level-triggered, so they continue from the
state.  A leader whose loop keeps failing is useless, but the others cannot see that.  Then `run` raises and the process
ends, so that another manager takes over.
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import structlog
from swarm_api.runtime.cancellation import reraise_if_cancelled

from swarm_manager.errors import JournalFullError, ManagerError, UnavailableError

_log = structlog.get_logger("leader")
Loop = Callable[[int], Awaitable[None]]  # takes the term, runs until cancelled

_MAX_FAILURES, _WITHIN_S = 20, 60.0  # of one loop; more often means that it is broken
_BACKOFF_S = 0.2


class LoopBrokenError(ManagerError):
    """A control loop keeps failing."""


class LeaderLoops:
    """Runs the loops while this manager leads."""

    def __init__(
        self,
        loops: Mapping[str, Loop],
        *,
        leadership: Callable[[], tuple[bool, int]],
        changed: Callable[[], Awaitable[object]],
        begin: Callable[[int], None],
        end: Callable[[], None],
    ) -> None:
        self._loops = loops
        self._leadership = leadership
        self._changed = changed
        self._begin = begin
        self._end = end

    async def run(self) -> None:
        """Run until cancelled; LoopBrokenError when a loop keeps failing."""
        while True:
            change = asyncio.ensure_future(self._changed())
            ready, term = self._leadership()
            try:
                if ready:
                    await self._lead(term, change)
                else:
                    await change
            finally:
                change.cancel()

    async def _lead(self, term: int, change: "asyncio.Future[object]") -> None:
        _log.info("starting the control loops", term=term)
        self._begin(term)
        tasks = [asyncio.create_task(_restarted(name, loop, term), name=name) for name, loop in self._loops.items()]
        try:
            ends: list[asyncio.Future[Any]] = [change, *tasks]
            done, _ = await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            for task in done - {change}:
                task.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            self._end()
            _log.info("stopped the control loops", term=term)


async def _restarted(name: str, loop: Loop, term: int) -> None:
    failures: deque[float] = deque(maxlen=_MAX_FAILURES)
    while True:
        try:
            # In its own task: before Python 3.13, a TaskGroup that fails leaves its task looking cancelled.
            await asyncio.ensure_future(loop(term))
        except Exception as error:
            reraise_if_cancelled()
            if _is_temporary(error):
                _log.info("a control loop cannot work now and is retried", loop=name, reason=str(error))
            else:
                _log.exception("a control loop failed and is restarted", loop=name)
                failures.append(time.monotonic())
            if len(failures) == _MAX_FAILURES and failures[-1] - failures[0] < _WITHIN_S:
                raise LoopBrokenError(f"The control loop {name} keeps failing ({error!r}).") from error
        await asyncio.sleep(_BACKOFF_S)


def _is_temporary(error: Exception) -> bool:
    """Whether leadership, the quorum or the disk was lost, which is not the loop's fault."""
    if isinstance(error, ExceptionGroup):
        return all(_is_temporary(inner) for inner in error.exceptions)
    return isinstance(error, UnavailableError | JournalFullError)

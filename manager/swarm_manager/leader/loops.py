"""Runs the leader's control loops from the moment this manager becomes the leader until it loses leadership.

A loop that fails is started again: all loops are level-triggered, so they continue from the state.  One that keeps
failing does not end the process.  Its cause is mostly in the state, where it would end each next leader too.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

import structlog
from swarm_api.runtime._restarts import FIRST_PAUSE_S, keep_running

from swarm_manager.leader.jobs import is_temporary

_log = structlog.get_logger("leader")
Loop = Callable[[int], Awaitable[None]]  # takes the term, runs until cancelled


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
        """Run until cancelled."""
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
        tasks = [asyncio.create_task(_keep_running(name, loop, term)) for name, loop in self._loops.items()]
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


async def _keep_running(name: str, loop: Loop, term: int) -> None:
    while True:
        await keep_running(name, partial(loop, term), is_temporary)
        await asyncio.sleep(FIRST_PAUSE_S)

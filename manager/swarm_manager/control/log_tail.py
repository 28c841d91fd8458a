"""The latest events or audit records that a reader wants."""

import asyncio
from collections.abc import Callable
from typing import TypeVar

from swarm_manager.core.state.bounded_log import BoundedLog

T = TypeVar("T")

_AT_ONCE = 500  # lines that are read before other tasks of the event loop run


async def tail(log: BoundedLog, count: int, select: Callable[[int, bytes], T | None]) -> list[T]:
    """Return the last `count` results of `select(position, line)` that are not None, oldest first."""
    found: list[T] = []
    for position in reversed(range(log.first, log.end)):
        if len(found) == count:
            break
        if (selected := select(position, log.line(position) or b"")) is not None:
            found.append(selected)
        if position % _AT_ONCE == 0:
            await asyncio.sleep(0)
    return found[::-1]

"""How long the caller of a leader's RPC waits, for work that can be cut short."""

import asyncio
from contextvars import ContextVar
from math import inf

#: A time of the event loop's clock; None: the caller waits.
call_deadline: ContextVar[float | None] = ContextVar("call_deadline", default=None)


def time_left_s() -> float:
    """The time until the caller of the current RPC gives up."""
    deadline = call_deadline.get()
    return inf if deadline is None else deadline - asyncio.get_running_loop().time()

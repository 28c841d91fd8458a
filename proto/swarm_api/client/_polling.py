"""The one loop in which clients wait for something that they have to ask for again and again."""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from typing import TypeVar

from swarm_api.client.channel import ManagerConnection

_Answer = TypeVar("_Answer")


def poll(
    ask: Callable[[], _Answer],
    timeout_s: float | None = None,
    *,
    interval_s: float = 0.2,
    patient: ManagerConnection | None = None,
    pause_first: bool = False,
) -> Iterator[_Answer]:
    """Yield the answers of `ask`, at least one. End when `timeout_s` has passed; with None, never.

    The calls that `ask` makes on the connection `patient` outlast a failover or a restart of the managers.
    """
    deadline = math.inf if timeout_s is None else time.monotonic() + timeout_s
    if pause_first:
        time.sleep(interval_s)
    while True:
        with patient.waiting() if patient else nullcontext():
            answer = ask()
        yield answer
        if time.monotonic() >= deadline:
            return
        time.sleep(interval_s)

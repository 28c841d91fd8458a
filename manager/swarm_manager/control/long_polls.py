"""The pace of calls that answer when there is something to say.  Times are those of `time.monotonic`."""

import asyncio
import contextlib
import math
import time
from collections.abc import Iterable

from swarm_api.control_pb2 import WaitDrainedRequest, WaitServicesRequest

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, duration_ns
from swarm_manager.errors import TooOldError
from swarm_manager.rpc.budget import step_aside, take_turn
from swarm_manager.store.interface import Store
from swarm_manager.store.subscriptions import Topic

_MAX_WAIT_S = 25.0  # a follower waits 30 s for the leader's answer
_MIN_PAUSE_S = 0.02  # one look for a burst of commits
_OTHER_NEWS_S = 0.5
_OTHER_LOOKS_PER_S = 25  # of all waits together, after commits about something else
_PAUSE_FACTOR = 10  # a wait for a huge service takes at most a tenth of the leader's time
_waits: set[object] = set()


def deadline_of(request: WaitDrainedRequest | WaitServicesRequest) -> float:
    """Return when a call that begins now has to answer."""
    asked_s = duration_ns(request.max_wait) / SECOND_NS if request.HasField("max_wait") else _MAX_WAIT_S
    return time.monotonic() + min(asked_s, _MAX_WAIT_S)


async def wait_for_news(
    store: Store, view: View, about: Iterable[Topic], began: float, deadline: float, *, idle_s: float = math.inf
) -> None:
    """Pause after a look at `view` that `began` then, and wait for a commit `about` these, `idle_s` or the deadline.

    Any other commit ends the wait later, the more calls wait: a verdict may depend on anything in the state.
    """
    now = time.monotonic()
    step_aside()
    await asyncio.sleep(min(max(_MIN_PAUSE_S, _PAUSE_FACTOR * (now - began)), deadline - now))
    _waits.add(own := object())
    try:
        with contextlib.suppress(TimeoutError, TooOldError):  # too old: there have been many
            async with asyncio.timeout(min(idle_s, deadline - time.monotonic())):
                await anext(store.follow(view.index))  # no timer runs while nothing at all happens
                await anext(store.follow(view.index, max(_OTHER_NEWS_S, len(_waits) / _OTHER_LOOKS_PER_S), about))
    finally:
        _waits.remove(own)
    await take_turn()

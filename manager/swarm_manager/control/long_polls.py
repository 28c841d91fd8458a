"""The pace of calls that answer when there is something to say.  Times are those of `time.monotonic`."""

import asyncio
import contextlib
import time

from swarm_api.control_pb2 import WaitDrainedRequest, WaitServicesRequest

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, duration_ns
from swarm_manager.errors import TooOldError
from swarm_manager.store.interface import Store

_MAX_WAIT_S = 25.0  # a follower waits 30 s for the leader's answer
_MIN_PAUSE_S = 0.02  # one look for a burst of commits
_PAUSE_FACTOR = 10  # a wait for a huge service takes at most a tenth of the leader's time


def deadline_of(request: WaitDrainedRequest | WaitServicesRequest) -> float:
    """Return when a call that begins now has to answer."""
    asked_s = duration_ns(request.max_wait) / SECOND_NS if request.HasField("max_wait") else _MAX_WAIT_S
    return time.monotonic() + min(asked_s, _MAX_WAIT_S)


async def wait_for_news(store: Store, view: View, began: float, deadline: float, idle_s: float | None = None) -> None:
    """Pause after a look at `view` that `began` then, and wait for a commit, `idle_s` or the deadline."""
    now = time.monotonic()
    await asyncio.sleep(min(max(_MIN_PAUSE_S, _PAUSE_FACTOR * (now - began)), deadline - now))
    with contextlib.suppress(TooOldError):  # then there have been many
        await anext(store.follow(view.index, idle_s=idle_s or max(deadline - time.monotonic(), 0)))

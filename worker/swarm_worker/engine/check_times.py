"""When the engine runs a container's next health check: one interval after the end of the last one."""

import time
from contextlib import suppress
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from swarm_worker.engine.http import EngineHttp
from swarm_worker.tasks.runtime import NotFoundError

_DEFAULT_INTERVAL_NS = 30 * 10**9  # Docker's


class NextCheck(NamedTuple):
    """A health check that is to come, or runs."""

    due_s: float  #: on the monotonic clock; in the past while it runs
    interval_s: float


async def next_check(engine: EngineHttp, container_id: str) -> NextCheck | None:
    """Return None if the container has no check. The earlier ones of a start period do not count if they fail."""
    with suppress(NotFoundError):
        found = await engine.get(f"/containers/{container_id}/json")
        state = found["State"]
        if state.get("Health") and state["Running"] and not state["Paused"]:
            times = [state["StartedAt"], *(check["End"] for check in state["Health"].get("Log") or ())]
            interval_ns = (found["Config"].get("Healthcheck") or {}).get("Interval") or _DEFAULT_INTERVAL_NS
            left_ns = min(max(map(_time_ns, times)) - time.time_ns(), 0) + interval_ns
            return NextCheck(time.monotonic() + left_ns / 1e9, interval_ns / 1e9)
    return None


def _time_ns(text: str) -> int:
    stamp = Timestamp()
    stamp.FromJsonString(text)
    return stamp.ToNanoseconds()

"""The time after which a node that reaches no leader has ended a task. Workers and managers read it from the task."""

from collections.abc import Iterator

from swarm_api.specs_pb2 import TaskSpec

DEFAULT_TIMEOUT_S = 60  # the stop signal comes after 38 s at the earliest: later than the end of `restart_grace`
MIN_TIMEOUT_S = 10
MAX_TIMEOUT_S = 3600


def stops_on_disconnect(spec: TaskSpec) -> bool:
    """Say whether a node that is cut off ends such a task."""
    return spec.on_disconnect == TaskSpec.ON_DISCONNECT_STOP


def disconnect_timeout_s(spec: TaskSpec) -> float:
    """Return how long a task that stops on a disconnect may outlast its node's last confirmed heartbeat."""
    return spec.disconnect_timeout.ToNanoseconds() / 1e9 or DEFAULT_TIMEOUT_S


def disconnect_problems(spec: TaskSpec) -> Iterator[str]:
    """Yield what is wrong with the policy and its time."""
    if spec.on_disconnect not in TaskSpec.OnDisconnect.values():
        yield "task.on_disconnect must be replace, keep or stop."
    if stops_on_disconnect(spec) and spec.HasField("standalone"):
        yield "task.on_disconnect cannot be stop for a standalone container; use a service."
    if not spec.HasField("disconnect_timeout"):
        return
    if not stops_on_disconnect(spec):
        yield "task.disconnect_timeout has no effect unless task.on_disconnect is stop."
    elif not MIN_TIMEOUT_S <= spec.disconnect_timeout.ToNanoseconds() / 1e9 <= MAX_TIMEOUT_S:
        yield f"task.disconnect_timeout must be from {MIN_TIMEOUT_S} to {MAX_TIMEOUT_S} seconds."

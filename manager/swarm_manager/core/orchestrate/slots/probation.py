"""How long a task has to run before it is trusted, if the tasks before it have crashed."""

from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TASK_STATE_FAILED

from swarm_manager.core.orchestrate.slots.reconciler import Test
from swarm_manager.core.state.objects import proven_since_ns
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

#: The time for a task whose predecessor crashed, as it is likely to crash, too.
STABLE_AFTER_CRASH_NS = 5 * SECOND_NS
#: Tasks that crash one after the other, each within this time, are a crash loop.
CRASH_LOOP_NS = 60 * SECOND_NS


def probation_ns(view: View, task: Task, is_outdated: Test) -> int:
    """How long a task must run because of crashes before it. In a crash loop it has to outlive its predecessors."""
    lifetimes_ns: list[int] = []
    while len(lifetimes_ns) < 2 and (previous := view.tasks.get(task.replaces)) is not None:
        if previous.status.state != TASK_STATE_FAILED or previous.status.interrupted or is_outdated(previous):
            break
        lifetimes_ns.append(ns(previous.status.timestamp) - proven_since_ns(previous))
        task = previous
    if len(lifetimes_ns) == 2 and max(lifetimes_ns) < CRASH_LOOP_NS:
        return max(lifetimes_ns) + STABLE_AFTER_CRASH_NS
    return STABLE_AFTER_CRASH_NS if lifetimes_ns else 0

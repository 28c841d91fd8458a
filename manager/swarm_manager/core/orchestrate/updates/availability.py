"""Which slots of a service are up, for an update that has to decide whether it can spare another one."""

from swarm_api.objects_pb2 import Task
from swarm_api.states import is_failure
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_RUNNING

from swarm_manager.core.orchestrate.slots.probation import probation_ns
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, created_ns
from swarm_manager.core.schedule.pipeline import waits_for_node
from swarm_manager.core.state.objects import is_assigned, is_live, proven_since_ns, was_proven
from swarm_manager.core.state.times import ns


def runs(reconciler: ServiceReconciler, slot: Slot) -> bool:
    """Say whether a task of the slot is proven at this moment."""
    return any(map(reconciler.is_running, slot.wanted()))


def is_down(reconciler: ServiceReconciler, slot: Slot) -> bool:
    """Say whether the service has lost this slot. After a crash it is back only when its task has run for a while.

    A slot that was just added or finds no node is no loss: its task may need the room that old tasks take. But one
    that waits for the node with its data is, because the other members may be all that is left of a quorum.
    """
    wanted = slot.wanted()
    newest = wanted[-1]
    if newest.status.state == TASK_STATE_COMPLETE or _is_first_start(newest):
        return False
    if not any(map(is_assigned, slot.tasks.values())):
        return False
    if not runs(reconciler, slot):
        return reconciler.has_local_data or not waits_for_node(newest)
    probation = probation_ns(reconciler.txn, wanted[0], reconciler.differs_from(wanted[0]))
    return bool(probation) and reconciler.must_wait(proven_since_ns(wanted[0]) + probation)


def was_failing(reconciler: ServiceReconciler, slot: Slot, at_ns: int) -> bool:
    """Say whether the slot is down, and was down after a failure at that time already."""
    earlier = [task for task in slot.tasks.values() if created_ns(task) <= at_ns]
    if not earlier or not is_down(reconciler, slot):
        return False
    then = max(earlier, key=lambda task: (created_ns(task), is_live(task)))
    if is_failure(then.status) and ns(then.status.timestamp) <= at_ns:
        return True
    if then.status.unready and ns(then.status.readiness_changed_at) <= at_ns:
        return True
    probation = probation_ns(reconciler.txn, then, reconciler.differs_from(then))
    has_run = was_proven(then)
    return bool(probation) and (not has_run or proven_since_ns(then) + probation > at_ns)


def awaits_readiness(slot: Slot) -> bool:
    """Say whether the slot's tasks have a readiness check, which none of them has passed yet."""
    return all(
        task.spec.container.healthcheck.readiness and task.status.state < TASK_STATE_RUNNING for task in slot.wanted()
    )


def _is_first_start(task: Task) -> bool:
    return is_live(task) and not (task.replaces or task.status.unready or was_proven(task))

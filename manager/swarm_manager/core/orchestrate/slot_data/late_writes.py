"""A node may report a task's first write when its successor exists already: it saved as it stopped, or was cut off."""

from collections.abc import Callable, Iterable

from swarm_api.objects_pb2 import Task
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN

from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, created_ns, slot_key
from swarm_manager.core.orchestrate.slots.slot_release import fallback_revision, new_fallback
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.times import ns


def precedence(task: Task) -> tuple[int, int, str]:
    """Order tasks by whose data count: the one in service, one that is to replace it, then the latest that ended."""
    return (0, created_ns(task), task.id) if is_wanted(task) else (1, -created_ns(task), task.id)


def was_succeeded(task: Task, of_slot: Iterable[Task]) -> bool:
    """Say whether a task began to run after this one's last report."""
    ended_ns = ns(task.status.timestamp)
    return not is_live(task) and any(ns(other.status.running_since) > ended_ns for other in of_slot)


def replace_successors(reconciler: ServiceReconciler, task: Task, data: str, lacks: Callable[[Task], bool]) -> None:
    """Stop the slot's later tasks that lack these data. If this one is still in service, its update begins again."""
    slot = reconciler.slot(slot_key(task))
    wanted = slot.wanted()
    later = wanted[wanted.index(task) + 1 :] if task in wanted else wanted
    lacking = list(filter(lacks, later))
    for other in lacking:
        reconciler.set_desired(slot, other, TASK_STATE_SHUTDOWN)
    if lacking and not slot.wanted() and not reconciler.service.pending_delete:
        last = lacking[-1]
        successor = reconciler.create(slot, task, ns(last.start_after), is_update=not reconciler.is_outdated(last))
        is_of_fallback = last.fallback.release == reconciler.release_of(task) != reconciler.release_of(successor)
        if is_of_fallback and fallback_revision(reconciler.txn, reconciler.service, last):
            release = last.fallback.release
            fallback = new_fallback(reconciler.service, release, data, successor.spec, task.spec)
            successor.fallback.CopyFrom(fallback)

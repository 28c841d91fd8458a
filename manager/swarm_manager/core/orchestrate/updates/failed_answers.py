"""What follows for an update once the leader has found that its new tasks answer requests with errors.

The leader decides that in `overview/release_trial.py`, and stores it in the update's status.
"""

from swarm_api.objects_pb2 import Service, Task

from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, created_ns
from swarm_manager.core.orchestrate.specs.spec_changes import monitor_ns
from swarm_manager.core.state.objects import proven_since_ns, was_proven
from swarm_manager.core.state.times import ns


def is_failed_by_answers(service: Service) -> bool:
    """Say whether the present attempt of the update has failed for its answers. A rollback never has."""
    status = service.update_status
    return ns(status.answers_failed_at) > max(ns(status.started_at), ns(status.resumed_at))


def has_failed_answers(service: Service, task: Task) -> bool:
    """Say whether that failure covers this task of the update: it served by then."""
    if not is_failed_by_answers(service) or not was_proven(task):
        return False
    return proven_since_ns(task) <= ns(service.update_status.answers_failed_at)


def held_until_ns(reconciler: ServiceReconciler) -> int:
    """Return until when the update begins no slot and does not complete.

    A slot may have kept its failed task. After a resume, that is monitored once more.
    """
    status = reconciler.service.update_status
    until_ns, resumed_ns = ns(status.in_doubt_until), ns(status.resumed_at)
    if not ns(status.started_at) < ns(status.answers_failed_at) <= resumed_ns:
        return until_ns
    wanted = (task for slot in reconciler.slots.values() for task in slot.wanted())
    if any(created_ns(task) < resumed_ns and not reconciler.is_outdated(task) for task in wanted):
        return max(until_ns, resumed_ns + monitor_ns(reconciler.service))
    return until_ns

"""Stores the state of an update, with all that its beginning and its end entail."""

from swarm_api.objects_pb2 import OBJECT_KIND_SERVICE, UpdateStatus

from swarm_manager.core.orchestrate.dependencies.graph import restarted_with
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, created_ns
from swarm_manager.core.orchestrate.slots.restart import ask_for_restart
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import PAUSED, UNDER_WAY


def set_update_status(
    reconciler: ServiceReconciler,
    state: UpdateStatus.State.ValueType,
    message: str,
    *,
    starts: bool = False,
    continues: bool = False,
) -> None:
    """Set the update's state. It ends the update unless the update `starts`, `continues` or is paused."""
    new = copy_of(reconciler.service)
    status = new.update_status
    status.state = state
    status.message = message
    status.failed = state in PAUSED  # the planner pauses only after a failure; a user's pause is set elsewhere
    status.ClearField("completed_at")
    if not continues:
        status.ClearField("in_doubt_until")
        status.ClearField("awaits_images_of")
    if starts:
        status.started_at.CopyFrom(reconciler.txn.now)
        status.ClearField("resumed_at")
        status.ignores_budget = False
    elif state not in PAUSED and not continues:
        status.completed_at.CopyFrom(reconciler.txn.now)
        new.ClearField("canary")
        if not new.rollout.stalled:
            del new.rollout.held[:]
    if state not in (*PAUSED, *UNDER_WAY):
        status.ignores_budget = False
        new.ClearField("restart_asked_at")
        new.ClearField("spares_dependents")
    spares_dependents = reconciler.service.spares_dependents
    reconciler.service = new
    reconciler.txn.put(OBJECT_KIND_SERVICE, new)
    if new.update_status.HasField("completed_at") and not spares_dependents:
        _restart_dependents(reconciler)


def _restart_dependents(reconciler: ServiceReconciler) -> None:
    """Restart the services that want that after this one's tasks were replaced, unless theirs are newer."""
    txn, service = reconciler.txn, reconciler.service
    began_ns = ns(service.update_status.started_at)
    for dependent in restarted_with(txn, service):
        if any(is_live(task) and created_ns(task) < began_ns for task in txn.tasks_of_service(dependent.id).values()):
            ask_for_restart(txn, dependent, service.update_status.started_at)

"""Tries the scheduler on a working copy, so that a prediction follows its rules and counts what fills up."""

from collections.abc import Iterable
from itertools import count

from swarm_api.objects_pb2 import OBJECT_KIND_TASK, Service, Task
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN

from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler
from swarm_manager.core.schedule.pipeline import place
from swarm_manager.core.schedule.ways_out import way_out
from swarm_manager.core.state.objects import is_assigned
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import timestamp


def without_place(view: View, tasks: Iterable[Task]) -> dict[str, str]:
    """Replace these tasks on trial.  Return the ids of those that no node would take, each with the reason."""
    txn = _working_copy(view)
    replacements = {}
    for task in tasks:
        txn.set_status(txn.set_desired(task, TASK_STATE_SHUTDOWN), TASK_STATE_SHUTDOWN, "")
        new = replacements[task.id] = txn.copy_task(task, next(txn.fresh_ids))
        new.node_id, new.desired_state = "", TASK_STATE_RUNNING
        new.ClearField("status")
        txn.put(OBJECT_KIND_TASK, new)
    place(txn, replacements.values())
    tried = {task_id: txn.tasks[new.id] for task_id, new in replacements.items()}
    # The advice is for a task that waits already.
    return {
        task_id: new.status.err.removesuffix(way_out(txn, new)).rstrip()
        for task_id, new in tried.items()
        if not is_assigned(new)
    }


def reconciler_on_trial(view: View, service: Service) -> ServiceReconciler:
    """Return the service as the planner sees it, on a working copy."""
    return ServiceReconciler(_working_copy(view), service)


def _working_copy(view: View) -> PlanningTransaction:
    return PlanningTransaction(view, timestamp(view.clock_ns), (f"trial{number}" for number in count()))

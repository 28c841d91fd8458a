"""Which tasks are ended for a failing health check, in a compose file without `deploy.restart_policy`.

Theory of operation
    docker compose ends no container for that, and the program may just be busy.  So the last replica that serves gets
    five minutes, and keeps its traffic.  Only the leader knows which one is the last.  Nodes therefore report such a
    task and let it run, until this pass has it ended.  A node without a leader ends none: nothing could replace it.

    What may be a migration is never ended: it often has the check of the server whose image it shares, and cannot pass.

    The time counts from the leader's record of the first failure, so no restart of a worker or manager changes it.
"""

from swarm_api.objects_pb2 import OBJECT_KIND_TASK, Service, Task
from swarm_api.states import fails_checks, is_wanted
from swarm_api.types_pb2 import RESTART_ORIGIN_SPEC

from swarm_manager.core.orchestrate.slots.early_checks import monitored_since_ns
from swarm_manager.core.orchestrate.specs.roles import may_be_migration
from swarm_manager.core.orchestrate.specs.spec_changes import monitor_ns
from swarm_manager.core.state.objects import is_live, was_proven
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.times import SECOND_NS, ns

_PATIENCE_NS = 300 * SECOND_NS
_LOOK_AGAIN_NS = 5 * SECOND_NS  # the start of a further replica causes no plan


def judge_failing_checks(txn: PlanningTransaction, service: Service) -> None:
    """Tell the nodes of the service's tasks what to do about a failing health check."""
    is_patient = service.restart_origin != RESTART_ORIGIN_SPEC
    tasks = txn.tasks_of_service(service.id).values()
    judged = [task for task in tasks if (is_patient or task.on_unhealthy) and is_live(task) and is_wanted(task)]
    failing = {task.id for task in judged if is_patient and fails_checks(task.status)}
    to_end = failing - {_spare_last(txn, service, judged)} if failing and not may_be_migration(txn, service) else set()
    for task in judged:
        if not is_patient:
            order = Task.ON_UNHEALTHY_END
        elif task.id in to_end:
            order = Task.ON_UNHEALTHY_END_NOW
        else:
            order = Task.ON_UNHEALTHY_REPORT
        if task.on_unhealthy != order:
            changed = txn.copy_task(task)
            changed.on_unhealthy = order
            txn.put(OBJECT_KIND_TASK, changed)


def _spare_last(txn: PlanningTransaction, service: Service, tasks: list[Task]) -> str:
    """Return the id of the failing task that runs on, if any: of those on nodes that are up, the last to fail."""
    established = [task for task in tasks if fails_checks(task.status) and _had_worked(service, task)]
    if not established or any(map(txn.is_ready, tasks)):
        return ""
    last = max(established, key=lambda task: (not txn.node_is_gone(task.node_id), _failing_since_ns(task), task.id))
    ends_ns = _failing_since_ns(last) + _PATIENCE_NS
    if txn.now_ns >= ends_ns:
        return ""
    txn.wake(service.id, min(ends_ns, txn.now_ns + _LOOK_AGAIN_NS))
    return last.id


def _had_worked(service: Service, task: Task) -> bool:
    """Say whether the task was proven, and past its `monitor` time, when its check began to fail."""
    return was_proven(task) and _failing_since_ns(task) - monitored_since_ns(task) > monitor_ns(service)


def _failing_since_ns(task: Task) -> int:
    return ns(task.status.readiness_changed_at)

"""Start order: tasks wait until the services that theirs depends on are ready.

This holds for the first tasks of a service, for all that come after none was left, and for an update: with a new
version of both, the dependency comes first.  While other tasks of the service run, replacements of failed or lost ones
do not wait: a dependency that is down for a moment must not keep them from starting.

A task on a node that is down counts for neither rule, and one that may have ended unnoticed is asked (`roll_call`).
"""

from collections.abc import Callable, Iterable

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.states import is_failure, is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_NEW,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    RestartPolicy,
)

from swarm_manager.core.orchestrate.jobs import job_progress
from swarm_manager.core.orchestrate.roll_call import RollCall
from swarm_manager.core.orchestrate.spec_changes import AUTOMATIC_ROLLBACK, ROLLING_BACK
from swarm_manager.core.orchestrate.task_template import or_superseded, outdated_test
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

#: Says whether any of these tasks can be relied on to be as its status says.
_FindsAny = Callable[[list[Task]], bool]

_WORDS = {
    ServiceDependency.CONDITION_STARTED: "start",
    ServiceDependency.CONDITION_HEALTHY: "be running and healthy",
    ServiceDependency.CONDITION_COMPLETED: "complete",
}


def waits_for(txn: PlanningTransaction, service: Service) -> str:
    """What the service's new tasks wait for, as a sentence; empty if they may start."""
    if not service.spec.depends_on:
        return ""
    tasks = list(txn.tasks_of_service(service.id).values())
    finds_any = RollCall(txn, service.id).finds_any
    if finds_any([task for task in tasks if _is_active(txn, task)]):
        return ""
    has_run = any(task.status.HasField("running_since") for task in tasks)
    if _is_rolling_back(service) and has_run:  # its old task is gone: do not wait for what will not run again
        awaited = (d for d in service.spec.depends_on if not _is_one_shot(d) or _runs_again_for(txn, d, service))
        return _first_missing(txn, awaited, finds_any)
    return _undone_one_shot(txn, service) or _first_missing(txn, service.spec.depends_on, finds_any)


def update_waits_for(view: View, service: Service) -> str:
    """What an update or a rollback waits for before it replaces tasks, as a sentence; empty if it may go on.

    A rollback is a repair, so it waits only for the one-shots that run again with it.
    """
    if _is_rolling_back(service):
        return _first_missing(view, (d for d in service.spec.depends_on if _runs_again_for(view, d, service)))
    return _undone_one_shot(view, service) or _first_missing(view, service.spec.depends_on)


def _is_active(view: View, task: Task) -> bool:
    """Whether the task runs or is on its way to, on a node that is up."""
    is_released = is_live(task) and is_assigned(task) and task.desired_state == TASK_STATE_RUNNING
    return is_released and not task.status.container.exited and not view.node_is_gone(task.node_id)


def _was_given_up(view: View, task: Task) -> bool:
    return is_live(task) and not is_wanted(task) and view.node_is_gone(task.node_id)


def _undone_one_shot(view: View, service: Service) -> str:
    """Name a one-shot that failed and was rolled back during the service's update: its old version is not enough."""
    if service.update_status.state != UpdateStatus.STATE_UPDATING:
        return ""
    for dependency in filter(_is_one_shot, service.spec.depends_on):
        one_shot = view.referred_to(SERVICE, dependency.service)
        if one_shot is None or dependency.optional or one_shot.spec_changed_by != AUTOMATIC_ROLLBACK:
            continue
        undoing = one_shot.update_status
        if undoing.state in ROLLING_BACK and ns(undoing.started_at) >= ns(service.update_status.started_at):
            return (
                f"Waits for service {dependency.service}, which failed and was rolled back: "
                "deploy a new version of it, roll this service back, or go on with its old version: "
                f"'swarm-cli service restart {one_shot.spec.annotations.name}'."
            )
    return ""


def _is_rolling_back(service: Service) -> bool:
    return service.update_status.state == UpdateStatus.STATE_ROLLBACK_STARTED


def _is_one_shot(dependency: ServiceDependency) -> bool:
    return dependency.condition == ServiceDependency.CONDITION_COMPLETED


def _runs_again_for(view: View, dependency: ServiceDependency, rolled_back: Service) -> bool:
    service = view.referred_to(SERVICE, dependency.service)
    if service is None or not _is_one_shot(dependency):
        return False
    return _is_rolling_back(service) or ns(service.meta.updated_at) >= ns(rolled_back.update_status.started_at)


def _first_missing(view: View, dependencies: Iterable[ServiceDependency], finds_any: _FindsAny = bool) -> str:
    """The first dependency that is not ready with its current version, as a sentence; empty: all are."""
    return next((reason for dependency in dependencies if (reason := _missing(view, dependency, finds_any))), "")


def _missing(view: View, dependency: ServiceDependency, finds_any: _FindsAny) -> str:
    service = view.referred_to(SERVICE, dependency.service)
    if service is None or service.pending_delete:
        return "" if dependency.optional else f"Waits for service {dependency.service}, which does not exist."
    if _meets(view, service, dependency.condition, finds_any) or (dependency.optional and _has_failed(view, service)):
        return ""
    return f"Waits for service {dependency.service} to {_WORDS[dependency.condition]}."


def _has_failed(view: View, service: Service) -> bool:
    stays_down = service.spec.task.restart.condition == RestartPolicy.CONDITION_NONE
    statuses = (task.status for task in _present_run(view, service))
    return any(is_failure(status) or (status.interrupted and stays_down) for status in statuses)


def _present_run(view: View, service: Service) -> list[Task]:
    """The tasks that say how the service fares with its present spec."""
    is_earlier = or_superseded(service, outdated_test(view, service))
    tasks = view.tasks_of_service(service.id).values()
    if is_job(service.spec):
        return [task for task in tasks if task.job_iteration.index == service.job_iteration.index]
    is_update_due = not service.HasField("update_status") and any(map(is_earlier, filter(is_wanted, tasks)))
    return [task for task in tasks if not is_earlier(task) and (is_wanted(task) or not is_update_due)]


def _meets(
    view: View, service: Service, condition: ServiceDependency.Condition.ValueType, finds_any: _FindsAny
) -> bool:
    if condition == ServiceDependency.CONDITION_COMPLETED and is_job(service.spec):
        job = job_progress(view, service)
        return job.completed >= job.wanted
    if service.spec.WhichOneof("mode") == "replicated" and not service.spec.replicated.replicas:
        return True
    current = _present_run(view, service)
    if condition == ServiceDependency.CONDITION_COMPLETED:
        states = [task.status.state for task in current if not _was_given_up(view, task)]
        return TASK_STATE_COMPLETE in states and not any(TASK_STATE_NEW < s < TASK_STATE_COMPLETE for s in states)
    active = [task for task in current if _is_active(view, task)]
    if condition == ServiceDependency.CONDITION_HEALTHY:
        return finds_any([task for task in active if task.status.state == TASK_STATE_RUNNING])
    has_finished = any(is_wanted(task) and task.status.state == TASK_STATE_COMPLETE for task in current)
    return has_finished or finds_any([task for task in active if task.status.state >= TASK_STATE_STARTING])

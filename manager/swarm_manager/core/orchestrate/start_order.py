"""Start order: tasks wait until the services that theirs depends on are ready.

This holds for the first tasks of a service, for all that come after none was left, and for an update: with a new
version of both, the dependency comes first.  While other tasks of the service run, replacements of failed or lost ones
do not wait: a dependency that is down for a moment must not keep them from starting.
"""

from collections.abc import Iterable

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)

from swarm_manager.core.orchestrate.jobs import job_progress
from swarm_manager.core.orchestrate.task_template import or_superseded, outdated_test
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_STARTED = frozenset({TASK_STATE_STARTING, TASK_STATE_RUNNING, TASK_STATE_COMPLETE})
_WORDS = {
    ServiceDependency.CONDITION_STARTED: "start",
    ServiceDependency.CONDITION_HEALTHY: "be running and healthy",
    ServiceDependency.CONDITION_COMPLETED: "complete",
}


def waits_for(view: View, service: Service) -> str:
    """What the service's new tasks wait for, as a sentence; empty if they may start."""
    if not service.spec.depends_on:
        return ""
    tasks = view.tasks_of_service(service.id).values()
    if any(is_live(task) and is_assigned(task) and task.desired_state == TASK_STATE_RUNNING for task in tasks):
        return ""
    has_run = any(task.status.HasField("running_since") for task in tasks)
    if _is_rolling_back(service) and has_run:  # its old task is gone: do not wait for what will not run again
        awaited = (d for d in service.spec.depends_on if not _is_one_shot(d) or _runs_again_for(view, d, service))
        return _first_missing(view, awaited)
    return _first_missing(view, service.spec.depends_on)


def update_waits_for(view: View, service: Service) -> str:
    """What an update or a rollback waits for before it replaces tasks, as a sentence; empty if it may go on.

    A rollback is a repair, so it waits only for the one-shots that run again with it.
    """
    if _is_rolling_back(service):
        return _first_missing(view, (d for d in service.spec.depends_on if _runs_again_for(view, d, service)))
    return _first_missing(view, service.spec.depends_on)


def _is_rolling_back(service: Service) -> bool:
    return service.update_status.state == UpdateStatus.STATE_ROLLBACK_STARTED


def _is_one_shot(dependency: ServiceDependency) -> bool:
    return dependency.condition == ServiceDependency.CONDITION_COMPLETED


def _runs_again_for(view: View, dependency: ServiceDependency, rolled_back: Service) -> bool:
    service = view.referred_to(SERVICE, dependency.service)
    if service is None or not _is_one_shot(dependency):
        return False
    return _is_rolling_back(service) or ns(service.meta.updated_at) >= ns(rolled_back.update_status.started_at)


def _first_missing(view: View, dependencies: Iterable[ServiceDependency]) -> str:
    """The first dependency that is not ready with its current version, as a sentence; empty: all are."""
    return next((reason for dependency in dependencies if (reason := _missing(view, dependency))), "")


def _missing(view: View, dependency: ServiceDependency) -> str:
    service = view.referred_to(SERVICE, dependency.service)
    if service is None or service.pending_delete:
        return "" if dependency.optional else f"Waits for service {dependency.service}, which does not exist."
    if _meets(view, service, dependency.condition) or (dependency.optional and _has_failed(view, service)):
        return ""
    return f"Waits for service {dependency.service} to {_WORDS[dependency.condition]}."


def _has_failed(view: View, service: Service) -> bool:
    return any(task.status.state in (TASK_STATE_FAILED, TASK_STATE_REJECTED) for task in _present_run(view, service))


def _present_run(view: View, service: Service) -> list[Task]:
    """The tasks that say how the service fares with its present spec."""
    is_earlier = or_superseded(service, outdated_test(view, service))
    tasks = view.tasks_of_service(service.id).values()
    if is_job(service.spec):
        return [task for task in tasks if task.job_iteration.index == service.job_iteration.index]
    is_update_due = not service.HasField("update_status") and any(map(is_earlier, filter(is_wanted, tasks)))
    return [task for task in tasks if not is_earlier(task) and (is_wanted(task) or not is_update_due)]


def _meets(view: View, service: Service, condition: ServiceDependency.Condition.ValueType) -> bool:
    if condition == ServiceDependency.CONDITION_COMPLETED and is_job(service.spec):
        job = job_progress(view, service)
        return job.completed >= job.wanted
    if service.spec.WhichOneof("mode") == "replicated" and not service.spec.replicated.replicas:
        return True
    current = _present_run(view, service)
    states = [task.status.state for task in current]
    if condition == ServiceDependency.CONDITION_COMPLETED:
        return TASK_STATE_COMPLETE in states and not any(TASK_STATE_NEW < s < TASK_STATE_COMPLETE for s in states)
    states = [task.status.state for task in current if task.desired_state <= TASK_STATE_RUNNING]
    if condition == ServiceDependency.CONDITION_HEALTHY:
        return TASK_STATE_RUNNING in states
    return any(state in _STARTED for state in states)

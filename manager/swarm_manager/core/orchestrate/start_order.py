"""Start order: tasks wait until the services that theirs depends on are ready.

This holds for the first tasks of a service, for all that come after none was left, and for an update: with a new
version of both, the dependency comes first.  While other tasks of the service run, replacements of failed or lost ones
do not wait: a dependency that is down for a moment must not keep them from starting.
"""

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_job
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)

from swarm_manager.core.orchestrate.jobs import job_progress
from swarm_manager.core.orchestrate.task_template import outdated_test
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View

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
    return missing_dependency(view, service)


def missing_dependency(view: View, service: Service) -> str:
    """The first dependency that is not ready with its current version, as a sentence; empty: all are."""
    return next((reason for d in service.spec.depends_on if (reason := _missing(view, d))), "")


def _missing(view: View, dependency: ServiceDependency) -> str:
    service = view.referred_to(SERVICE, dependency.service)
    if service is None or service.pending_delete:
        return "" if dependency.optional else f"Waits for service {dependency.service}, which does not exist."
    if _meets(view, service, dependency.condition) or (dependency.optional and _has_failed(view, service)):
        return ""
    return f"Waits for service {dependency.service} to {_WORDS[dependency.condition]}."


def _has_failed(view: View, service: Service) -> bool:
    is_outdated = outdated_test(view, service)
    tasks = view.tasks_of_service(service.id).values()
    return any(
        task.status.state in (TASK_STATE_FAILED, TASK_STATE_REJECTED) and not is_outdated(task) for task in tasks
    )


def _meets(view: View, service: Service, condition: ServiceDependency.Condition.ValueType) -> bool:
    if condition == ServiceDependency.CONDITION_COMPLETED and is_job(service.spec):
        job = job_progress(view, service)
        return job.completed >= job.wanted
    if service.spec.WhichOneof("mode") == "replicated" and not service.spec.replicated.replicas:
        return True
    is_outdated = outdated_test(view, service)
    current = [task for task in view.tasks_of_service(service.id).values() if not is_outdated(task)]
    states = [task.status.state for task in current]
    if condition == ServiceDependency.CONDITION_COMPLETED:
        return TASK_STATE_COMPLETE in states and not any(TASK_STATE_NEW < s < TASK_STATE_COMPLETE for s in states)
    states = [task.status.state for task in current if task.desired_state <= TASK_STATE_RUNNING]
    if condition == ServiceDependency.CONDITION_HEALTHY:
        return TASK_STATE_RUNNING in states
    return any(state in _STARTED for state in states)

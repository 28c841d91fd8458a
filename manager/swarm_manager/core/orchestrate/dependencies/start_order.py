"""Start order: tasks wait until the services that theirs depends on are ready.

No task of a release starts before it is *admitted*: its own dependencies (`own_dependencies`) have succeeded once.

After that the order holds for an update, and for tasks that come after none was left.  While other tasks of the service
run, replacements of failed or lost ones do not wait: a dependency that is down for a moment must not keep them from
starting.  Nor must a later deploy that failed, so they take any version of a dependency, and need no one-shot again.

A task on a node that is down counts for neither rule, and one that may have ended unnoticed is asked (`roll_call`).
"""

from collections.abc import Callable, Iterable, Iterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.states import is_failure, is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_NEW,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    RestartPolicy,
)

from swarm_manager.core.orchestrate.dependencies.failed_dependencies import accepts_old_dependency, has_fallen_back
from swarm_manager.core.orchestrate.dependencies.missing_images import awaited_image, service_without_image
from swarm_manager.core.orchestrate.dependencies.own_dependencies import taken_back, with_new_releases
from swarm_manager.core.orchestrate.dependencies.unproven_dependencies import unproven_dependency
from swarm_manager.core.orchestrate.slots.roll_call import RollCall
from swarm_manager.core.orchestrate.specs.task_template import or_superseded, outdated_test
from swarm_manager.core.orchestrate.workloads.jobs import job_progress
from swarm_manager.core.releases import (
    held_revisions,
    is_admitted,
    release_of,
    release_of_task,
    waiting_entry,
)
from swarm_manager.core.state.objects import is_assigned, is_healthy, is_live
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


class StartOrder:
    """Decides for the unassigned tasks of one plan, once for all that are alike."""

    def __init__(self, txn: PlanningTransaction) -> None:
        self._txn = txn
        self._reasons: dict[tuple[str, int, bool], str] = {}

    def reason(self, task: Task) -> str:
        """Return what the task waits for, as a sentence; empty if it may start."""
        key = (task.service_id, task.spec_version.index, _is_replacement(self._txn, task))
        if key not in self._reasons:
            service = self._txn.services.get(task.service_id)
            self._reasons[key] = "" if service is None else waits_for(self._txn, service, task)
        return self._reasons[key]


def waits_for(txn: PlanningTransaction, service: Service, task: Task | None = None) -> str:
    """What a new task waits for, by default a first one of the present spec, as a sentence; empty if it may start."""
    if not service.spec.depends_on and not service.rollout.waiting:
        return ""
    service = with_new_releases(txn, service)
    dependencies, present = service.spec.depends_on, release_of(service.spec)
    release = present if task is None else release_of_task(task)
    finds_any = RollCall(txn, service.id).finds_any
    if waiting_entry(service, release) is not None:
        if release != present:
            return "Waits to be replaced, because the dependencies of its version never succeeded."
        return taken_back(txn, service) or _first_missing(txn, dependencies, finds_any)
    if finds_any([other for other in txn.tasks_of_service(service.id).values() if _is_active(txn, other)]):
        return ""
    held = held_revisions(service).get(release)
    carries_on = service.spec.HasField("schedule") or (task is not None and _is_replacement(txn, task))
    if held is None and not carries_on:
        return _first_missing(txn, dependencies, finds_any)
    own = dependencies if held is None else held.spec.depends_on
    lasting = (dependency for dependency in dependencies if dependency in own and not _is_one_shot(dependency))
    return _first_missing(txn, lasting, finds_any, any_version=True)


def update_waits_for(view: View, service: Service) -> str:
    """What an update or a rollback waits for before it replaces tasks, as a sentence; empty if it may go on.

    A rollback to a release that was admitted is a repair, so it waits only for the one-shots that run again with it,
    and only until they end: an old migration may refuse a newer schema.
    """
    if _is_rolling_back(service) and is_admitted(service, service.spec):
        return _first_missing(view, (d for d in service.spec.depends_on if _runs_again_for(view, d, service)))
    awaited = (need for need in service.spec.depends_on if not accepts_old_dependency(view, service, need))
    reason = taken_back(view, service) or awaited_image(view, service) or _first_missing(view, awaited)
    return reason or unproven_dependency(view, service)


def blocking_service(view: View, service: Service) -> Service | None:
    """Return the failed service for which this one's update or first tasks wait, also by way of others."""
    seen = {service.id}
    unvisited = [service]
    while unvisited:
        waiting = unvisited.pop()
        is_updating = waiting.update_status.state == UpdateStatus.STATE_UPDATING
        if is_updating and (stuck := service_without_image(view, waiting)) is not None:
            return stuck
        for needed in _awaited_dependencies(view, waiting):
            if needed.update_status.failed or _is_failing(view, needed):
                return needed
            if needed.id not in seen:
                seen.add(needed.id)
                unvisited.append(needed)
    return None


def runs_once(view: View, service: Service) -> bool:
    """Say whether the service is like a migration: others wait for its end, and do not call it."""
    name = name_of(service)
    needs = (need for key in view.dependents.get(name, ()) for need in view.services[key].spec.depends_on)
    return is_job(service.spec) or any(
        need.service == name and need.condition == need.CONDITION_COMPLETED for need in needs
    )


def _awaited_dependencies(view: View, service: Service) -> Iterator[Service]:
    """Yield the dependencies without which the service's present release does not start."""
    if not service.spec.depends_on or _is_rolling_back(service):
        return
    if is_admitted(service, service.spec) and not service.rollout.stalled:
        return
    for dependency in service.spec.depends_on:
        needed = view.referred_to(SERVICE, dependency.service)
        if needed is None or accepts_old_dependency(view, service, dependency):
            continue
        if _missing(view, dependency, bool, any_version=False):
            yield needed


def _is_failing(view: View, service: Service) -> bool:
    """Say whether the service has failed for good, or the latest try of a slot has."""
    if is_job(service.spec):
        return job_progress(view, service).failed > 0
    present = {task.id: task for task in _present_run(view, service)}
    wanted = filter(is_wanted, present.values())
    latest = (present.get(task.replaces, task) if is_live(task) else task for task in wanted)
    return any(is_failure(task.status) for task in latest)


def _is_replacement(view: View, task: Task) -> bool:
    """Say whether the task carries on for another. After a stop, that of a global service only follows one."""
    if task.slot or not task.replaces:
        return bool(task.replaces)
    previous = view.tasks.get(task.replaces)
    return previous is not None and previous.status.state != TASK_STATE_SHUTDOWN


def _is_active(view: View, task: Task) -> bool:
    """Whether the task runs or is on its way to, on a node that is up."""
    is_released = is_live(task) and is_assigned(task) and task.desired_state == TASK_STATE_RUNNING
    return is_released and not task.status.container.exited and not view.node_is_gone(task.node_id)


def _was_given_up(view: View, task: Task) -> bool:
    return is_live(task) and not is_wanted(task) and view.node_is_gone(task.node_id)


def _is_rolling_back(service: Service) -> bool:
    return service.update_status.state == UpdateStatus.STATE_ROLLBACK_STARTED


def _is_one_shot(dependency: ServiceDependency) -> bool:
    return dependency.condition == ServiceDependency.CONDITION_COMPLETED


def _runs_again_for(view: View, dependency: ServiceDependency, rolled_back: Service) -> bool:
    service = view.referred_to(SERVICE, dependency.service)
    if service is None or not _is_one_shot(dependency) or _has_failed(view, service):
        return False
    return _is_rolling_back(service) or ns(service.meta.updated_at) >= ns(rolled_back.update_status.started_at)


def _first_missing(
    view: View, dependencies: Iterable[ServiceDependency], finds_any: _FindsAny = bool, *, any_version: bool = False
) -> str:
    """The first dependency that is not ready, by default with its current version, as a sentence; empty: all are."""
    reasons = (_missing(view, dependency, finds_any, any_version=any_version) for dependency in dependencies)
    return next(filter(None, reasons), "")


def _missing(view: View, dependency: ServiceDependency, finds_any: _FindsAny, *, any_version: bool) -> str:
    service = view.referred_to(SERVICE, dependency.service)
    if service is None or service.pending_delete:
        return "" if dependency.optional else f"Waits for service {dependency.service}, which does not exist."
    if _meets(view, service, dependency.condition, finds_any) or (dependency.optional and _has_failed(view, service)):
        return ""
    if any_version and _earlier_version_meets(view, service, dependency.condition, finds_any):
        return ""
    if not any_version and has_fallen_back(view, service):
        return f"Waits for service {dependency.service}, whose update has failed: deploy a corrected version of it."
    return f"Waits for service {dependency.service} to {_WORDS[dependency.condition]}."


def _earlier_version_meets(
    view: View, service: Service, condition: ServiceDependency.Condition.ValueType, finds_any: _FindsAny
) -> bool:
    earlier = list(filter(outdated_test(view, service), view.tasks_of_service(service.id).values()))
    is_one_shot = is_job(service.spec) or any(task.status.state == TASK_STATE_COMPLETE for task in earlier)
    if condition == ServiceDependency.CONDITION_STARTED and is_one_shot:
        return True
    if condition == ServiceDependency.CONDITION_HEALTHY:
        earlier = [task for task in earlier if not task.status.unready]
    return finds_any([task for task in earlier if _is_active(view, task) and task.status.state == TASK_STATE_RUNNING])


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
        return finds_any(list(filter(is_healthy, active)))
    has_finished = any(is_wanted(task) and task.status.state == TASK_STATE_COMPLETE for task in current)
    return has_finished or finds_any([task for task in active if task.status.state >= TASK_STATE_STARTING])

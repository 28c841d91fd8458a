"""Whether a dependency meets its condition: it has started, is healthy, or has completed."""

from collections.abc import Callable, Iterable, Iterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.spec.service_actions import was_stopped_after_success
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.states import is_failure, is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_NEW,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    RestartPolicy,
)

from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.orchestrate.dependencies.blocker import Blocker, BlockerKind
from swarm_manager.core.orchestrate.slots.single_runs import earlier_run, is_only_run
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped_as_done, is_skipped_as_failed
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing
from swarm_manager.core.orchestrate.specs.task_template import or_superseded, outdated_test
from swarm_manager.core.orchestrate.workloads.jobs import job_progress
from swarm_manager.core.releases import is_admitted
from swarm_manager.core.state.objects import is_assigned, is_healthy, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

#: Says whether any of these tasks can be relied on to be as its status says.
_FindsAny = Callable[[list[Task]], bool]

_KIND_OF_CONDITION = {
    ServiceDependency.CONDITION_STARTED: BlockerKind.NOT_STARTED,
    ServiceDependency.CONDITION_HEALTHY: BlockerKind.NOT_HEALTHY,
    ServiceDependency.CONDITION_COMPLETED: BlockerKind.NOT_COMPLETED,
}


def unmet_conditions(
    view: View, dependencies: Iterable[ServiceDependency], finds_any: _FindsAny = bool, *, any_version: bool = False
) -> Iterator[Blocker]:
    """Yield the dependencies that are not ready. Only their present versions count, unless `any_version` is set."""
    for dependency in dependencies:
        needed = view.referred_to(SERVICE, dependency.service)
        if kind := _why_unmet(view, dependency, needed, finds_any, any_version=any_version):
            if needed is not None and kind is BlockerKind.NOT_COMPLETED:
                yield from unfinished_runs(view, needed)
            yield Blocker(kind, dependency.service, needed)


def unfinished_runs(view: View, service: Service) -> Iterator[Blocker]:
    """Yield the earlier run of a one-shot, if its next one waits for that."""
    if (task := earlier_run(view, service)) is not None:
        yield Blocker(BlockerKind.EARLIER_RUN, name_of(service), service, task)


def _why_unmet(
    view: View, dependency: ServiceDependency, needed: Service | None, finds_any: _FindsAny, *, any_version: bool
) -> BlockerKind | None:
    if needed is None or needed.pending_delete:
        return None if dependency.optional else BlockerKind.ABSENT
    if _meets(view, needed, dependency.condition, finds_any) or (dependency.optional and has_failed_task(view, needed)):
        return None
    if any_version and _any_version_meets(view, needed, dependency.condition, finds_any):
        return None
    if not any_version and has_fallen_back(view, needed):
        return BlockerKind.FELL_BACK
    return _KIND_OF_CONDITION[dependency.condition]


def has_fallen_back(view: View, service: Service) -> bool:
    """Say whether the service's update has failed, and left all slots with an earlier release."""
    if not service.update_status.failed:
        return False
    wanted = list(filter(is_wanted, view.tasks_of_service(service.id).values()))
    return bool(wanted) and all(map(outdated_test(view, service), wanted))


def accepts_old_dependency(view: View, service: Service, dependency: ServiceDependency) -> bool:
    """Say whether the service's update or restart takes the earlier release of a dependency that has fallen back.

    An update that came with the failed one may need it, so it waits or goes back too. One that a user has asked for
    since then goes on with the release that runs.
    """
    needed = view.referred_to(SERVICE, dependency.service)
    if needed is None or not has_fallen_back(view, needed):
        return False
    if service.HasField("restart_asked_at") and not service.rollout.held:
        return True
    earlier = next((revision for revision in service.history if is_replacing(revision.spec, service.spec)), None)
    if (
        earlier is None
        or not is_admitted(service, earlier.spec)
        or dependency.condition == dependency.CONDITION_COMPLETED
    ):
        return False
    is_outdated = outdated_test(view, needed)
    tries_ns = [ns(task.meta.created_at) for task in view.tasks_of_service(needed.id).values() if not is_outdated(task)]
    return bool(tries_ns) and ns(earlier.replaced_at) > max(tries_ns)


def is_failing(view: View, service: Service) -> bool:
    """Say whether the service has failed for good, or the latest try of a slot has."""
    if is_skipped_as_failed(service):
        return True
    if is_job(service.spec):
        return job_progress(view, service).failed > 0
    present = {task.id: task for task in _present_run(view, service)}
    wanted = filter(is_wanted, present.values())
    latest = (present.get(task.replaces, task) if is_live(task) else task for task in wanted)
    return any(is_failure(task.status) for task in latest)


def is_active(view: View, task: Task) -> bool:
    """Whether the task runs or is on its way to, on a node that is up."""
    is_released = is_live(task) and is_assigned(task) and task.desired_state == TASK_STATE_RUNNING
    return is_released and not task.status.container.exited and not view.node_is_gone(task.node_id)


def _was_given_up(view: View, task: Task) -> bool:
    return is_live(task) and not is_wanted(task) and is_beyond_control(view, task)


def _any_version_meets(
    view: View, service: Service, condition: ServiceDependency.Condition.ValueType, finds_any: _FindsAny
) -> bool:
    """Say whether a replacement may start. A busy last replica will do for it, because that still gets traffic."""
    tasks = list(view.tasks_of_service(service.id).values())
    earlier = filter(outdated_test(view, service), tasks)
    is_one_shot = is_job(service.spec) or any(task.status.state == TASK_STATE_COMPLETE for task in earlier)
    if condition == ServiceDependency.CONDITION_STARTED and is_one_shot:
        return True
    if condition == ServiceDependency.CONDITION_HEALTHY:
        tasks = [task for task in tasks if not task.status.unready]
    return finds_any([task for task in tasks if is_active(view, task) and task.status.state == TASK_STATE_RUNNING])


def has_failed_task(view: View, service: Service) -> bool:
    """Say whether any task of the service's present spec has failed, or was interrupted for good."""
    if is_skipped_as_failed(service):
        return True
    stays_down = service.spec.task.restart.condition == RestartPolicy.CONDITION_NONE
    tasks = _present_run(view, service)
    interrupted = (task for task in tasks if task.status.interrupted)
    is_ended_for_good = any(stays_down or is_only_run(view, service, task) for task in interrupted)
    return is_ended_for_good or any(is_failure(task.status) for task in tasks)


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
    if was_stopped_after_success(service) or is_skipped_as_done(service):
        return True
    current = _present_run(view, service)
    if condition == ServiceDependency.CONDITION_COMPLETED:
        states = [task.status.state for task in current if not _was_given_up(view, task)]
        return TASK_STATE_COMPLETE in states and not any(TASK_STATE_NEW < s < TASK_STATE_COMPLETE for s in states)
    active = [task for task in current if is_active(view, task)]
    if condition == ServiceDependency.CONDITION_HEALTHY:
        return finds_any(list(filter(is_healthy, active)))
    has_finished = any(is_wanted(task) and task.status.state == TASK_STATE_COMPLETE for task in current)
    return has_finished or finds_any([task for task in active if task.status.state >= TASK_STATE_STARTING])

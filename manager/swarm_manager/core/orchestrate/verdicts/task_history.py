"""What the history of its tasks says about a release. Ask a `Verdict`, which draws on these facts."""

from swarm_api.defaults import LISTEN_TIMEOUT_S
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.states import is_failure, is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, PortConfig

from swarm_manager.core.data.first_starts import has_long_first_start
from swarm_manager.core.orchestrate.dependencies.missing_images import services_awaiting_image
from swarm_manager.core.orchestrate.dependencies.update_blockers import update_blocker
from swarm_manager.core.orchestrate.readiness.renames import renamed_from
from swarm_manager.core.orchestrate.slots.early_checks import monitored_since_ns
from swarm_manager.core.orchestrate.slots.probation import STABLE_AFTER_CRASH_NS, probation_ns
from swarm_manager.core.orchestrate.slots.reconciler import created_ns
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing, monitor_ns
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.updates.failed_answers import is_failed_by_answers
from swarm_manager.core.orchestrate.volumes.found_data import has_started
from swarm_manager.core.routes.declared import is_routed
from swarm_manager.core.state.objects import awaits_proof, is_live, proven_since_ns, was_proven
from swarm_manager.core.state.retiring import retiring_after
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns, seconds_ns

#: Task history is pruned. If the oldest task is this much newer than its release, earlier tasks may have succeeded.
_YOUNG_NS = seconds_ns(3600)
_SOON_NS = seconds_ns(900)
#: A renamed service may crash for a while, until a database that came with it is ready.
_RENAME_PATIENCE_NS = seconds_ns(60)
_RENAME_ATTEMPTS = 3


def is_crashing(view: View, service: Service, now_ns: int) -> bool:
    """Say whether the release crashes in a loop or before it listens, although its dependencies are ready."""
    if is_job(service.spec):
        return False
    tasks = _own_tasks(view, service)
    crashes = _are_looping(view, service, tasks, now_ns) or _crashed_before_listening(view, service, tasks, now_ns)
    return crashes and not update_blocker(view, service)


def has_died_soon(view: View, service: Service) -> bool:
    """Say whether all tasks of the release have failed, the last one within minutes of the release."""
    tasks = _own_tasks(view, service)
    if is_job(service.spec) or not tasks or not all(is_failure(task.status) for task in tasks):
        return False
    return max(ns(task.status.timestamp) for task in tasks) < _released_ns(service) + _SOON_NS


def is_failed_rename(view: View, service: Service, now_ns: int) -> bool:
    """Say whether a new service has failed several times, while a removed one waits for it to take over."""
    if service.history or now_ns < ns(service.meta.created_at) + _RENAME_PATIENCE_NS:
        return False
    tasks = view.tasks_of_service(service.id).values()
    is_trying = any(is_live(task) and has_started(task) for task in tasks)
    if is_trying or sum(is_failure(task.status) for task in tasks) < _RENAME_ATTEMPTS:
        return False
    holds_up_rename = services_awaiting_image(view, service.id) and retiring_after(view, service.id)
    return bool(holds_up_rename or renamed_from(view, service))


def has_failures_in_update(view: View, service: Service) -> bool:
    """Say whether a task that came since the update began has failed, or is unready."""
    return any(is_failure(task.status) or task.status.unready for task in tasks_since_update(view, service))


def tasks_since_update(view: View, service: Service) -> list[Task]:
    """Return the tasks that were created since the service's update began."""
    began_ns = ns(service.update_status.started_at)
    tasks = view.tasks_of_service(service.id).values()
    return [task for task in tasks if created_ns(task) >= began_ns and not task.before_stop]


def has_never_worked(view: View, service: Service, now_ns: int) -> bool:
    """Say whether the present release was tried, and none of its tasks has worked for long enough."""
    if service.update_status.failed and is_failed_by_answers(service):
        return True
    tasks = _own_tasks(view, service)
    is_in_doubt = any(is_failure(task.status) or awaits_proof(task) or has_long_first_start(task) for task in tasks)
    if service.HasField("restart_asked_at") or not is_in_doubt:
        return False
    if not service.update_status.failed and min(map(created_ns, tasks)) > _released_ns(service) + _YOUNG_NS:
        return False
    is_outdated = outdated_test(view, service)

    def has_worked(task: Task) -> bool:
        if task.status.state == TASK_STATE_COMPLETE and not task.proof.required:
            return True
        if is_failure(task.status):
            trial_ns = monitored_since_ns(task) - proven_since_ns(task) + monitor_ns(service)
        else:
            trial_ns = probation_ns(view, task, is_outdated)
        return not is_job(service.spec) and was_proven(task) and _lifetime_ns(task, now_ns) >= trial_ns

    return not any(map(has_worked, tasks)) or is_crashing(view, service, now_ns)


def _are_looping(view: View, service: Service, tasks: list[Task], now_ns: int) -> bool:
    is_outdated = outdated_test(view, service)

    def is_looping(task: Task) -> bool:
        probation = probation_ns(view, task, is_outdated)
        has_outlived = view.is_known_to_run(task) and now_ns - proven_since_ns(task) >= probation
        return probation > STABLE_AFTER_CRASH_NS and not has_outlived and task.status.state != TASK_STATE_COMPLETE

    wanted = list(filter(is_wanted, tasks))
    return bool(wanted) and all(map(is_looping, wanted))


def _crashed_before_listening(view: View, service: Service, tasks: list[Task], now_ns: int) -> bool:
    """Say whether a server has crashed, and none of its tasks has listened. A first deploy has no proof to fail."""
    if not any(is_failure(task.status) and task.status.container.sockets.decide for task in tasks):
        return False
    limit_ns = seconds_ns(LISTEN_TIMEOUT_S)
    started = (task for task in tasks if task.status.HasField("running_since"))
    if any(task.status.container.sockets.ports or _lifetime_ns(task, now_ns) > limit_ns for task in started):
        return False
    has_port = any(port.protocol == PortConfig.PROTOCOL_TCP for port in service.spec.endpoint.ports)
    return has_port or is_routed(view, service)


def _own_tasks(view: View, service: Service) -> list[Task]:
    is_outdated = outdated_test(view, service)
    return [task for task in view.tasks_of_service(service.id).values() if not is_outdated(task)]


def _lifetime_ns(task: Task, now_ns: int) -> int:
    return (now_ns if is_live(task) else ns(task.status.timestamp)) - proven_since_ns(task)


def _released_ns(service: Service) -> int:
    earlier = (revision.replaced_at for revision in service.history if is_replacing(revision.spec, service.spec))
    return ns(next(earlier, service.meta.created_at))

"""Services that run to their end, such as a migration: whether one has finished, and how."""

from itertools import filterfalse

from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_job, is_stopped
from swarm_api.spec.service_actions import offers_ports, was_stopped_after_success
from swarm_api.states import is_failure, is_over, is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED, RestartPolicy

from swarm_manager.core.orchestrate.slots.reconciler import restart_policy
from swarm_manager.core.orchestrate.slots.single_runs import is_only_run
from swarm_manager.core.orchestrate.specs.roles import Role, has_run_for_long, may_be_migration, role_of
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped, is_skipped_as_done
from swarm_manager.core.orchestrate.specs.task_template import or_superseded, outdated_test
from swarm_manager.core.routes.declared import is_routed
from swarm_manager.core.state.objects import has_started, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_FAILURE = 1  # for a task that has failed without an exit code


def is_under_way(view: View, service: Service) -> bool:
    """Return whether the service has a task that runs or is going to."""
    wanted = list(filter(is_wanted, view.tasks_of_service(service.id).values()))
    is_restarted = restart_policy(service).condition == RestartPolicy.CONDITION_ANY
    return any(is_live(task) or (is_restarted and not is_only_run(view, service, task)) for task in wanted)


def has_finished(view: View, service: Service) -> bool:
    """Return whether all tasks of its latest run have exited with 0, and nothing starts them again.

    A run that a rollback has skipped counts too, unless it stands for a failed one.
    """
    if service.spec.HasField("schedule"):
        return False
    if is_skipped(service) and not is_stopped(service.spec):
        return is_skipped_as_done(service)
    if is_under_way(view, service):
        return False
    wanted = list(filter(is_wanted, view.tasks_of_service(service.id).values()))
    is_earlier = or_superseded(service, outdated_test(view, service))
    return bool(wanted) and all(task.status.state == TASK_STATE_COMPLETE and not is_earlier(task) for task in wanted)


def has_done_its_work(view: View, service: Service) -> bool:
    """Return whether the service has finished, also if it was stopped since."""
    return was_stopped_after_success(service) or has_finished(view, service)


def is_finished_one_shot(view: View, service: Service) -> bool:
    """Return whether the service has done its work, and nothing suggests a server that has exited with 0."""
    return has_done_its_work(view, service) and role_of(view, service) is not Role.SERVER


def may_have_migrated(view: View, service: Service) -> bool:
    """Return whether it has finished as a one-shot, or has only listened during a short run, as a Java program may."""
    if is_finished_one_shot(view, service):
        return True
    if offers_ports(service.spec) or is_routed(view, service) or not has_done_its_work(view, service):
        return False
    tasks = view.tasks_of_service(service.id).values()
    return not any(has_run_for_long(task, ns(task.status.timestamp)) for task in tasks)


def is_failed_migration(view: View, service: Service) -> bool:
    """Return whether the service may be a migration, and has failed for good. Only a new run repeats a job."""
    if is_job(service.spec) or is_under_way(view, service) or not may_be_migration(view, service):
        return False
    wanted = filter(is_wanted, view.tasks_of_service(service.id).values())
    present = filterfalse(outdated_test(view, service), wanted)
    return any(task.status.state == TASK_STATE_FAILED for task in present)


def exit_code_of(view: View, service: Service) -> int | None:
    """Return how a service has ended by itself, even if it is about to be tried again; None if it runs or never ran."""
    if has_finished(view, service):
        return 0
    tasks = view.tasks_of_service(service.id).values()
    ended = [task.status for task in tasks if is_over(task) and not task.before_stop]
    if not ended or any(map(has_started, tasks)):
        return None
    last = max(ended, key=lambda status: ns(status.timestamp))
    return (last.container.exit_code or _FAILURE) if is_failure(last) else None

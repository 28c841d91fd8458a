"""A one-shot runs once, and to its end (`specs/roles.py` says which services are such).

Once: without a restart policy, a task that may have done a part of its work gets no successor. Only a user runs it
again. One that never began has done nothing, so it is tried again.

To its end: a task that is *at work* stays on its node, and whatever would replace or remove it waits. A rollback does
not wait. A stop, a removal by hand and a schedule that says `replace` end the task.
"""

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service, Task
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import is_job
from swarm_api.specs_pb2 import CronSchedule
from swarm_api.states import is_failure, is_wanted
from swarm_api.types_pb2 import (
    RESTART_ORIGIN_DEFAULT,
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)

from swarm_manager.core.orchestrate.specs.roles import (
    LONGEST_MIGRATION_NS,
    Role,
    awaited_conditions,
    has_compose_default,
    has_shown_itself_one_shot,
    may_be_migration,
    role_of,
    runs_once,
)
from swarm_manager.core.orchestrate.specs.running_one_shots import is_at_work
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns, seconds_ns
from swarm_manager.core.state.update_states import ROLLING_BACK

#: A server drops its clients before it exits, and a lost node is noticed late. So its end may be the later one.
_LATE_END_NS = seconds_ns(15)
#: No exit code, SIGKILL and SIGTERM. Programs choose other high codes themselves: PHP fails with 255, .NET with 134.
_CODES_OF_KILLS = (0, 137, 143)


# Once


def is_only_run(view: View, service: Service, task: Task) -> bool:
    """Say whether the task gets no successor after its end or loss, because its service names no restart policy."""
    if not _names_no_policy(view, service) or not _may_have_begun(task):
        return False
    if runs_once(view, service):
        return True
    is_suspect = is_failure(task.status) and role_of(view, service) is Role.MAYBE_MIGRATION
    return is_suspect and not (_is_killed_dependency(view, service, task) or _has_lost_dependency(view, service, task))


def why_only_run(view: View, service: Service) -> str:
    """Tell a user why a failed task is not replaced, and what to write if it should be; empty if a policy says so."""
    failed = (task for task in view.tasks_of_service(service.id).values() if task.status.state >= TASK_STATE_FAILED)
    if not any(is_wanted(task) and is_only_run(view, service, task) for task in failed):
        return ""
    what = "is a one-shot" if runs_once(view, service) else "may be a migration"
    is_of_file = service.restart_origin == RESTART_ORIGIN_DEFAULT
    remedy = "'restart: on-failure' in its file" if is_of_file else "the restart condition on-failure"
    return f"It {what}, so it is not run again. If that is safe to repeat, give it {remedy}."


def _names_no_policy(view: View, service: Service) -> bool:
    if service.spec.task.HasField("restart"):
        return has_compose_default(service)
    return cluster_version(view.cluster) >= Release(0, 8)


def _may_have_begun(task: Task) -> bool:
    status = task.status
    if task.desired_state < TASK_STATE_RUNNING or status.state == TASK_STATE_REJECTED:
        return False
    if is_live(task):  # a node that is cut off starts what it has accepted
        return status.state > TASK_STATE_ASSIGNED
    if status.start_failed:
        return bool(task.spec.container.post_start)  # a hook runs beside the program
    if status.interrupted:
        has_run = any(TASK_STATE_STARTING <= one.state <= TASK_STATE_RUNNING for one in status.states)
        return has_run or bool(status.container.exit_code)
    return True


def _is_killed_dependency(view: View, service: Service, failed: Task) -> bool:
    """Say whether a service that another needs was ended from outside. `depends_on` names migrations as well."""
    container = failed.status.container
    was_killed = container.exit_code in _CODES_OF_KILLS and not container.oom_killed
    return was_killed and bool(awaited_conditions(view, service))


def _has_lost_dependency(view: View, service: Service, failed: Task) -> bool:
    """Say whether a task of a dependency ended while this one ran. A worker exits when its queue goes away."""
    before_end = (ns(one.since) for one in failed.status.states if one.state <= TASK_STATE_STARTING)
    began_ns = max(before_end, default=ns(failed.meta.created_at))
    until_ns = ns(failed.status.timestamp) + _LATE_END_NS
    dependencies = filter(None, (view.referred_to(SERVICE, need.service) for need in service.spec.depends_on))
    tasks = (task for needed in dependencies for task in _tasks_meant_to_last(view, needed))
    return any(began_ns < _ended_ns(view, task) <= until_ns for task in tasks)


def _tasks_meant_to_last(view: View, needed: Service) -> list[Task]:
    """Return a dependency's tasks, without those that may be migrations and have ended by themselves."""
    if runs_once(view, needed):
        return []
    tasks = list(view.tasks_of_service(needed.id).values())
    if not may_be_migration(view, needed):
        return tasks
    unfinished = (task for task in tasks if task.status.state != TASK_STATE_COMPLETE)
    return [task for task in unfinished if _is_killed_dependency(view, needed, task)]


def _ended_ns(view: View, task: Task) -> int:
    """Return when a task that had started ended or was lost; 0 if it did not."""
    if not task.status.HasField("running_since"):
        return 0
    if not is_live(task):
        return ns(task.status.timestamp)
    node = view.nodes.get(task.node_id)
    return ns(node.status.since) if node is not None and view.node_is_gone(node.id) else 0


# To its end


def wake_at_end_of_guess(txn: PlanningTransaction, service: Service) -> None:
    """Plan the service again when a task that only seems to be at work has run for too long to be a migration."""
    if runs_once(txn, service) or not has_shown_itself_one_shot(txn, service):
        return
    for task in txn.tasks_of_service(service.id).values():
        if task.status.HasField("running_since") and is_at_work(txn, task):
            txn.wake(service.id, ns(task.status.running_since) + LONGEST_MIGRATION_NS)


def earlier_run(view: View, service: Service) -> Task | None:
    """Return a task at work whose end the service's next run, or its removal, waits for."""
    if not runs_once(view, service) or service.update_status.state in ROLLING_BACK or is_skipped(service):
        return None
    at_work = (task for _, task in sorted(view.tasks_of_service(service.id).items()) if is_at_work(view, task))
    if service.pending_delete:
        return next(at_work, None)
    if not is_job(service.spec):
        return next(filter(outdated_test(view, service), at_work), None)
    if service.spec.schedule.concurrency in (CronSchedule.CONCURRENCY_ALLOW, CronSchedule.CONCURRENCY_REPLACE):
        return None
    return next((task for task in at_work if task.job_iteration.index != service.job_iteration.index), None)


def way_to_end(task: Task) -> str:
    """Return the clause that tells a user how to stop waiting for a task at work."""
    return f"to cut it off, run 'swarm-cli task kill {task.id}'"

"""What is wrong with a service: one problem for each cause, however many of its tasks that hits."""

from collections.abc import Iterable, Iterator, Sequence

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import ScheduledRun, Service, Task, UpdateStatus
from swarm_api.overview_pb2 import SEVERITY_ERROR, SEVERITY_WARNING, Problem
from swarm_api.spec.modes import is_job, is_stopped
from swarm_api.states import fails_checks, is_at_rest, is_failure, is_unhealthy, problem_of
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_REJECTED, Remedy

from swarm_manager.core.data.first_starts import has_long_first_start
from swarm_manager.core.orchestrate.readiness.proofs import is_overdue
from swarm_manager.core.orchestrate.slots.budget import way_past
from swarm_manager.core.orchestrate.slots.probation import STABLE_AFTER_CRASH_NS
from swarm_manager.core.orchestrate.slots.reconciler import slot_key
from swarm_manager.core.orchestrate.slots.single_runs import why_only_run
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped
from swarm_manager.core.orchestrate.specs.stop_order import is_ending
from swarm_manager.core.orchestrate.updates.skipped_one_shots import not_run_again
from swarm_manager.core.orchestrate.verdicts.corrections import only_correction
from swarm_manager.core.orchestrate.verdicts.failure_notes import failure_notes, has_failed_on_data
from swarm_manager.core.orchestrate.verdicts.stack_outcome import way_back, way_forward, way_past_restart
from swarm_manager.core.overview.autoscaling import autoscale_problems
from swarm_manager.core.overview.problems import sentence
from swarm_manager.core.overview.project_files import file_problems
from swarm_manager.core.overview.still_open import open_problems
from swarm_manager.core.overview.tasks import Cause, Trouble, lifetime_ns, shown_name
from swarm_manager.core.schedule.ways_out import nodes_without_engine, nodes_without_kernel, way_out
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK, is_serving
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns
from swarm_manager.core.state.update_states import only_restarts

_ROLLBACK_IS_NEWS_NS = 24 * 3600 * SECOND_NS
#: How a title ends for one task, and for several.
_PREDICATES = {
    Cause.DATA_LOST: ("has lost its data", "have lost their data"),
    Cause.TASK_FAILED: ("has failed", "have failed"),
    Cause.TASK_FAILING: ("does not start", "do not start"),
    Cause.TASK_UNHEALTHY: ("fails its health check", "fail their health checks"),
    Cause.TASK_UNREADY: ("is not ready", "are not ready"),
    Cause.NO_NODE: ("cannot be placed", "cannot be placed"),
    Cause.NO_ADDRESS: ("gets no address", "get no address"),
}


def service_problems(
    view: View, service: Service, progress: ServiceProgress, troubles: Sequence[Trouble], now_ns: int
) -> Iterator[Problem]:
    """Yield the service's problems, the worst first."""
    if service.planning_error:
        yield _unplanned(service)
    if is_ending(service) or is_stopped(service.spec) or is_at_rest(service):
        return
    if is_job(service.spec):
        yield from _failed_job(view, service, progress)
        troubles = [trouble for trouble in troubles if trouble.cause is not Cause.TASK_FAILED]
    for cause in Cause:
        if hit := [trouble for trouble in troubles if trouble.cause is cause]:
            problem = _of_tasks(view, min(hit, key=lambda trouble: slot_key(trouble.task)), len(hit) - 1)
            yield _noting_outage(view, service, troubles, problem)
    falls_back = progress.verdict == progress.VERDICT_WAITING and service.update_status.failed
    if progress.verdict == progress.VERDICT_UPDATE_PAUSED or falls_back:
        yield _noting_outage(view, service, troubles, _paused_update(view, service, progress))
    elif service.update_status.blocked_by:
        yield _blocked_update(service)
    elif now_ns < rollback_news_ends_ns(service):
        yield _rollback(view, service)
    yield from file_problems(view, service)
    yield from autoscale_problems(view, service, now_ns)
    yield from open_problems(view, service)


def rollback_news_ends_ns(service: Service) -> int:
    """Return until when the service's automatic rollback is a problem; 0 if its spec is not from one."""
    update = service.update_status
    is_rollback = update.state in (UpdateStatus.STATE_ROLLBACK_STARTED, UpdateStatus.STATE_ROLLBACK_COMPLETED)
    if is_rollback and service.spec_changed_by == AUTOMATIC_ROLLBACK:
        return ns(update.started_at) + _ROLLBACK_IS_NEWS_NS
    return 0


def _noting_outage(view: View, service: Service, troubles: Sequence[Trouble], problem: Problem) -> Problem:
    """Name the service as down if no task works. One that crashes in a loop serves only for moments."""
    troubled = {trouble.task.id for trouble in troubles}
    tasks = view.tasks_of_service(service.id).values()
    others = (task for task in tasks if task.id not in troubled)
    busy = (task for task in tasks if fails_checks(task.status) and view.is_known_to_run(task))
    if not any(map(view.is_ready, others)) and not any(map(is_serving, busy)):
        problem.down_services.append(name_of(service))
    return problem


def _of_tasks(view: View, first: Trouble, others: int) -> Problem:
    singular, plural = _PREDICATES[first.cause]
    if first.cause is Cause.TASK_FAILING and lifetime_ns(first.attempts[0]) >= STABLE_AFTER_CRASH_NS:
        singular, plural = "keeps crashing", "keep crashing"
    name = shown_name(view, first.task)
    problem = Problem(
        kind=first.cause.name.lower(),
        severity=SEVERITY_ERROR,
        title=f"{name} and {others} more {plural}" if others else f"{name} {singular}",
        reason=first.reason,
        since=first.attempts[-1].status.timestamp if first.attempts else first.task.meta.created_at,
        log_task_id=_with_log(view, first.attempts),
    )
    if first.attempts and first.attempts[0].replaces == first.task.id:
        problem.node_id = first.task.node_id  # the lost one, from which no other node takes the task over
    if first.cause in (Cause.TASK_UNREADY, Cause.TASK_UNHEALTHY):
        task = first.task
        problem.since.CopyFrom(task.proof.overdue_at if is_overdue(task) else task.status.readiness_changed_at)
        problem.log_task_id = first.task.id
    problem.remedy.action = _after_failure(first.attempts[0]) if first.attempts else _end_of_wait(view, first)
    service = first.task.service_annotations.name
    if first.cause is Cause.TASK_FAILED:
        problem.reason = _with_policy_note(view, view.services[first.task.service_id], problem.reason)
    if first.attempts and (back := way_back(view, view.services[first.task.service_id])):
        problem.remedy.CopyFrom(back)
    elif first.cause is Cause.TASK_FAILED:
        problem.remedy.action += " It is not tried again until you update or restart the service."
        problem.remedy.cli = f"try again with 'swarm-cli service restart {service}'"
    elif problem.log_task_id:
        problem.remedy.cli = f"read the log with 'swarm-cli service logs {service}'"
    return problem


def _with_policy_note(view: View, service: Service, reason: str) -> str:
    return f"{reason} {why_only_run(view, service)}".strip()


def _end_of_wait(view: View, trouble: Trouble) -> str:
    if trouble.cause is Cause.DATA_LOST:
        return "Bring the data back, restore a backup, or give them up so that the task starts empty."
    if is_overdue(trouble.task):
        return "Read its log. Make it listen on that port of 0.0.0.0, or change the service's listen timeout."
    if has_long_first_start(trouble.task):
        return (
            "It may be importing, upgrading or recovering its data, so it runs on without traffic until its check "
            "passes. If its log shows no such work, deploy a correction, roll back or restart it."
        )
    if trouble.cause is Cause.TASK_UNHEALTHY:
        return (
            "Read its log, or restart it. It may just be busy, so the last replica that serves keeps its traffic, and "
            "is replaced after five minutes."
        )
    if trouble.cause is Cause.TASK_UNREADY:
        return "Read its log. It is not restarted, and gets traffic again when its check passes."
    if trouble.cause is Cause.NO_ADDRESS:
        return "Run fewer tasks in the network, or use one with a larger subnet."
    if silent := nodes_without_engine(view, trouble.task):
        return f"Start or restart Docker on {silent[0]}."
    if lacking := nodes_without_kernel(view, trouble.task):
        return f"Provide what the kernel of {lacking[0]} lacks."
    if way_out(view, trouble.task):
        return "The task stays with its data: make their node available, or move or restore them to another."
    return "Add or free a node that fits, or relax the service's constraints and reservations."


def _after_failure(ended: Task) -> str:
    status = ended.status
    if status.state == TASK_STATE_REJECTED:
        return "Check the image's name and registry login, and that the node has what the service mounts."
    if status.state == TASK_STATE_COMPLETE:
        return "Keep its command in the foreground, or run it as a job."
    if status.container.oom_killed:
        return "Raise the service's memory limit, or make the program use less."
    if is_unhealthy(status):
        return "Read its log, and check that the health check is right and gives the program time to start."
    return "Read its last log lines, then correct the service's command, settings or image."


def _failed_job(view: View, service: Service, progress: ServiceProgress) -> Iterator[Problem]:
    """Yield a problem if the job has failed. A scheduled one keeps it until a later run completes."""
    ends = (ScheduledRun.OUTCOME_COMPLETED, ScheduledRun.OUTCOME_FAILED)
    run = next((run for run in service.schedule_status.runs if run.outcome in ends), ScheduledRun())
    if not progress.failed and run.outcome != ScheduledRun.OUTCOME_FAILED:
        return
    name, failures = name_of(service), _failures(view, service)
    yield Problem(
        kind="job_failed",
        severity=SEVERITY_ERROR,
        title=f"Job {name} has failed",
        reason=_with_policy_note(view, service, sentence(_last_error(failures) or run.message or progress.waiting_for)),
        remedy=way_back(view, service)
        or Remedy(
            action=f"{_after_failure(failures[0] if failures else Task())} Then run the job again.",
            cli=f"run it again with 'swarm-cli service restart {name}'",
        ),
        since=failures[0].status.timestamp if failures else run.ended_at,
        log_task_id=_with_log(view, failures),
    )


def _paused_update(view: View, service: Service, progress: ServiceProgress) -> Problem:
    name, update = name_of(service), service.update_status
    failures = (task for task in _failures(view, service) if ns(task.meta.created_at) >= ns(update.started_at))
    if update.state == UpdateStatus.STATE_ROLLBACK_PAUSED:
        what, action, command = "rollback", "Deploy a version that works, or resume the rollback.", "resume"
    elif only_restarts(service):
        what, action, command = "restart", "Resume the restart.", "resume"
    else:
        what, action, command = "update", "Roll it back, or deploy a corrected version.", "rollback"
    alone = Remedy(action=action, cli=f"run 'swarm-cli service {command} {name}'", rpc="UpdateService", target=name)
    if update.failed and only_restarts(service):
        alone = way_past_restart(name)
    elif command == "rollback":
        alone = only_correction(service) or alone
    forward = way_forward(service, progress)
    notes = failure_notes(view, service) if update.failed and not forward else ()
    remedy = forward or way_back(view, service) or alone
    # An alert cuts a long reason short, and this must not get lost.
    if has_failed_on_data(view, service) and not forward:
        remedy.action = f"First check that the earlier version can read the changed data. {remedy.action}"
    return Problem(
        kind="update_paused",
        severity=SEVERITY_WARNING,
        title=f"The {what} of {name} {'has failed' if update.failed else 'is paused'}",
        reason=_with_policy_note(view, service, " ".join((sentence(progress.reason), *notes))),
        remedy=remedy,
        since=update.started_at,
        log_task_id=_with_log(view, failures),
    )


def _blocked_update(service: Service) -> Problem:
    what = "rollback" if service.update_status.state == UpdateStatus.STATE_ROLLBACK_STARTED else "update"
    return Problem(
        kind="update_blocked",
        severity=SEVERITY_WARNING,
        title=f"The {what} of {name_of(service)} waits for unavailable tasks",
        reason=sentence(service.update_status.blocked_by),
        remedy=way_past(service),
    )


def _rollback(view: View, service: Service) -> Problem:
    name = name_of(service)
    failures = [task for task in _failures(view, service) if task.spec == service.previous_spec.task]
    reason = sentence(": ".join(filter(None, ("tasks of the new version failed", _last_error(failures)))))
    return Problem(
        kind="rolled_back",
        severity=SEVERITY_WARNING,
        title=f"The update of {name} was rolled back",
        reason=f"{reason} {not_run_again(name)}." if is_skipped(service) else reason,
        remedy=Remedy(
            action="Correct the new version, and deploy it again.",
            cli=f"'swarm-cli service history {name}' shows the versions",
        ),
        since=service.update_status.started_at,
        log_task_id=_with_log(view, failures),
    )


def _unplanned(service: Service) -> Problem:
    return Problem(
        kind="planning",
        severity=SEVERITY_ERROR,
        title=f"{name_of(service)} cannot be planned",
        reason=sentence(service.planning_error),
        remedy=Remedy(action="Undo the service's latest change; the leading manager's log has the details."),
    )


def _failures(view: View, service: Service) -> list[Task]:
    """Return the service's failed tasks, the latest first."""
    tasks = (task for task in view.tasks_of_service(service.id).values() if not task.before_stop)
    failed = (task for task in tasks if is_failure(task.status) or task.proof.HasField("overdue_at"))
    return sorted(failed, key=lambda task: (ns(task.status.timestamp), task.id), reverse=True)


def _last_error(failures: Sequence[Task]) -> str:
    return problem_of(failures[0].status) if failures else ""


def _with_log(view: View, ended: Iterable[Task]) -> str:
    """Return the id of the first of these tasks that had a container, on a node that can still be asked."""
    started = (task for task in ended if task.status.state != TASK_STATE_REJECTED)
    return next((task.id for task in started if not view.node_is_gone(task.node_id)), "")

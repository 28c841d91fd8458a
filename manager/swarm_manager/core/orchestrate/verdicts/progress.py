"""Puts a `Verdict` into the numbers and sentences that clients get. It decides nothing."""

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, SpecOutcome, UpdateStatus
from swarm_api.states import is_failure, problem_of

from swarm_manager.core.data.inherited_mounts import anonymous_targets
from swarm_manager.core.data.project_folders import folder_warnings
from swarm_manager.core.orchestrate.dependencies.blocker import sentence_of
from swarm_manager.core.orchestrate.dependencies.own_dependencies import taken_back
from swarm_manager.core.orchestrate.dependencies.update_blockers import blocking_service
from swarm_manager.core.orchestrate.readiness.proofs import is_overdue
from swarm_manager.core.orchestrate.slots.rebalance import rebalance_waits_for
from swarm_manager.core.orchestrate.specs.stop_order import may_be_held
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.verdicts.census import Aim, Census
from swarm_manager.core.orchestrate.verdicts.judge import STABLE_NS, judge
from swarm_manager.core.orchestrate.verdicts.verdict import STATE_OF_CAUSE, Cause, Verdict
from swarm_manager.core.orchestrate.verdicts.waiting_for import task_label, waiting_for
from swarm_manager.core.orchestrate.workloads.one_shots import may_have_migrated
from swarm_manager.core.routes.kept_targets import wrong_target
from swarm_manager.core.schedule.pipeline import waits_for_node
from swarm_manager.core.state.objects import (
    awaits_proof,
    copy_of,
)
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import COMPLETED, PAUSED

_SUPERSEDED = (Cause.REPLACED_AFTER_SUCCESS, Cause.REPLACED_TOO_SOON, Cause.FORGOTTEN)
_MAX_STORED_REASON = 300  # characters
#: What is said if no task has anything more telling.
_PLAIN_REASONS = {
    Cause.TASKS_CHANGING: "its tasks are changing",
    Cause.SETTLING: "its tasks have not run for long enough",
}


def progress(view: View, service_id: str, now_ns: int = 0, stable_ns: int = STABLE_NS) -> ServiceProgress:
    """Report on the service at `now_ns` of the cluster clock, by default as of the last commit."""
    service = view.services.get(service_id) or Service(id=service_id, pending_delete=True)
    return report_of(judge(view, service, now_ns, stable_ns=stable_ns))


def report_of(verdict: Verdict) -> ServiceProgress:
    """Return the verdict as clients get it. The numbers are those of the present tasks, also for an earlier write."""
    census, cause = verdict.census, verdict.cause_of_tasks
    view, service = census.view, census.service
    report = copy_of(census.counts)
    report.verdict = verdict.state
    if census.aim is Aim.RUN:
        _add_details(report, census, cause)
    report.waiting_for = waiting_for(census, report.rebalance_waits_for)
    report.reason = (
        "" if verdict.cause in (Cause.CONVERGED, Cause.STOPPED) else _reason(census, cause, report.waiting_for)
    )
    if cause is Cause.FALLING_BACK:
        report.waiting_for = report.reason
    if cause in (Cause.DATA_SOUGHT, Cause.DATA_LOST):
        report.without_data = len(census.lost_data())
    is_waiting = census.aim is not Aim.END and STATE_OF_CAUSE[cause] == report.VERDICT_WAITING
    if is_waiting and (failed := blocking_service(view, service)) is not None:
        report.blocked_by = name_of(failed)
    report.superseded = verdict.cause in _SUPERSEDED
    if report.superseded or verdict.cause is Cause.ROLLED_BACK:
        report.reason = _reason_of_write(verdict)
    return report


def outcome_of(view: View, service: Service, now_ns: int) -> SpecOutcome:
    """Return the verdict as it is stored when a write replaces the spec, whose tasks will soon be gone."""
    verdict = judge(view, service, now_ns)
    outcome = SpecOutcome(version=service.spec_version.index, never_worked=not verdict.has_worked)
    outcome.converged = (verdict.is_done or service.update_status.state in COMPLETED) and not outcome.never_worked
    outcome.was_one_shot = may_have_migrated(view, service)
    if not outcome.converged:
        outcome.reason = report_of(verdict).reason[:_MAX_STORED_REASON]
    return outcome


def _add_details(report: ServiceProgress, census: Census, cause: Cause) -> None:
    view, service = census.view, census.service
    if why := rebalance_waits_for(view, service):
        report.rebalance_waits_for = why
    report.wait_is_limited = cause is Cause.FALLING_BACK or _has_time_to_listen(census)
    if cause is Cause.CONVERGED:
        report.anonymous_targets.extend(anonymous_targets(census.wanted))
        add_file_warnings(report, census)


def add_file_warnings(report: ServiceProgress, census: Census) -> None:
    """Name the project's folders whose files differ among the tasks."""
    report.folder_warnings.extend(folder_warnings(census.view, census.wanted))


def _has_time_to_listen(census: Census) -> bool:
    """Say whether the time for a proof runs. Only a slot's first try counts, as restarts could go on forever."""
    view = census.view
    unproven = (task for task in census.awaited if view.is_known_to_run(task) and awaits_proof(task))
    predecessors = [view.tasks.get(task.replaces) for task in unproven if not is_overdue(task)]
    if not predecessors:
        return False
    is_outdated = outdated_test(view, census.service)
    return any(previous is None or is_outdated(previous) for previous in predecessors)


def _reason(census: Census, cause: Cause, awaited: str) -> str:
    view, service = census.view, census.service
    match cause:
        case Cause.UPDATING:
            return _why_updating(census, awaited)
        case Cause.UPDATE_PAUSED | Cause.DEPENDENCY_TAKEN_BACK | Cause.FALLING_BACK:
            return _why_paused(census)
        case Cause.DATA_SOUGHT | Cause.DATA_LOST:
            return census.lost_data()[0]
        case Cause.WRONG_PORT:
            return wrong_target(view, service)
        case Cause.STOPPING if not service.finishes_run or not awaited:
            is_held = census.counts.running and may_be_held(view, service)
            return "the services that depend on it stop first" if is_held else "its tasks are stopping"
    return awaited or _PLAIN_REASONS.get(cause, "")


def _why_updating(census: Census, awaited: str) -> str:
    counts, update = census.counts, census.service.update_status
    reason = awaited or update.message
    spares_old_tasks = counts.up_to_date < counts.running < counts.wanted and len(census.current) < counts.wanted
    if spares_old_tasks and not update.blocked_by and any(map(waits_for_node, census.awaited)):
        kind = "update" if update.state == UpdateStatus.STATE_UPDATING else "rollback"
        return f"{reason.rstrip('.')}. The {kind} waits for it, unless you raise --{kind}-parallelism."
    return reason


def _why_paused(census: Census) -> str:
    update = census.service.update_status
    reason = update.message if update.state in PAUSED else sentence_of(next(taken_back(census.view, census.service)))
    if (task := census.returning_task()) is not None:
        return f"{task_label(census.view, task)} starts the earlier version again; {reason}"
    if census.awaits_comparison():
        return f"the earlier version returns if the new one leaves the data unchanged; {reason}"
    return reason


def _reason_of_write(verdict: Verdict) -> str:
    service = verdict.census.service
    if verdict.fate is None:
        return service.update_status.message
    outcome = verdict.fate.outcome
    match verdict.cause:
        case Cause.FORGOTTEN:
            return "so many changes came after it that its outcome is no longer known"
        case Cause.ROLLED_BACK:
            return _why_rolled_back(verdict.census.view, service, outcome.version)
        case Cause.REPLACED_TOO_SOON:
            return ": ".join(filter(None, ("it had not converged when a later change came", outcome.reason)))
    return ""


def _why_rolled_back(view: View, service: Service, undone_version: int) -> str:
    update = service.update_status
    is_latest = service.history[0].version.index == undone_version
    if is_latest and update.state in (update.STATE_ROLLBACK_STARTED, update.STATE_ROLLBACK_PAUSED):
        return update.message
    if is_latest and update.answers_error:
        return update.answers_error
    tasks = (task for task in view.tasks_of_service(service.id).values() if task.spec_version.index == undone_version)
    errors = (problem_of(task.status) for task in tasks if is_failure(task.status))
    return max(errors, default="") or "its tasks did not work"

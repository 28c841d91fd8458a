"""What a client that waits for a service receives: the verdict on its write, with advice."""

from collections.abc import Callable, Container
from typing import NamedTuple

from swarm_api.control_pb2 import ServiceProgress, WaitServicesRequest
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.data.rival_copies import about_rivals, rival_copies
from swarm_manager.core.orchestrate.dependencies.update_blockers import blocking_service
from swarm_manager.core.orchestrate.slots.single_runs import why_only_run
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.orchestrate.verdicts.corrections import only_correction
from swarm_manager.core.orchestrate.verdicts.dead_ends import latest_failure
from swarm_manager.core.orchestrate.verdicts.due_removals import has_removals_due
from swarm_manager.core.orchestrate.verdicts.earlier_writes import is_undone
from swarm_manager.core.orchestrate.verdicts.failure_notes import (
    changed_notes,
    failure_notes,
    held_up_notes,
    migration_notes,
    outage_of,
    overdue_notes,
    pruned_notes,
)
from swarm_manager.core.orchestrate.verdicts.judge import judge
from swarm_manager.core.orchestrate.verdicts.progress import add_file_warnings, report_of
from swarm_manager.core.orchestrate.verdicts.stack_outcome import way_back, way_forward, way_past_restart
from swarm_manager.core.orchestrate.verdicts.starts import StartJudge
from swarm_manager.core.orchestrate.verdicts.telling_task import telling_task
from swarm_manager.core.orchestrate.verdicts.verdict import Verdict
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import only_restarts

_Sees = Callable[[Service | Task], bool]

FAILED_VERDICTS = frozenset(
    {ServiceProgress.VERDICT_FAILED, ServiceProgress.VERDICT_UPDATE_PAUSED, ServiceProgress.VERDICT_ROLLED_BACK}
)


class Wait(NamedTuple):
    """What a client has asked."""

    since: int  #: the version of the state that its write had, or else that at which it began to wait
    names_version: bool
    stable_ns: int
    is_visible: _Sees
    until: WaitServicesRequest.Goal.ValueType = WaitServicesRequest.GOAL_UNSPECIFIED
    service_ids: Container[str] = ()  #: all that it waits for


def answer_to(wait: Wait, view: View, service: Service, now_ns: int) -> ServiceProgress:
    """Report on the client's write to this service."""
    verdict = judge(view, service, now_ns, since=_version_meant(wait, view, service), stable_ns=wait.stable_ns)
    report = report_of(verdict)
    _add_advice(view, service, report, now_ns, wait.is_visible)
    if verdict.state == report.VERDICT_WAITING and (failure := latest_failure(view, service)):
        report.latest_failure = failure
        report.dead_end = verdict.is_dead_end(wait.since)
    if wait.until:
        _end_as_compose(wait, verdict, report)
    # A success is sent one plan later, so that the user's next command does not find what the deploy has removed.
    is_success = report.verdict in (report.VERDICT_CONVERGED, report.VERDICT_STARTED)
    if is_success and verdict.has_converged and has_removals_due(view, service.id, now_ns, wait.stable_ns):
        report.verdict = report.VERDICT_WAITING
        report.reason = "what it replaces is about to be removed"
    elif is_success:
        _fail_for_split(view, service, report)
    return report


def _fail_for_split(view: View, service: Service, report: ServiceProgress) -> None:
    """An update has not worked if its tasks lack what others have written meanwhile."""
    status = service.update_status
    rivals = rival_copies(view, service) if status.HasField("started_at") else None
    if rivals is None or all(ns(copy.created_at) < ns(status.started_at) for _, copy in rivals.copies):
        return
    report.verdict = report.VERDICT_FAILED
    report.reason, remedy = about_rivals(view, rivals)
    report.way_back.CopyFrom(Remedy(action="Stop the services, save all copies, and delete all but one.", cli=remedy))
    report.ClearField("folder_warnings")


def _end_as_compose(wait: Wait, verdict: Verdict, report: ServiceProgress) -> None:
    """Change the report for a wait that ends where that of docker compose would."""
    census = verdict.census
    starts = StartJudge(census.view, wait.since, census.now_ns, lambda other: other.id in wait.service_ids)
    if wait.until == WaitServicesRequest.GOAL_STARTED and report.verdict in FAILED_VERDICTS and not report.outage:
        report.notes.extend(migration_notes(census.view, census.service))
    outcome = starts.outcome(verdict, wait.until)
    if outcome is None or (outcome.verdict == report.VERDICT_FAILED and report.verdict in FAILED_VERDICTS):
        return
    is_given_up = outcome.verdict == report.VERDICT_FAILED and report.verdict == report.VERDICT_WAITING
    if is_given_up and not report.HasField("way_back"):
        report.way_back.CopyFrom(_way_on(census.view, census.service))
    report.verdict = outcome.verdict
    report.reason = outcome.reason or (report.reason if outcome.verdict == report.VERDICT_WAITING else "")
    if outcome.verdict == report.VERDICT_STARTED and not report.folder_warnings:
        add_file_warnings(report, census)


def _way_on(view: View, service: Service) -> Remedy:
    """Return the advice for a service that a wait has given up."""
    failed = blocking_service(view, service)
    advice = "the cause; the cluster keeps trying"
    if failed is not None and why_only_run(view, failed):
        advice = f"the cause in {name_of(failed)}, and deploy again"
    return Remedy(action=f"Remove {advice}.", cli=f"remove {advice}")


def _version_meant(wait: Wait, view: View, service: Service) -> int:
    """A client that names no version means a user's latest write, so an automatic rollback fails its wait."""
    if not wait.names_version and is_undone(view, service):
        return min(wait.since, service.spec_version.index - 1)
    return wait.since


def _add_advice(view: View, service: Service, report: ServiceProgress, now_ns: int, is_visible: _Sees) -> None:
    if report.superseded or report.verdict not in (*FAILED_VERDICTS, report.VERDICT_WAITING):
        return
    if (remedy := way_forward(service, report)) is not None:
        report.way_back.CopyFrom(remedy)
        return
    if (remedy := way_back(view, service)) is not None:
        report.way_back.CopyFrom(remedy)
    elif report.verdict == report.VERDICT_UPDATE_PAUSED and only_restarts(service):
        report.way_back.CopyFrom(way_past_restart(name_of(service)))
    elif report.verdict == report.VERDICT_UPDATE_PAUSED and (remedy := only_correction(service)) is not None:
        report.way_back.CopyFrom(remedy)
    was_rolled_back = report.verdict == report.VERDICT_ROLLED_BACK
    if (task := telling_task(view, service, now_ns, was_rolled_back=was_rolled_back)) and is_visible(task):
        report.log_task_id = task.id
    if report.verdict == report.VERDICT_UPDATE_PAUSED or (was_rolled_back and is_undone(view, service)):
        report.notes.extend(failure_notes(view, service))
        if outage := outage_of(view, service):
            report.outage = outage
        if runs_once(view, service):
            report.notes.extend(held_up_notes(view, service, is_visible))
    elif report.verdict == report.VERDICT_FAILED:
        report.notes.extend(held_up_notes(view, service, is_visible))
        report.notes.extend(overdue_notes(filter(is_wanted, view.tasks_of_service(service.id).values())))
    if report.verdict in FAILED_VERDICTS:
        report.notes.extend(changed_notes(view, service, is_visible))
        report.notes.extend(pruned_notes(view, service, is_visible))

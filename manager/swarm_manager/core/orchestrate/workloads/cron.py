"""Scheduled jobs: starts the next run when its time has come, or records why it was skipped.

Theory of operation
    `Service.schedule_status` holds the next time, computed once, and the last runs.  Schedules follow the leader's wall
    clock.  If several times have passed, only the last one counts: one run makes up for those missed while there was no
    leader, unless it is past its starting deadline.  `schedule_times` ensures that no time counts twice.

    A run starts by incrementing `job_iteration` (see jobs.py), in the same change of the service that sets the next
    time, so two leaders cannot start the same run.

    A schedule that was changed or resumed counts from now.  A manual one has no times, and only records runs.
"""

from swarm_api.defaults import SCHEDULE_HISTORY_LIMIT
from swarm_api.objects_pb2 import OBJECT_KIND_SERVICE, ScheduledRun, ScheduleStatus, Service
from swarm_api.spec.crontab import CrontabError, parse_crontab
from swarm_api.specs_pb2 import CronSchedule
from swarm_api.states import is_wanted

from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.orchestrate.slots.single_runs import earlier_run, is_only_run
from swarm_manager.core.orchestrate.workloads.jobs import allows_concurrent_runs, job_progress
from swarm_manager.core.orchestrate.workloads.schedule_times import next_unused_s, use_due_s
from swarm_manager.core.quotas import growths
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.times import SECOND_NS, duration_ns, ns, timestamp

STARTED_MANUALLY = "started manually"


def update_schedule(txn: PlanningTransaction, service: Service) -> Service:
    """The service with its ended runs recorded and the next one started if it is due; stored if that changed it."""
    new = copy_of(service)
    if service.spec.HasField("schedule"):
        _record_runs(txn, new)
        _start_due_run(txn, new)
        _drop_old_runs(new)
    else:
        new.ClearField("schedule_status")
    if new == service:
        return service
    txn.put(OBJECT_KIND_SERVICE, new)
    return new


def kept_iterations(service: Service) -> set[int]:
    """The iterations whose tasks are kept: those in `schedule_status`, and the current one."""
    return {int(run.iteration) for run in service.schedule_status.runs} | {int(service.job_iteration.index)}


def _record_runs(txn: PlanningTransaction, service: Service) -> None:
    """Record runs that ended, and those that a user started."""
    runs, current = service.schedule_status.runs, service.job_iteration.index
    if current and not any(run.iteration == current for run in runs):
        asked = ScheduledRun(iteration=current, started_at=txn.now, message=STARTED_MANUALLY)
        asked.asked_version = service.meta.version.index
        service.schedule_status.runs.insert(0, asked)
    for run in service.schedule_status.runs:
        if run.outcome != ScheduledRun.OUTCOME_RUNNING:
            continue
        job = job_progress(txn, service, int(run.iteration))
        if job.is_over and job.failed:
            _end(txn, run, ScheduledRun.OUTCOME_FAILED, f"{job.failed} of {job.wanted} tasks failed")
        elif job.is_over:
            _end(txn, run, ScheduledRun.OUTCOME_COMPLETED, "")
        elif run.iteration != current and not allows_concurrent_runs(service.spec) and not earlier_run(txn, service):
            _end(txn, run, ScheduledRun.OUTCOME_REPLACED, "stopped for the next run")


def _end(txn: PlanningTransaction, run: ScheduledRun, outcome: ScheduledRun.Outcome.ValueType, message: str) -> None:
    run.outcome = outcome
    run.message = message or run.message
    run.ended_at.CopyFrom(txn.now)


def _start_due_run(txn: PlanningTransaction, service: Service) -> None:
    """Start or skip the run that is due, and compute the next time if it is not known."""
    schedule, status = service.spec.schedule, service.schedule_status
    if status.schedule != schedule or schedule.suspended:
        status.CopyFrom(ScheduleStatus(schedule=schedule, runs=status.runs))
    status.message = ""
    if schedule.manual or schedule.suspended or _waits(txn, service):
        return
    zone = txn.zone_of(schedule.time_zone)
    try:
        table = parse_crontab(schedule.expression)
    except CrontabError as error:
        _stop(status, str(error))
        return
    if zone is None:
        _stop(status, f"The leading manager does not know the time zone {schedule.time_zone}.")
        return
    now_s = txn.wall_ns // SECOND_NS
    if 0 < ns(status.next_run_at) <= txn.wall_ns:
        _start_or_skip(txn, service, use_due_s(status, table, now_s, zone) * SECOND_NS)
    next_s = next_unused_s(status, table, now_s, zone)
    if next_s is None:
        _stop(status, f"The schedule never comes: {schedule.expression}")
        return
    status.next_run_at.CopyFrom(timestamp(next_s * SECOND_NS))
    status.wall_ahead_ns = txn.wall_ahead_ns
    _waits(txn, service)


def _waits(txn: PlanningTransaction, service: Service) -> bool:
    """Whether the next run is known and still to come: plan again then.

    When the wall clock was set back, an earlier time may come before it.
    """
    status = service.schedule_status
    next_run_ns = ns(status.next_run_at)
    if next_run_ns <= txn.wall_ns or txn.wall_ahead_ns < status.wall_ahead_ns - SECOND_NS:
        return False
    txn.wake(service.id, next_run_ns - txn.wall_ahead_ns)
    return True


def _stop(status: ScheduleStatus, why: str) -> None:
    status.ClearField("next_run_at")
    status.message = why


def _start_or_skip(txn: PlanningTransaction, service: Service, due_ns: int) -> None:
    schedule, runs = service.spec.schedule, service.schedule_status.runs
    late_ns = txn.wall_ns - due_ns
    is_running = any(run.outcome == ScheduledRun.OUTCOME_RUNNING for run in runs)
    if schedule.HasField("starting_deadline") and late_ns > duration_ns(schedule.starting_deadline):
        _skip(txn, service, due_ns, f"missed its starting deadline: {late_ns // SECOND_NS} s late")
    elif schedule.concurrency == CronSchedule.CONCURRENCY_FORBID and is_running and not _is_lost(txn, service):
        _skip(txn, service, due_ns, "the previous run is still in progress")
    elif is_running and allows_concurrent_runs(service.spec) and not _has_room_for_another_run(txn, service):
        _skip(txn, service, due_ns, "one more run at once would exceed a quota or the limit of the state")
    else:
        _start(txn, service, due_ns)


def _is_lost(txn: PlanningTransaction, service: Service) -> bool:
    """Say whether all that is left of a run is on lost nodes and gets no successor, so that it may never end."""
    live = [task for task in txn.tasks_of_service(service.id).values() if is_wanted(task) and is_live(task)]
    return bool(live) and all(is_beyond_control(txn, task) and is_only_run(txn, service, task) for task in live)


def _has_room_for_another_run(txn: PlanningTransaction, service: Service) -> bool:
    started = copy_of(service)
    started.job_iteration.index += 1
    return all(growth.fits for growth in growths(txn, [txn.services[service.id]], [started]))


def _skip(txn: PlanningTransaction, service: Service, due_ns: int, reason: str) -> None:
    run = ScheduledRun(
        scheduled_at=timestamp(due_ns), ended_at=txn.now, outcome=ScheduledRun.OUTCOME_SKIPPED, message=reason
    )
    service.schedule_status.runs.insert(0, run)


def _start(txn: PlanningTransaction, service: Service, due_ns: int) -> None:
    service.job_iteration.index += 1
    run = ScheduledRun(iteration=service.job_iteration.index, scheduled_at=timestamp(due_ns), started_at=txn.now)
    if not allows_concurrent_runs(service.spec):
        for previous in service.schedule_status.runs:
            if previous.outcome == ScheduledRun.OUTCOME_RUNNING:
                _end(txn, previous, ScheduledRun.OUTCOME_REPLACED, "stopped for the next run")
    service.schedule_status.runs.insert(0, run)


def _drop_old_runs(service: Service) -> None:
    """Keep running runs, and the last ones of the others up to the limit. Skipped runs are limited separately."""
    limit = service.spec.schedule.history_limit or SCHEDULE_HISTORY_LIMIT
    remaining = {True: limit, False: limit}
    kept = []
    for run in service.schedule_status.runs:
        is_skipped = run.outcome == ScheduledRun.OUTCOME_SKIPPED
        if run.outcome == ScheduledRun.OUTCOME_RUNNING or remaining[is_skipped] > 0:
            kept.append(run)
        remaining[is_skipped] -= run.outcome != ScheduledRun.OUTCOME_RUNNING
    del service.schedule_status.runs[:]
    service.schedule_status.runs.extend(kept)

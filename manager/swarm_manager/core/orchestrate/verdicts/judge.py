"""Did it work? One function answers for waits, listings, the history, removals, follows and the overview.

It counts the tasks (`census.py`), and takes the first row of a table that applies. The verdict does not rely on the
planner having seen the latest change: it is true from the commit of that change on.
"""

from collections.abc import Callable

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_stopped

from swarm_manager.core.orchestrate.dependencies.own_dependencies import taken_back
from swarm_manager.core.orchestrate.specs.spec_fates import fate_of
from swarm_manager.core.orchestrate.verdicts.census import Aim, Census, take_census
from swarm_manager.core.orchestrate.verdicts.earlier_writes import end_of_write
from swarm_manager.core.orchestrate.verdicts.task_history import is_failed_rename
from swarm_manager.core.orchestrate.verdicts.verdict import STATE_OF_CAUSE, Cause, Verdict
from swarm_manager.core.orchestrate.volumes.data_search import newcomers
from swarm_manager.core.orchestrate.workloads.run_now import was_run_since
from swarm_manager.core.routes.kept_targets import wrong_target
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.core.state.update_states import PAUSED, UNDER_WAY

#: How long a task must have run to count: a container that exits at once is not running.
STABLE_NS = SECOND_NS // 2

_AWAITING_TASKS = (Cause.UPDATING, Cause.TASKS_CHANGING, Cause.SETTLING, Cause.JOB_RUNNING)


def judge(
    view: View, service: Service, now_ns: int, *, since: int | None = None, stable_ns: int = STABLE_NS
) -> Verdict:
    """Judge the service at this time of the cluster clock.

    With `since`, judge the write that had this version of the state. While the spec of that write lives on, both are
    the same. Example: after an automatic rollback the service has converged, and the write was rolled back.
    """
    census = take_census(view, service, max(now_ns, view.clock_ns), stable_ns)
    is_asked_run = since is not None and census.aim is Aim.COMPLETE and was_run_since(service, since)
    cause = next(cause for cause, applies in (_OF_RUN if is_asked_run else _TABLES[census.aim]) if applies(census))
    if cause in _AWAITING_TASKS and census.lost_data():  # waiting does not bring them back
        cause = Cause.DATA_SOUGHT if newcomers(view) else Cause.DATA_LOST
    if since is not None:
        fate = fate_of(service, since)
        if ending := end_of_write(service, since, fate):
            return Verdict(ending, cause_of_tasks=cause, census=census, fate=fate)
    is_waiting = census.aim is not Aim.END and STATE_OF_CAUSE[cause] == ServiceProgress.VERDICT_WAITING
    if is_waiting and not census.counts.running and is_failed_rename(view, service, census.now_ns):
        return Verdict(Cause.RENAME_FAILED, cause_of_tasks=cause, census=census)
    return Verdict(cause, cause_of_tasks=cause, census=census)


def _is_falling_back(census: Census) -> bool:
    has_stopped = _is_paused(census) or _has_dependency_taken_back(census)
    return has_stopped and (census.returning_task() is not None or census.awaits_comparison())


def _has_dependency_taken_back(census: Census) -> bool:
    return _is_updating(census) and any(taken_back(census.view, census.service))


def _is_paused(census: Census) -> bool:
    """A restart that has failed counts as failed tasks, because there is nothing to roll back."""
    if census.service.update_status.state not in PAUSED:
        return False
    return not (census.service.HasField("restart_asked_at") and _have_tasks_failed(census))


def _is_updating(census: Census) -> bool:
    return census.service.update_status.state in UNDER_WAY


def _have_tasks_failed(census: Census) -> bool:
    """Say whether tasks have failed for good, and no more are going to start."""
    counts = census.counts
    return counts.failed > 0 and counts.running + counts.paused + counts.completed + counts.failed >= counts.wanted


def _are_tasks_changing(census: Census) -> bool:
    counts = census.counts
    is_complete = counts.up_to_date + counts.paused + counts.finished == counts.wanted == len(census.wanted)
    return not is_complete or counts.misplaced > 0


def _otherwise(_: Census) -> bool:
    return True


_Table = tuple[tuple[Cause, Callable[[Census], bool]], ...]
_OF_RUN: _Table = (
    (Cause.CONVERGED, lambda census: census.counts.completed >= census.counts.wanted),
    (Cause.TASKS_FAILED, _have_tasks_failed),
    (Cause.JOB_RUNNING, _otherwise),
)
_TABLES: dict[Aim, _Table] = {
    Aim.RUN: (
        (Cause.FALLING_BACK, _is_falling_back),
        (Cause.DEPENDENCY_TAKEN_BACK, _has_dependency_taken_back),
        (Cause.UPDATE_PAUSED, _is_paused),
        (Cause.UPDATING, _is_updating),
        (Cause.TASKS_FAILED, _have_tasks_failed),
        (Cause.TASKS_CHANGING, _are_tasks_changing),
        (Cause.SETTLING, lambda census: census.counts.settling > 0),
        (Cause.TASKS_PAUSED, lambda census: census.counts.paused > 0),
        (Cause.WRONG_PORT, lambda census: bool(wrong_target(census.view, census.service))),
        (Cause.CONVERGED, _otherwise),
    ),
    Aim.COMPLETE: (
        (Cause.STOPPED, lambda census: is_stopped(census.service.spec)),
        (Cause.CONVERGED, lambda census: census.service.spec.HasField("schedule")),
        *_OF_RUN,
    ),
    Aim.END: (
        (Cause.STOPPING, lambda census: census.counts.stopping > 0),
        (Cause.REMOVED, lambda census: census.service.pending_delete),
        (Cause.STOPPED, _otherwise),
    ),
}

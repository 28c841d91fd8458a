"""Has it started? This is what docker compose waits for, and it is less than "did it work?".

A release has started when its program has run in every slot, even if it then crashed. A wait for that has no time
limit, so it fails as soon as a dependency has failed, or only a user can help. The cluster keeps trying either way.

A start is not enough for a release that replaces a running one: if that came back, a script's next step would test it
and take it for the new one. Such a release is judged as by `--wait`.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from swarm_api.control_pb2 import ServiceProgress, WaitServicesRequest
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.states import is_failure, is_wanted, problem_of
from swarm_api.types_pb2 import (
    RESTART_ORIGIN_DEFAULT,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_SHUTDOWN,
    UpdateConfig,
)

from swarm_manager.core.orchestrate.dependencies.blocker import BlockerKind
from swarm_manager.core.orchestrate.dependencies.conditions import is_failing, unmet_conditions
from swarm_manager.core.orchestrate.dependencies.graph import all_dependencies
from swarm_manager.core.orchestrate.dependencies.update_blockers import blocking_service
from swarm_manager.core.orchestrate.readiness.renames import renamed_from
from swarm_manager.core.orchestrate.slots.reconciler import slot_key
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.orchestrate.specs.spec_changes import config_in_force, is_replacing, is_switched_off
from swarm_manager.core.orchestrate.specs.task_template import or_superseded, outdated_test
from swarm_manager.core.orchestrate.updates.resuming import can_retry
from swarm_manager.core.orchestrate.verdicts.census import Aim
from swarm_manager.core.orchestrate.verdicts.judge import judge
from swarm_manager.core.orchestrate.verdicts.progress import report_of
from swarm_manager.core.orchestrate.verdicts.verdict import Cause, Verdict
from swarm_manager.core.orchestrate.workloads.one_shots import has_finished
from swarm_manager.core.schedule.pipeline import waits_for_node
from swarm_manager.core.state.objects import has_started, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

_SETTLE_NS = SECOND_NS  # so that the user hears of a program that exits at once
_NODE_WAIT_NS = 15 * SECOND_NS  # a node may be reconnecting
_REFUSALS = 2  # the first try may have begun before the write
_CRASHES, _CRASHING_NS = 3, 120 * SECOND_NS  # for crashes that `dead_ends.py` leaves out, such as slow ones
#: What follows from a release that has run. The other failures keep it from running.
_AFTER_START = (Cause.UPDATE_PAUSED, Cause.FALLING_BACK, Cause.ROLLED_BACK, Cause.TASKS_FAILED, Cause.RENAME_FAILED)
_OF_UPDATE = (Cause.UPDATING, Cause.FALLING_BACK, Cause.UPDATE_PAUSED)
_HOPELESS = (Cause.DATA_LOST, Cause.DEPENDENCY_TAKEN_BACK, Cause.REPLACED_TOO_SOON, Cause.FORGOTTEN)


class Outcome(NamedTuple):
    """How a wait ends, or that it goes on."""

    verdict: ServiceProgress.Verdict.ValueType
    reason: str = ""


class StartJudge:
    """Judges the services of one write, at one moment."""

    def __init__(self, view: View, since: int, now_ns: int, is_awaited: Callable[[Service], bool]) -> None:
        """`since` is the version of the write, and `is_awaited` says which services belong to it."""
        self._view, self._since, self._now_ns = view, since, now_ns
        self._is_awaited = is_awaited

    def outcome(self, verdict: Verdict, goal: WaitServicesRequest.Goal.ValueType) -> Outcome | None:
        """Return how the wait for the service stands; None if the usual verdict holds."""
        if goal == WaitServicesRequest.GOAL_STARTED and not self._awaits_verdict(verdict):
            return self._until_started(verdict)
        return self._until_working(verdict)

    def _awaits_verdict(self, verdict: Verdict) -> bool:
        """Say whether the release replaces one that ran, and has yet to prove that it can."""
        service = verdict.census.service
        if verdict.is_done:
            return False
        if verdict.cause is Cause.ROLLED_BACK or renamed_from(self._view, service):
            return True
        if verdict.cause not in _OF_UPDATE or service.HasField("restart_asked_at") or self._starts_fallback(verdict):
            return False
        tries = self._tries(verdict)
        is_retried_by_deploy = can_retry(self._view, service) and not service.update_status.stays_paused
        if is_retried_by_deploy and not any(map(self._has_changed, tries)):
            return False  # it failed before this write, which only scales the earlier release
        rolls_back = config_in_force(service).failure_action == UpdateConfig.FAILURE_ACTION_ROLLBACK
        return rolls_back or any(task.HasField("fallback") for task in tries) or not self._had_ended(service)

    def _had_ended(self, service: Service) -> bool:
        """Say whether the tasks of earlier releases show that none of them ran at the time of the write."""
        earlier = list(filter(outdated_test(self._view, service), self._view.tasks_of_service(service.id).values()))
        stopped = (task for task in earlier if task.status.state == TASK_STATE_SHUTDOWN)
        return bool(earlier) and not any(map(has_started, earlier)) and not any(map(self._has_changed, stopped))

    def _has_changed(self, task: Task) -> bool:
        return task.meta.version.index > self._since

    def _until_started(self, verdict: Verdict) -> Outcome:
        """Return whether the service has started, with what has gone wrong since."""
        service = verdict.census.service
        if failure := self.dependency_failure(service) or self._why_it_cannot_start(verdict):
            return Outcome(ServiceProgress.VERDICT_FAILED, failure)
        if awaited := next(self._unmet(service), None):
            need, needed = awaited
            if need.condition != need.CONDITION_STARTED:
                return Outcome(ServiceProgress.VERDICT_WAITING, f"waits for {name_of(needed)}")
        if self._is_after_start(verdict) or verdict.cause is Cause.WRONG_PORT:
            return Outcome(ServiceProgress.VERDICT_STARTED, report_of(verdict).reason)
        if verdict.is_done or self._has_started_everywhere(verdict):
            crashes = self._new_failures(verdict)
            return Outcome(ServiceProgress.VERDICT_STARTED, _crash_of(crashes[-1]) if crashes else "")
        return self._if_blocked(verdict) or Outcome(ServiceProgress.VERDICT_WAITING)

    def _until_working(self, verdict: Verdict) -> Outcome | None:
        """Return why to give up a service, or to wait although it works; None if the usual verdict holds."""
        if verdict.is_done:  # but its migration may still run
            start = self._until_started(verdict)
            return None if start.verdict == ServiceProgress.VERDICT_STARTED else start
        if verdict.state != ServiceProgress.VERDICT_WAITING or verdict.cause is Cause.FALLING_BACK:
            return None
        failure = self.dependency_failure(verdict.census.service) or self._why_it_does_not_work(verdict)
        if failure:
            return Outcome(ServiceProgress.VERDICT_FAILED, failure)
        blocked = self._if_blocked(verdict)
        return blocked and blocked._replace(verdict=ServiceProgress.VERDICT_FAILED)

    def dependency_failure(self, service: Service) -> str:
        """Return why a dependency that the service waits for, also through others, will not be ready."""
        seen, unvisited = {service.id}, [service]
        while unvisited:
            for need, needed in self._unmet(unvisited.pop()):
                verdict = self._judged(needed)
                is_start = need.condition == need.CONDITION_STARTED
                why = self._why_it_cannot_start(verdict) if is_start else self._why_it_does_not_work(verdict)
                if need.condition == need.CONDITION_HEALTHY and has_finished(self._view, needed):
                    why = "it has exited with 0, so it cannot become healthy"
                if why:
                    return f"its dependency {name_of(needed)} has failed: {why}"
                if needed.id not in seen:
                    seen.add(needed.id)
                    unvisited.append(needed)
        return ""

    def placement_failure(self, job: Service) -> str:
        """Return why the task of a one-off command gets no node."""
        return self._why_no_node(self._judged(job))

    def _judged(self, service: Service) -> Verdict:
        return judge(self._view, service, self._now_ns, since=self._since)

    def _unmet(self, service: Service) -> Iterator[tuple[ServiceDependency, Service]]:
        """Yield the dependencies of this write that are not ready, first those that have to do more than start."""
        for need in sorted(service.spec.depends_on, key=lambda need: need.condition == need.CONDITION_STARTED):
            needed = self._view.referred_to(SERVICE, need.service)
            if needed is None or not self._is_awaited(needed):
                continue
            is_undone = not need.optional and self._judged(needed).cause is Cause.ROLLED_BACK
            if is_undone or any(unmet_conditions(self._view, [need])):
                yield need, needed

    def _if_blocked(self, verdict: Verdict) -> Outcome | None:
        """A service may wait for one that has crashed, until a migration cures that."""
        unmet = list(unmet_conditions(self._view, verdict.census.service.spec.depends_on))
        if absent := next((one.name for one in unmet if one.kind is BlockerKind.ABSENT), ""):
            return Outcome(ServiceProgress.VERDICT_FAILED, f"its dependency {absent} is not deployed")
        # A restart has no new release, so `blocking_service` does not know what holds it up.
        others = (one.service for one in unmet)
        failed = (other for other in others if other and not self._is_awaited(other) and self._has_failed(other))
        blocker = blocking_service(self._view, verdict.census.service) or next(failed, None)
        if blocker is None:
            return None
        is_awaited = self._is_awaited(blocker)
        if is_awaited and not self._judged(blocker).has_failed:
            return None
        reason = f"it waits for {name_of(blocker)}, which has failed"
        return Outcome(ServiceProgress.VERDICT_STARTED if is_awaited else ServiceProgress.VERDICT_FAILED, reason)

    def _has_failed(self, service: Service) -> bool:
        return service.update_status.failed or is_failing(self._view, service)

    def _why_it_cannot_start(self, verdict: Verdict) -> str:
        if verdict.cause in _HOPELESS:
            return report_of(verdict).reason
        if verdict.is_done:
            return ""
        tries = self._tries(verdict)
        started = {slot_key(task) for task in tries if _has_run(task)}
        refused = [task for task in tries if is_failure(task.status) and slot_key(task) not in started]
        recent = [slot_key(task) for task in refused if self._has_changed(task)]
        is_repeated = len(recent) - len(set(recent)) >= _REFUSALS - 1
        if refused and (is_repeated or verdict.cause in _AFTER_START):
            return f"it cannot start: {problem_of(refused[-1].status)}"
        if self._is_after_start(verdict) and verdict.has_failed and not (started or self._follows_failure(verdict)):
            return report_of(verdict).reason
        return self._why_no_node(verdict)

    def _follows_failure(self, verdict: Verdict) -> bool:
        """Return whether the update of a dependency has failed. `dependency_failure` says whether that is an error."""
        needed = all_dependencies(verdict.census.service, partial(self._view.referred_to, SERVICE))
        return any(self._is_awaited(other) and other.update_status.failed for other in needed)

    def _why_no_node(self, verdict: Verdict) -> str:
        unplaced = (task for task in self._tries(verdict) if is_wanted(task) and waits_for_node(task))
        stuck = (task for task in unplaced if self._now_ns - ns(task.status.timestamp) > _NODE_WAIT_NS)
        return next((task.status.err for task in stuck), "")

    def _why_it_does_not_work(self, verdict: Verdict) -> str:
        if why := self._why_it_cannot_start(verdict):
            return why
        if self._is_after_start(verdict):
            return report_of(verdict).reason
        failures = self._new_failures(verdict)
        if unhealthy := [task for task in failures if task.status.unhealthy] or self._failing_checks(verdict):
            return problem_of(unhealthy[-1].status)
        crashes = [task for task in failures if _has_run(task) and not task.status.interrupted]
        if crashes and verdict.census.service.restart_origin == RESTART_ORIGIN_DEFAULT:
            return problem_of(crashes[-1].status)
        span_ns = ns(failures[-1].status.timestamp) - ns(failures[0].status.timestamp) if failures else 0
        keeps_crashing = len(failures) >= _CRASHES and span_ns > _CRASHING_NS
        if failures and (keeps_crashing or verdict.is_dead_end(self._since)):
            return f"it keeps crashing: {problem_of(failures[-1].status)}"
        return ""

    def _failing_checks(self, verdict: Verdict) -> list[Task]:
        """Return the tasks that run on with a failing check. That of a one-shot says nothing about its work."""
        if runs_once(self._view, verdict.census.service):
            return []
        running = filter(is_live, self._tries(verdict))
        return [task for task in running if task.status.unready or task.status.unhealthy]

    def _has_started_everywhere(self, verdict: Verdict) -> bool:
        census = verdict.census
        settled = (task for task in self._tries(verdict) if self._has_settled(task))
        slots = set(map(slot_key, settled))
        if census.aim is Aim.COMPLETE:  # a job starts its later tasks as earlier ones end
            return bool(slots)
        return census.aim is Aim.RUN and len(slots) >= census.counts.wanted > 0

    def _has_settled(self, task: Task) -> bool:
        if not is_live(task):
            return _has_run(task) and (is_wanted(task) or self._has_changed(task))
        began_ns = ns(task.status.running_since) or ns(task.status.timestamp)
        is_present = is_wanted(task) and not self._view.node_is_gone(task.node_id)
        return is_present and has_started(task) and self._now_ns - began_ns >= _SETTLE_NS

    def _new_failures(self, verdict: Verdict) -> list[Task]:
        failed = (task for task in self._tries(verdict) if is_failure(task.status))
        return [task for task in failed if self._has_changed(task)]

    def _is_after_start(self, verdict: Verdict) -> bool:
        return verdict.cause in _AFTER_START and not self._starts_fallback(verdict)

    def _starts_fallback(self, verdict: Verdict) -> bool:
        """Say whether the write only starts a service that had fallen back before it was stopped."""
        service = verdict.census.service
        before = service.previous_spec
        is_start = is_switched_off(before) and not is_replacing(before, service.spec)
        has_fallen_back = service.update_status.failed and bool(service.rollout.held)
        return is_start and has_fallen_back and not self._of_written_release(verdict)

    def _tries(self, verdict: Verdict) -> list[Task]:
        """Return the tasks that the write is to start, in the order of their last reports."""
        if not self._starts_fallback(verdict):
            return self._of_written_release(verdict)
        tasks = self._view.tasks_of_service(verdict.census.service.id).values()
        return sorted((task for task in tasks if not task.before_stop), key=lambda task: ns(task.status.timestamp))

    def _of_written_release(self, verdict: Verdict) -> list[Task]:
        """Return the tasks of the written release, in the order of their last reports."""
        service = verdict.census.service
        is_outdated = outdated_test(self._view, service)
        is_earlier = or_superseded(service, is_outdated)
        tasks = sorted(self._view.tasks_of_service(service.id).values(), key=lambda task: ns(task.status.timestamp))
        if verdict.cause is Cause.ROLLED_BACK:
            return [task for task in tasks if is_outdated(task) and self._has_changed(task)]
        iteration = service.job_iteration.index
        return [task for task in tasks if not is_earlier(task) and task.job_iteration.index == iteration]


def _has_run(task: Task) -> bool:
    status = task.status
    has_exited = status.state in (TASK_STATE_COMPLETE, TASK_STATE_FAILED) and not status.interrupted
    return has_started(task) or status.HasField("running_since") or (has_exited and not status.start_failed)


def _crash_of(task: Task) -> str:
    return f"it has started, but then failed: {problem_of(task.status)}"

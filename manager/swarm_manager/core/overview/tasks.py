"""The rows of a service's tasks, and which tasks are in trouble.

A task is judged together with those before it in its slot. So a crash loop has one judgement, whether its latest
container waits, starts, runs or has just ended, until a task has outlived its probation (`slots/probation.py`).
"""

from collections.abc import Callable
from enum import Enum
from functools import cached_property
from typing import NamedTuple

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.naming import task_name
from swarm_api.objects_pb2 import Service, Task, TaskStatus
from swarm_api.overview_pb2 import (
    SEVERITY_BUSY,
    SEVERITY_ERROR,
    SEVERITY_NONE,
    SEVERITY_OK,
    SEVERITY_WARNING,
    Judgement,
    TaskRow,
)
from swarm_api.spec.modes import is_job
from swarm_api.states import fails_checks, has_ended, is_failure, is_wanted, message_of, problem_of, state_name
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED, TASK_STATE_REJECTED, TASK_STATE_RUNNING

from swarm_manager.core.orchestrate.readiness.proofs import is_overdue, missing_proof
from swarm_manager.core.orchestrate.readiness.task_notes import with_note
from swarm_manager.core.orchestrate.slots.disconnects import DisconnectWaits
from swarm_manager.core.orchestrate.slots.outages import rejected_stand_ins
from swarm_manager.core.orchestrate.slots.probation import CRASH_LOOP_NS, STABLE_AFTER_CRASH_NS, probation_ns
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.volumes.volume_moves import awaits_move
from swarm_manager.core.overview.problems import sentence
from swarm_manager.core.releases import release_of_task
from swarm_manager.core.schedule.pipeline import outgoing_task
from swarm_manager.core.state.objects import awaits_proof, is_assigned, is_live, proven_since_ns
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

#: Waits for a node or an address often end by themselves, when an old task has stopped.
_PATIENCE_NS = STABLE_AFTER_CRASH_NS
_MAX_ATTEMPTS = 10


class Cause(Enum):
    """Why a slot has no working task, the worst first. The value is the state that its row shows."""

    DATA_LOST = "data lost"
    TASK_FAILED = "failed"
    TASK_FAILING = "failing"
    TASK_UNHEALTHY = "unhealthy"
    TASK_UNREADY = "unready"
    NO_NODE = "no node"
    NO_ADDRESS = "no address"


_WAITS = {TaskStatus.WAITING_FOR_NODE: Cause.NO_NODE, TaskStatus.WAITING_FOR_ADDRESS: Cause.NO_ADDRESS}


class Trouble(NamedTuple):
    """A task that needs a person."""

    cause: Cause
    task: Task
    reason: str
    attempts: tuple[Task, ...] = ()  # the tasks of its slot that ended in a row, the latest first


def shown_name(view: View, task: Task) -> str:
    """Name a task as `service ps` does."""
    return task_name(task, "" if task.slot else view.name_of_node(task.node_id))


def lifetime_ns(ended: Task) -> int:
    """Return how long a task ran; 0 if it never did."""
    return ns(ended.status.timestamp) - proven_since_ns(ended)


class TaskJudge:
    """Judges the tasks of one service at one moment."""

    def __init__(self, view: View, service: Service, progress: ServiceProgress, now_ns: int) -> None:
        self._view, self._service, self._progress, self._now_ns = view, service, progress, now_ns
        self._is_job = is_job(service.spec)
        self._is_outdated = outdated_test(view, service)
        self._disconnect_waits = DisconnectWaits(view)
        #: Those among the tasks whose rows were made.
        self.troubles: list[Trouble] = []
        #: When time alone changes those rows.
        self.due_ns: list[int] = []

    @cached_property
    def _has_rejections(self) -> bool:
        tasks = self._view.tasks_of_service(self._service.id).values()
        return any(task.status.state == TASK_STATE_REJECTED for task in tasks)

    def is_shown(self, task: Task) -> bool:
        """Say whether the task is wanted, or is known to have a container still."""
        if is_live(task):
            return is_wanted(task) or (is_assigned(task) and not self._view.node_is_gone(task.node_id))
        return is_wanted(task) and task.job_iteration.index == self._service.job_iteration.index

    def may_have_trouble(self, task: Task) -> bool:
        """Say whether the task's row can add to `troubles` or `due_ns`."""
        if self._view.node_is_gone(task.node_id) and self._has_rejections:
            return True
        return bool(task.replaces or task.status.err or task.status.unready) or is_overdue(task) or not is_live(task)

    def row(self, task: Task) -> TaskRow:
        """Describe a task that is shown."""
        return TaskRow(
            id=task.id,
            name=shown_name(self._view, task),
            judgement=self._judgement(task),
            service_id=task.service_id,
            node_id=task.node_id,
            state=task.status.state,
            since=task.status.timestamp,
        )

    def _judgement(self, task: Task) -> Judgement:
        if not is_wanted(task):
            return Judgement(severity=SEVERITY_BUSY, state="stopping")
        if self._is_away(task):
            if self._has_rejections and (rejected := rejected_stand_ins(self._view, task)):
                refusing = self._view.name_of_node(rejected[0].node_id)
                reason = f"Its replacement was rejected on {refusing}. {_how_it_ended(rejected[0])}"
                self.troubles.append(Trouble(Cause.TASK_FAILING, task, reason, rejected))
                return Judgement(severity=SEVERITY_ERROR, state=Cause.TASK_FAILING.value, reason=reason)
            reason = f"Its node {self._view.name_of_node(task.node_id)} is not connected."
            return Judgement(severity=SEVERITY_WARNING, state="unknown", reason=reason)
        attempts = self._attempts(task)
        if (trouble := self._wait(task) or self._failure(task, attempts)) is not None:
            self.troubles.append(trouble)
            return Judgement(severity=SEVERITY_ERROR, state=trouble.cause.value, reason=trouble.reason)
        if attempts:
            severity = SEVERITY_WARNING if is_failure(attempts[0].status) else SEVERITY_BUSY
            return Judgement(severity=severity, state="restarting", reason=_how_it_ended(attempts[0]))
        status = self._disconnect_waits.explained(with_note(self._view, task)).status
        if status.state == TASK_STATE_RUNNING and awaits_proof(task) and not status.container.paused:
            return Judgement(severity=SEVERITY_BUSY, state="starting", reason=f"It {missing_proof(task)}.")
        return _by_status(status)

    def _is_away(self, task: Task) -> bool:
        if task.status.state == task.desired_state == TASK_STATE_RUNNING:
            return not self._view.is_known_to_run(task)
        return bool(task.node_id) and is_live(task) and self._view.node_is_gone(task.node_id)

    def _wait(self, task: Task) -> Trouble | None:
        status = task.status
        if not status.err or is_assigned(task):
            return None
        if status.waiting_for == TaskStatus.WAITING_FOR_DATA:
            return Trouble(Cause.DATA_LOST, task, sentence(status.err))
        if status.waiting_for == TaskStatus.WAITING_FOR_NODE and self._is_planned_wait(task):
            return None  # it ends by itself
        if status.waiting_for in _WAITS and self._has_passed(ns(task.meta.created_at) + _PATIENCE_NS):
            meanwhile = "" if outgoing_task(self._view, task) is None else " The old task runs on."
            return Trouble(_WAITS[status.waiting_for], task, sentence(status.err) + meanwhile)
        return None

    def _is_planned_wait(self, task: Task) -> bool:
        return bool(self._disconnect_waits.awaited_silence(task)) or awaits_move(self._view, task)

    def _failure(self, task: Task, attempts: tuple[Task, ...]) -> Trouble | None:
        if task.status.state >= TASK_STATE_FAILED and self._progress.failed:
            return Trouble(Cause.TASK_FAILED, task, _how_it_ended(task), attempts or (task,))
        if fails_checks(task.status) and task.status.state == TASK_STATE_RUNNING:
            return Trouble(Cause.TASK_UNHEALTHY, task, sentence(task.status.err))
        if task.status.unready:
            return Trouble(Cause.TASK_UNREADY, task, sentence(task.status.err))
        if is_overdue(task):
            return Trouble(Cause.TASK_UNREADY, task, f"It {missing_proof(task)}.")
        if not attempts:
            return None
        failed_at_once = is_failure(attempts[0].status) and lifetime_ns(attempts[0]) < STABLE_AFTER_CRASH_NS
        is_loop = len(attempts) > 1 and max(map(lifetime_ns, attempts[:2])) < CRASH_LOOP_NS
        if failed_at_once or is_loop:
            return Trouble(Cause.TASK_FAILING, task, _how_it_ended(attempts[0]), attempts)
        return None

    def _attempts(self, task: Task) -> tuple[Task, ...]:
        """Return the slot's latest bad ends in a row; none once this task has proved itself."""
        if task.falls_back:  # the failures before it are those of another release
            return ()
        attempts: list[Task] = []
        earlier = self._view.tasks.get(task.replaces) if is_live(task) else task
        is_of_other_release = self._other_release_test(task)
        while earlier is not None and len(attempts) < _MAX_ATTEMPTS:
            if is_of_other_release(earlier) or not self._ended_badly(earlier):
                break
            attempts.append(earlier)
            earlier = self._view.tasks.get(earlier.replaces)
        if attempts and task.status.state == TASK_STATE_RUNNING:
            trial_ns = probation_ns(self._view, task, is_of_other_release)
            if attempts[0].status.state == TASK_STATE_COMPLETE:
                trial_ns = STABLE_AFTER_CRASH_NS
            if self._has_passed(proven_since_ns(task) + trial_ns):
                return ()
        return tuple(attempts)

    def _other_release_test(self, task: Task) -> Callable[[Task], bool]:
        """Only the present release is judged, or an earlier one that is started again while the update is stalled."""
        if not (self._service.rollout.stalled and is_live(task) and self._is_outdated(task)):
            return self._is_outdated
        release = release_of_task(task)
        return lambda other: release_of_task(other) != release

    def _ended_badly(self, task: Task) -> bool:
        """Say whether a task failed, or exited at once although it should keep running."""
        if task.status.state != TASK_STATE_COMPLETE:
            return is_failure(task.status)
        return not (self._is_job or self._progress.finished) and lifetime_ns(task) < STABLE_AFTER_CRASH_NS

    def _has_passed(self, moment_ns: int) -> bool:
        if moment_ns > self._now_ns:
            self.due_ns.append(moment_ns)
        return moment_ns <= self._now_ns


def _how_it_ended(task: Task) -> str:
    if task.status.state == TASK_STATE_COMPLETE:
        return "Its command ends at once, with exit code 0."
    return sentence(problem_of(task.status) or message_of(task.status) or state_name(task.status.state))


def _by_status(status: TaskStatus) -> Judgement:
    if status.container.HasField("run") and status.state <= TASK_STATE_RUNNING and has_ended(status.container.run, 0):
        return Judgement(severity=SEVERITY_NONE, state="exited" if status.container.exited else "created")
    if status.state < TASK_STATE_RUNNING:
        state = "pending" if status.waiting_for else "starting"
        return Judgement(severity=SEVERITY_BUSY, state=state, reason=sentence(problem_of(status) or message_of(status)))
    if status.state > TASK_STATE_RUNNING:
        severity = SEVERITY_WARNING if is_failure(status) else SEVERITY_NONE
        return Judgement(severity=severity, state=state_name(status.state), reason=sentence(problem_of(status)))
    if status.container.paused:
        return Judgement(severity=SEVERITY_NONE, state="paused")
    if status.container.exited:
        return Judgement(severity=SEVERITY_BUSY, state="exited")
    return Judgement(severity=SEVERITY_OK, state="running")

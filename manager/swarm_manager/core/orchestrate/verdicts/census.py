"""Sorts and counts the tasks of a service. These are the facts that a verdict rests on."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.objects_pb2 import Service, Task, TaskStatus
from swarm_api.spec.modes import is_job, is_stopped
from swarm_api.states import is_at_rest, is_failure, is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
)

from swarm_manager.core.orchestrate.readiness.proofs import is_overdue
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.outages import is_left_out
from swarm_manager.core.orchestrate.slots.probation import probation_ns
from swarm_manager.core.orchestrate.slots.reconciler import (
    Slot,
    Test,
    created_ns,
    policy_for,
    slot_key,
)
from swarm_manager.core.orchestrate.slots.restart import restart_decision
from swarm_manager.core.orchestrate.slots.scale import replicas_of
from swarm_manager.core.orchestrate.slots.slot_release import Risk, data_risk, has_run_on_data
from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped
from swarm_manager.core.orchestrate.specs.stop_order import is_ending, time_to_stop_ns
from swarm_manager.core.orchestrate.specs.task_template import or_superseded, outdated_test
from swarm_manager.core.orchestrate.volumes.lost_data import lost_data
from swarm_manager.core.orchestrate.workloads.jobs import job_progress
from swarm_manager.core.state.objects import is_assigned, is_live, is_proven, proven_since_ns, was_proven
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

_FALLBACK_NS = 60 * SECOND_NS
_COMPARISON_NS = 20 * SECOND_NS


class Aim(Enum):
    """What the service's tasks are to do."""

    RUN = auto()
    COMPLETE = auto()  #: it is a job, or a one-shot whose run is skipped
    END = auto()  #: it was stopped or removed


@dataclass(slots=True)
class Census:
    """The tasks of a service at one moment."""

    view: View
    service: Service
    now_ns: int
    aim: Aim
    counts: ServiceProgress  #: only its numbers are set
    wanted: Sequence[Task] = ()  #: they should run
    current: Sequence[Task] = ()  #: the wanted ones that have the present spec, or that a canary leaves alone
    idle: Sequence[Task] = ()  #: the wanted ones that do not work now
    awaited: Sequence[Task] = ()  #: the current ones that are idle; of a job, all current ones
    settling: Sequence[Task] = ()  #: the current ones that work, but not yet for long enough

    def lost_data(self) -> list[str]:
        """Return a sentence for each task that waits for data which are lost."""
        waiting = (task for task in self.awaited if task.status.waiting_for == TaskStatus.WAITING_FOR_DATA)
        return sorted(filter(None, (lost_data(self.view, task) for task in waiting)))

    def returning_task(self) -> Task | None:
        """Return a task that starts the earlier release again, and still has time for that."""
        returning = (task for task in self.idle if task.falls_back and is_live(task) and not was_proven(task))
        return min((task for task in returning if self.now_ns < _due_back_ns(task)), key=slot_key, default=None)

    def awaits_comparison(self) -> bool:
        """Say whether a slot may yet fall back, because other tasks on its data may end in a moment too."""
        update = self.service.update_status
        if not update.failed:
            return False
        tasks = self.view.tasks_of_service(self.service.id).values()
        since_ns = max(ns(update.started_at), ns(update.resumed_at))
        failures_ns = (ns(task.status.timestamp) for task in tasks if is_failure(task.status))
        failed_ns = min((at_ns for at_ns in failures_ns if at_ns >= since_ns), default=0)
        if self.now_ns >= failed_ns + _COMPARISON_NS:
            return False
        on_data = filter(has_run_on_data, self.awaited)
        return any(data_risk(self.view, self.service, task) is Risk.OPEN for task in on_data)


def take_census(view: View, service: Service, now_ns: int, stable_ns: int) -> Census:
    """Count the service's tasks. One that has worked for less than `stable_ns` is settling."""
    tasks = view.tasks_of_service(service.id).values()
    if is_ending(service):
        counts = _left_to_stop(view, service)
        counts.running = sum(_runs(view, task) for task in tasks)
        return Census(view, service, now_ns, Aim.END, counts)
    if is_at_rest(service):
        return Census(view, service, now_ns, Aim.END, ServiceProgress())
    rules = NodeRules(service)
    wanted = [task for task in tasks if is_wanted(task) and not is_left_out(view, rules, task)]
    if is_job(service.spec):
        return _of_job(view, service, wanted, now_ns)
    if is_skipped(service):
        slots = _slots_wanted(view, service, wanted)
        done = 0 if service.skipped_run.failed else slots
        counts = ServiceProgress(wanted=slots, completed=done, finished=done, failed=slots - done)
        return Census(view, service, now_ns, Aim.COMPLETE, counts)
    return _of_lasting(view, service, wanted, now_ns, stable_ns)


def settled_at_ns(view: View, task: Task, is_outdated: Test, stable_ns: int) -> int:
    """Return when a task that works will have done so for long enough."""
    return proven_since_ns(task) + max(stable_ns, probation_ns(view, task, is_outdated))


def _of_job(view: View, service: Service, wanted: list[Task], now_ns: int) -> Census:
    job = job_progress(view, service)
    current = [task for task in wanted if task.job_iteration.index == service.job_iteration.index]
    counts = _left_to_stop(view, service) if is_stopped(service.spec) else ServiceProgress()
    counts.wanted, counts.completed, counts.failed = job.wanted, job.completed, job.failed
    counts.paused = sum(view.is_known_to_run(task) and task.status.container.paused for task in current)
    counts.running = counts.up_to_date = max(job.running - counts.paused, 0)
    return Census(view, service, now_ns, Aim.COMPLETE, counts, wanted, current, awaited=current)


def _of_lasting(view: View, service: Service, wanted: list[Task], now_ns: int, stable_ns: int) -> Census:
    is_outdated = outdated_test(view, service)
    current = wanted if has_unpromoted_canary(service) else [task for task in wanted if not is_outdated(task)]
    idle = [task for task in wanted if not _runs(view, task)]  # usually few, and most questions are about them
    idle_ids = {task.id for task in idle}
    running = [task for task in current if task.id not in idle_ids]
    awaited = [task for task in current if task.id in idle_ids]
    settling = [task for task in running if now_ns < settled_at_ns(view, task, is_outdated, stable_ns)]
    ends = _final_states(view, service, awaited, is_outdated)
    counts = ServiceProgress(
        wanted=_slots_wanted(view, service, wanted),
        running=len(wanted) - len(idle),
        up_to_date=len(running),
        settling=len(settling),
        paused=sum(view.is_known_to_run(task) and task.status.container.paused for task in awaited),
        completed=sum(task.status.state == TASK_STATE_COMPLETE for task in idle),
        finished=ends.count(TASK_STATE_COMPLETE),
        failed=len(ends) - ends.count(TASK_STATE_COMPLETE) + sum(map(is_overdue, awaited)),
        misplaced=_misplaced(view, service, wanted),
    )
    return Census(view, service, now_ns, Aim.RUN, counts, wanted, current, idle, awaited, settling)


def _left_to_stop(view: View, service: Service) -> ServiceProgress:
    live = list(filter(is_live, view.tasks_of_service(service.id).values()))
    down = {task.node_id for task in live if is_assigned(task) and view.node_is_gone(task.node_id)}
    times_ns = [time_to_stop_ns(service, task) for task in live if task.node_id not in down]
    found = ServiceProgress(stopping=len(times_ns), down_nodes=sorted(map(view.name_of_node, down)))
    if times_ns:
        found.time_to_stop.FromNanoseconds(max(times_ns))
    return found


def _runs(view: View, task: Task) -> bool:
    return view.is_known_to_run(task) and is_proven(task) and not task.status.container.paused


def _slots_wanted(view: View, service: Service, wanted: list[Task]) -> int:
    if not service.spec.HasField("global"):
        return replicas_of(service)
    rules = NodeRules(service)
    eligible = {node_id for node_id, facts in view.facts.items() if not facts.refusal and rules.admit(facts.node)}
    return len(eligible | {task.node_id for task in wanted})


def _final_states(view: View, service: Service, current: list[Task], is_outdated: Test) -> list[int]:
    """Return the states of the tasks that ended and that the restart policy does not replace."""
    ended = [task for task in current if not is_live(task)]
    if not ended:
        return []
    slots = {key: Slot(key) for key in map(slot_key, ended)}
    for task in view.tasks_of_service(service.id).values():
        if (slot := slots.get(slot_key(task))) is not None:
            slot.tasks[task.id] = task
    is_earlier = or_superseded(service, is_outdated)

    def is_replaced(task: Task) -> bool:
        return restart_decision(slots[slot_key(task)], task, policy_for(view, service, task), is_earlier).replace

    return [task.status.state for task in ended if not is_replaced(task)]


def _misplaced(view: View, service: Service, wanted: list[Task]) -> int:
    placement = service.spec.task.placement
    if not (placement.constraints or placement.platforms or service.image_platforms):
        return 0
    rules = NodeRules(service)
    nodes = (view.nodes[task.node_id] for task in wanted if view.is_known_to_run(task))
    return sum(not rules.keep(node) for node in nodes)


def _due_back_ns(task: Task) -> int:
    return created_ns(task) + _FALLBACK_NS + 2 * task.proof.before.opened_after_s * SECOND_NS

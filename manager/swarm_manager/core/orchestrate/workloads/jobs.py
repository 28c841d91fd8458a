"""Jobs: tasks that run to completion, a number of times (replicated job) or once on every node (global job).

Theory of operation
    Each run of a job is an *iteration* (`Service.job_iteration`); its tasks carry the number.  Each slot is one of the
    completions the iteration needs.  It is done when one of its tasks is COMPLETE, and stays done: the completed task
    keeps its desired state, so nothing replaces it.  A failed task is replaced as the restart policy says, where `any`
    means `on-failure`: a completed task never runs again.  Without a policy, neither does one that has failed
    (`slots/single_runs.py`).

    `service update --force` starts the next iteration (spec_changes.py), and so does a schedule (cron.py).  The tasks
    of other iterations are stopped and become history, unless the schedule allows concurrent runs: then each unfinished
    iteration continues in its own slots.  A deploy that changes its containers starts the next iteration, too.
    Other changes of the spec leave running tasks alone; later tasks get the new spec.

    The next iteration begins only when the tasks that are at work have ended, unless a schedule says otherwise.
"""

from collections.abc import Iterable
from typing import NamedTuple

from swarm_api.objects_pb2 import Service, Task
from swarm_api.specs_pb2 import CronSchedule, ServiceSpec
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_REMOVE,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
)

from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.healing import heal, heal_in_place
from swarm_manager.core.orchestrate.slots.outages import is_left_out
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, SlotKey, policy_for, slot_key
from swarm_manager.core.orchestrate.slots.restart import restart_decision
from swarm_manager.core.orchestrate.slots.scale import remove_tasks_of_removed_nodes
from swarm_manager.core.orchestrate.slots.single_runs import earlier_run
from swarm_manager.core.orchestrate.specs.running_one_shots import is_at_work
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_ONE_OFF_STARTS_WITHIN_NS = 3600 * 10**9  # a large image may have to be pulled; its user may have gone long ago


class JobProgress(NamedTuple):
    """The progress of an iteration of a job, in slots."""

    wanted: int
    running: int
    completed: int
    failed: int  # failed, and not retried

    @property
    def is_over(self) -> bool:
        """Whether no further task of the iteration will run."""
        return self.completed + self.failed >= self.wanted


def allows_concurrent_runs(spec: ServiceSpec) -> bool:
    """Whether a run may start while the previous one is in progress."""
    return spec.HasField("schedule") and spec.schedule.concurrency == CronSchedule.CONCURRENCY_ALLOW


def tasks_at_once(spec: ServiceSpec) -> int:
    """How many tasks of one iteration of a replicated job may run together; 0 for other modes."""
    job = spec.replicated_job
    return min(job.max_concurrent or job.total_completions, job.total_completions)


def _has_started(service: Service) -> bool:
    """Whether the job runs at all: with a schedule it waits for the first time."""
    return service.job_iteration.index > 0 or not service.spec.HasField("schedule")


# Progress


def job_progress(view: View, service: Service, iteration: int | None = None) -> JobProgress:
    """The progress of an iteration, by default of the current one."""
    number = service.job_iteration.index if iteration is None else iteration
    slots: dict[SlotKey, Slot] = {}
    for task in view.tasks_of_service(service.id).values():
        if task.job_iteration.index == number:
            slots.setdefault(slot_key(task), Slot(slot_key(task))).tasks[task.id] = task
    completed = sum(1 for slot in slots.values() if _is_done(slot, number))
    failed = sum(1 for slot in slots.values() if not _is_done(slot, number) and _has_failed(view, slot, service))
    running = sum(1 for slot in slots.values() if any(view.is_known_to_run(task) for task in slot.tasks.values()))
    wanted = _completions_wanted(view, service, slots.values())
    if number == service.job_iteration.index and is_skipped(service):
        failed = wanted if service.skipped_run.failed else 0
        completed = wanted - failed
    return JobProgress(wanted, running, completed, failed)


def _is_done(slot: Slot, iteration: int) -> bool:
    """Whether a task of the slot completed, even if it was about to be stopped."""
    return any(
        task.status.state == TASK_STATE_COMPLETE
        and task.desired_state < TASK_STATE_REMOVE
        and task.job_iteration.index == iteration
        for task in slot.tasks.values()
    )


def _has_failed(view: View, slot: Slot, service: Service) -> bool:
    """Whether the slot's task ended and is not retried."""
    newest = slot.newest()
    if newest is None or is_live(newest):
        return False
    return not restart_decision(slot, newest, policy_for(view, service, newest), lambda _: False).replace


def _completions_wanted(view: View, service: Service, slots: Iterable[Slot]) -> int:
    if not _has_started(service) or service.pending_delete:
        return 0
    if service.spec.HasField("replicated_job"):
        return int(service.spec.replicated_job.total_completions)
    rules = NodeRules(service)
    nodes = {node_id for node_id, facts in view.facts.items() if not facts.refusal and rules.admit(facts.node)}
    wanted = (task for slot in slots for task in slot.wanted())
    return len(nodes | {task.node_id for task in wanted if not is_left_out(view, rules, task)})


# Orchestration


def is_abandoned_or_over(txn: PlanningTransaction, job: Service) -> bool:
    """Whether to remove a one-off job: it has ended, or its client and its manager died before it started."""
    if not job.spec.task.one_off:
        return False
    if job_progress(txn, job).is_over:
        return True
    if any(task.status.state >= TASK_STATE_STARTING for task in txn.tasks_of_service(job.id).values()):
        return False
    ends_ns = ns(job.meta.created_at) + _ONE_OFF_STARTS_WITHIN_NS
    txn.wake(job.id, ends_ns)
    return txn.now_ns >= ends_ns


def run_job(reconciler: ServiceReconciler) -> None:
    """Take the next step of the job: retry, start and stop tasks."""
    service = reconciler.service
    rules, iteration = NodeRules(service), int(service.job_iteration.index)
    is_global = service.spec.HasField("global_job")
    if is_global:
        remove_tasks_of_removed_nodes(reconciler)
    if earlier_run(reconciler.txn, service) is not None:
        _stop(reconciler, [task for task in _wanted(reconciler) if not is_at_work(reconciler.txn, task)])
        return
    if not allows_concurrent_runs(service.spec):
        _stop(reconciler, [task for task in _wanted(reconciler) if task.job_iteration.index != iteration])
    for slot in reconciler.in_order():
        _heal(reconciler, slot, rules)
    if not _has_started(service):
        return
    if is_global:
        _cover_nodes(reconciler, rules, iteration)
        return
    for number in sorted({int(task.job_iteration.index) for task in _wanted(reconciler)} | {iteration}):
        _fill(reconciler, number)
        tasks = [task for task in _wanted(reconciler) if task.job_iteration.index == number]
        if number != iteration and not any(is_live(task) for task in tasks):
            _stop(reconciler, tasks)


def _wanted(reconciler: ServiceReconciler) -> list[Task]:
    return [task for slot in reconciler.in_order() for task in slot.wanted()]


def _stop(reconciler: ServiceReconciler, tasks: Iterable[Task]) -> None:
    for task in tasks:
        reconciler.set_desired(reconciler.slot(slot_key(task)), task, TASK_STATE_SHUTDOWN)


def _heal(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules) -> None:
    newest = slot.newest()
    if newest is None:
        return
    iteration = newest.job_iteration.index
    if _is_done(slot, iteration):
        _stop(reconciler, [task for task in slot.wanted() if task.status.state != TASK_STATE_COMPLETE])
        return
    heal_slot = heal_in_place if reconciler.service.spec.HasField("global_job") else heal
    heal_slot(reconciler, slot, rules, lambda task: task.job_iteration.index != iteration)


def _cover_nodes(reconciler: ServiceReconciler, rules: NodeRules, iteration: int) -> None:
    for node_id in sorted(reconciler.txn.facts):
        facts = reconciler.txn.facts[node_id]
        slot = reconciler.slots.get((0, node_id)) or Slot((0, node_id))
        if facts.refusal or not rules.admit(facts.node) or slot.wanted() or _is_done(slot, iteration):
            continue
        reconciler.create(reconciler.slot((0, node_id)), iteration=iteration)


def _fill(reconciler: ServiceReconciler, iteration: int) -> None:
    """Start as many missing tasks of the iteration as may run at once, or remove surplus ones."""
    spec = reconciler.service.spec
    own = [
        slot
        for slot in reconciler.in_order()
        if _is_done(slot, iteration) or any(task.job_iteration.index == iteration for task in slot.wanted())
    ]
    missing = int(spec.replicated_job.total_completions) - len(own)
    busy = sum(1 for slot in own if any(is_live(task) for task in slot.wanted()))
    for _ in range(min(missing, tasks_at_once(spec) - busy)):
        reconciler.create(_free_slot(reconciler, iteration), iteration=iteration)
    for slot in sorted(own, key=lambda slot: (_is_done(slot, iteration), -slot.key[0]))[: max(0, -missing)]:
        if any(is_at_work(reconciler.txn, task) for task in slot.wanted()):
            continue
        for task in list(slot.tasks.values()):
            reconciler.set_desired(slot, task, TASK_STATE_REMOVE)


def _free_slot(reconciler: ServiceReconciler, iteration: int) -> Slot:
    """The lowest-numbered slot that no task needs and that has not completed in this iteration."""
    number = 1
    while (slot := reconciler.slots.get((number, ""))) is not None and (slot.wanted() or _is_done(slot, iteration)):
        number += 1
    return reconciler.slot((number, ""))

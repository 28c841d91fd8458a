"""The working copy of one service: its slots, and the operations that change their tasks."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cached_property

from swarm_api.objects_pb2 import OBJECT_KIND_TASK, Service, SpecRevision, Task, Volume
from swarm_api.spec._disconnect import stops_on_disconnect
from swarm_api.spec.modes import is_job
from swarm_api.spec.project_folders import open_folders
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING, RestartPolicy, TaskState

from swarm_manager.core.data.inherited_mounts import inherit, kept_for, slot_of
from swarm_manager.core.data.project_folders import inherit_folders
from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.orchestrate.readiness.proofs import PortBaseline
from swarm_manager.core.orchestrate.slots.early_checks import monitored_since_ns, mounts_proven_by
from swarm_manager.core.orchestrate.slots.parted_tasks import networks_to_join, own_networks
from swarm_manager.core.orchestrate.slots.single_runs import is_only_run
from swarm_manager.core.orchestrate.slots.slot_release import kept_revision, next_fallback
from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary, side_of, stable_side
from swarm_manager.core.orchestrate.specs.task_template import or_superseded, outdated_test, task_template
from swarm_manager.core.orchestrate.volumes.data_waits import awaits_writer
from swarm_manager.core.releases import held_spec, is_admitted, release_of_task
from swarm_manager.core.schedule.pipeline import outgoing_task
from swarm_manager.core.state.objects import is_assigned, is_live, is_proven
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns, timestamp

#: Identifies a slot within its service: its number, or the node of a global service's task.
SlotKey = tuple[int, str]

Test = Callable[[Task], bool]


@dataclass(slots=True)
class Slot:
    """One slot of a service with all its tasks, by id."""

    key: SlotKey
    tasks: dict[str, Task] = field(default_factory=dict)

    def wanted(self) -> list[Task]:
        """The tasks that should run, oldest first: none, one, or two until a replacement has taken over."""
        wanted = [task for task in self.tasks.values() if task.desired_state <= TASK_STATE_RUNNING]
        return wanted if len(wanted) < 2 else sorted(wanted, key=lambda t: (self._depth(t), created_ns(t), t.id))

    def newest(self) -> Task | None:
        """The task that should run and that no other one replaces."""
        wanted = self.wanted()
        return wanted[-1] if wanted else None

    def history(self) -> list[Task]:
        """The tasks that should not run any more, oldest first."""
        old = [task for task in self.tasks.values() if task.desired_state > TASK_STATE_RUNNING]
        return sorted(old, key=lambda t: (created_ns(t), ns(t.status.timestamp), t.id))

    def last_holder(self) -> Task:
        """Return the task whose release a slot without a wanted task had last."""
        history = self.history()
        return next((task for task in reversed(history) if task.turn != Task.TURN_MISSED), history[-1])

    def _depth(self, task: Task) -> int:
        """The length of the chain of tasks that this one replaces."""
        depth, seen = 0, {task.id}
        while (before := self.tasks.get(task.replaces)) is not None and before.id not in seen:
            seen.add(before.id)
            depth, task = depth + 1, before
        return depth


def slot_key(task: Task) -> SlotKey:
    """The slot a task belongs to."""
    return (task.slot, "" if task.slot else task.node_id)


def created_ns(task: Task) -> int:
    """When the task was created, in nanoseconds since the epoch."""
    return ns(task.meta.created_at)


def is_end_awaited(view: View, task: Task) -> bool:
    """Say whether the task's end is worth waiting for: its node will report it, or ends it on a disconnect."""
    if not is_live(task) or not is_assigned(task):
        return False
    return stops_on_disconnect(task.spec) or not is_beyond_control(view, task)


class ServiceReconciler:
    """One service and its slots. They always show the result of the operations so far."""

    def __init__(self, txn: PlanningTransaction, service: Service) -> None:
        self.txn = txn
        self.service = service
        self.restart = restart_policy(service)
        self.slots: dict[SlotKey, Slot] = {}
        has_stable_side = has_unpromoted_canary(service) and is_admitted(service, service.canary.stable)
        #: The service as it is for tasks outside a canary; None: there is no canary, or it includes all tasks.
        self.stable = stable_side(service) if has_stable_side else None
        self._releases: dict[int, bytes] = {}
        self._templates: dict[int, Task] = {}
        self._port_baseline = PortBaseline(txn, service)
        for task_id, task in txn.tasks_of_service(service.id).items():
            self.slot(slot_key(task)).tasks[task_id] = task

    @cached_property
    def is_outdated(self) -> Test:
        """Whether a task does not match the service's spec."""
        return outdated_test(self.txn, self.service)

    @cached_property
    def is_unstable(self) -> Test:
        """Whether a task does not match the spec for tasks outside the canary."""
        return outdated_test(self.txn, self.stable or self.service)

    @cached_property
    def first_proof_ns(self) -> int | None:
        """Since when a running task of the present spec has been proven and monitored; None if there is none."""
        tasks = (task for slot in self.slots.values() for task in slot.wanted())
        working = (task for task in tasks if self.is_running(task) and not self.is_outdated(task))
        return min(map(monitored_since_ns, working), default=None)

    @cached_property
    def anonymous_volumes(self) -> dict[SlotKey, dict[str, Volume]]:
        """The volumes that each slot hands on from task to task, by their paths."""
        found: dict[SlotKey, dict[str, Volume]] = {}
        for volume in kept_for(self.txn, self.service):
            found.setdefault(slot_of(self.txn, volume), {})[volume.anonymous.target] = volume
        return found

    def next_spec(self, slot: Slot, side: Service) -> TaskSpec:
        """Return the spec that a new task of the slot would get from this side of a canary."""
        task = Task(spec=side.spec.task)
        inherit(task, self.anonymous_volumes.get(slot.key, {}).values())
        if open_folders(task.spec.container):
            task.service_id, (task.slot, task.node_id) = side.id, slot.key
            task.service_annotations.CopyFrom(side.spec.annotations)
            inherit_folders(self.txn, task)
        return task.spec

    def release_of(self, task: Task) -> bytes:
        """Return the id of the task's release."""
        version = task.spec_version.index
        if version not in self._releases:
            self._releases[version] = release_of_task(task)
        return self._releases[version]

    def differs_from(self, task: Task) -> Test:
        """Return a test for tasks of another release than this one's."""
        return lambda other: self.release_of(other) != self.release_of(task)

    def restart_of(self, task: Task) -> RestartPolicy:
        """Return the restart policy of the task's release."""
        earlier = held_spec(self.service, task)
        if earlier is None or earlier.task.restart == self.service.spec.task.restart:
            return policy_for(self.txn, self.service, task)
        return policy_for(self.txn, Service(id=self.service.id, spec=earlier), task)

    def is_held(self, task: Task) -> bool:
        """Say whether the task is of an earlier release that its slot keeps until the update reaches it."""
        return any(held.id == self.release_of(task) for held in self.service.rollout.held)

    def differs_from_newest(self, slot: Slot) -> Test:
        """Whether a task of the slot is of an earlier run, or of another release than the newest one."""
        if self.stable is None and not self.service.rollout.held:
            return or_superseded(self.service, self.is_outdated)
        newest = slot.newest()
        if newest is None or not self.is_outdated(newest):
            return or_superseded(self.service, self.is_outdated)
        if self.stable is None and self.is_held(newest):
            return or_superseded(self.service, self.differs_from(newest))
        return or_superseded(self.service, self.is_unstable)

    def slot(self, key: SlotKey) -> Slot:
        """The slot with this key, created if it does not exist."""
        if (slot := self.slots.get(key)) is None:
            slot = self.slots[key] = Slot(key)
        return slot

    def in_order(self) -> list[Slot]:
        """The slots, sorted by number and node."""
        return [self.slots[key] for key in sorted(self.slots)]

    def is_running(self, task: Task) -> bool:
        """Whether the task is proven, on a node that is up; on one that is down it only keeps its last state."""
        return is_proven(task) and not self.txn.node_is_gone(task.node_id)

    # Operations

    def create(
        self,
        slot: Slot,
        replaces: Task | None = None,
        start_after_ns: int = 0,
        iteration: int | None = None,
        *,
        is_update: bool = False,
        turn: Task.Turn.ValueType = Task.TURN_NONE,
        revision: SpecRevision | None = None,
    ) -> Task:
        """Create a task in the slot. Its desired state is RUNNING, or READY until it may run (see `may_run`).

        `iteration`: of a job; by default that of the task it replaces.
        `is_update`: the task gets the current spec. Otherwise the slot keeps its release, or its side of a canary.
        `revision`: the earlier spec that the task gets instead.
        """
        txn = self.txn
        template = self._template(slot, replaces, revision, is_update=is_update)
        task = txn.copy_task(template, new_id=next(txn.fresh_ids))
        task.turn = turn
        task.slot, task.node_id = slot.key
        if volumes := self.anonymous_volumes.get(slot.key):
            inherit(task, volumes.values())
        inherit_folders(txn, task)
        earlier = replaces or max(slot.tasks.values(), key=lambda other: (created_ns(other), other.id), default=None)
        if earlier is not None and not earlier.before_stop:
            task.proven_mounts.extend(mounts_proven_by(earlier, task))
        if replaces is not None:
            task.replaces = replaces.id
            iteration = replaces.job_iteration.index if iteration is None else iteration
            is_next_attempt = self.release_of(task) == self.release_of(replaces)
            if is_next_attempt and (fallback := next_fallback(txn, self.service, replaces)) is not None:
                task.fallback.CopyFrom(fallback)
        if (proof := self._port_baseline.proof_for(task, replaces)) is not None:
            task.proof.CopyFrom(proof)
        if iteration:
            task.job_iteration.index = iteration
        if start_after_ns > txn.now_ns:
            task.start_after.CopyFrom(timestamp(start_after_ns))
        task.desired_state = TASK_STATE_RUNNING if self.may_run(slot, task) else TASK_STATE_READY
        slot.tasks[task.id] = task
        txn.put(OBJECT_KIND_TASK, task)
        return task

    def _template(self, slot: Slot, replaces: Task | None, revision: SpecRevision | None, *, is_update: bool) -> Task:
        side = self.service if is_update else self._kept_side(slot, replaces, revision)
        version = side.spec_version.index
        if version not in self._templates:
            template = self._templates[version] = task_template(self.txn, side)
            for network_id in networks_to_join(self.txn, self.service, own_networks(template)):
                template.networks.add(network_id=network_id, of_later_release=True)
        return self._templates[version]

    def _kept_side(self, slot: Slot, replaces: Task | None, revision: SpecRevision | None) -> Service:
        if self.stable is not None and revision is None:
            return self.stable if replaces is None or self.is_outdated(replaces) else self.service
        revision = revision or kept_revision(self.txn, self.service, slot.key[0], replaces)
        if revision is None:
            return self.service
        side = side_of(self.service, revision)
        side.spec.task.CopyFrom(revision.spec.task)
        return side

    def set_desired(self, slot: Slot, task: Task, state: TaskState.ValueType) -> Task:
        """Move a task's desired state forward."""
        new = self.txn.set_desired(task, state)
        if state > TASK_STATE_RUNNING and outgoing_task(self.txn, task) is not None:
            new.turn = Task.TURN_MISSED
        slot.tasks[task.id] = new
        return new

    def set_observed(self, slot: Slot, task: Task, state: TaskState.ValueType, message: str) -> Task:
        """Set a task's observed state when no worker can report it."""
        new = self.txn.set_status(task, state, message, task.status.err)
        slot.tasks[task.id] = new
        return new

    def delete(self, slot: Slot, task: Task) -> None:
        """Delete a task, and its slot if that was the last one."""
        del slot.tasks[task.id]
        if not slot.tasks:
            del self.slots[slot.key]
        self.txn.delete(OBJECT_KIND_TASK, task.id)

    def must_wait(self, until_ns: int) -> bool:
        """Whether that time is still to come; if so, the service is planned again then."""
        if until_ns <= self.txn.now_ns:
            return False
        self.txn.wake(self.service.id, until_ns)
        return True

    def may_run(self, slot: Slot, task: Task) -> bool:
        """Whether the task may start now: its delay has passed, and no task of its slot has yet to stop for it.

        Tasks on nodes that are down or removed count only if they stop on a disconnect: no one can stop the others.
        """
        if self.must_wait(ns(task.start_after)) or outgoing_task(self.txn, task) is not None:
            return False
        if awaits_writer(self.txn, task):
            if task.status.state == TASK_STATE_READY:  # the plan that sees the writer end may not cover it
                self.txn.wake(self.service.id, self.txn.now_ns + SECOND_NS)
            return False
        return not any(self._is_stopping(other) for other in slot.tasks.values() if other.id != task.id)

    def _is_stopping(self, task: Task) -> bool:
        return task.desired_state > TASK_STATE_RUNNING and is_end_awaited(self.txn, task)


def policy_for(view: View, service: Service, task: Task) -> RestartPolicy:
    """Return the policy that decides whether a task that has ended, or is lost, gets a successor."""
    if is_only_run(view, service, task):
        return RestartPolicy(condition=RestartPolicy.CONDITION_NONE)
    return restart_policy(service)


def restart_policy(service: Service) -> RestartPolicy:
    """When to replace tasks that ended. For jobs `any` means `on-failure`: completed tasks are not run again."""
    policy = service.spec.task.restart
    if not is_job(service.spec) or policy.condition != RestartPolicy.CONDITION_ANY:
        return policy
    on_failure = RestartPolicy()
    on_failure.CopyFrom(policy)
    on_failure.condition = RestartPolicy.CONDITION_ON_FAILURE
    return on_failure

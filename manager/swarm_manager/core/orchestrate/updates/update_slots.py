"""Where each slot of a service stands in its update: due, busy, down, waiting for its turn, or failed."""

from collections.abc import Iterator
from enum import Enum
from functools import cached_property, partial

from swarm_api.objects_pb2 import Task, UpdateStatus
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    UpdateConfig,
)

from swarm_manager.core.orchestrate.slots.budget import blocked
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.outages import is_left_out
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, SlotKey, created_ns, slot_key
from swarm_manager.core.orchestrate.specs.canary import size_of
from swarm_manager.core.orchestrate.specs.spec_changes import config_in_force, monitor_ns
from swarm_manager.core.orchestrate.updates.availability import is_down, runs
from swarm_manager.core.orchestrate.updates.update_failures import fails_update, is_of_update
from swarm_manager.core.schedule.pipeline import outgoing_task, waits_for_node
from swarm_manager.core.state.objects import is_live, is_proven, proven_since_ns, was_proven
from swarm_manager.core.state.times import duration_ns, ns
from swarm_manager.core.state.update_states import ROLLING_BACK

#: Each successor without a node holds addresses, and so many of them mean that the release fits nowhere.
_MAX_WITHOUT_NODE = 16
FAILURES = frozenset({TASK_STATE_FAILED, TASK_STATE_REJECTED})


class Side(Enum):
    """Which spec a task matches."""

    CURRENT = "the service's spec"
    STABLE = "the spec for tasks outside the canary"
    NEITHER = "an older one: the task has to be replaced"


class UpdateSlots:
    """Answers for one plan, and changes nothing. `filled` has each slot with the newest task that it had at first."""

    def __init__(self, reconciler: ServiceReconciler) -> None:
        self._reconciler = reconciler
        self._is_outdated = reconciler.is_outdated
        self._is_of_update = partial(is_of_update, reconciler)
        self._is_failure = partial(fails_update, reconciler)
        rules = NodeRules(reconciler.service)
        filled = ((slot, newest) for slot in reconciler.in_order() if (newest := slot.newest()) is not None)
        self.filled = [(slot, task) for slot, task in filled if not is_left_out(reconciler.txn, rules, task)]

    def side(self, task: Task) -> Side:
        """Say which spec the task matches."""
        if not self._is_outdated(task):
            return Side.CURRENT
        if self._reconciler.stable is None or self._reconciler.is_unstable(task):
            return Side.NEITHER
        return Side.STABLE

    def target(self) -> int:
        """How many slots are to get the current spec."""
        total = len(self.filled)
        return total if self._reconciler.stable is None else size_of(self._reconciler.service.canary.share, total)

    def due(self) -> Iterator[tuple[Slot, Task, bool]]:
        """The slots to replace, in order, and whether each gets the current spec: those outside a canary do not."""
        sides = {slot.key: self.side(task) for slot, task in self.filled}
        chosen = {slot.key for slot, _ in self.filled if sides[slot.key] is Side.CURRENT or self._was_tried(slot)}
        missing = self.target() - len(chosen)

        def order(item: tuple[Slot, Task]) -> tuple[bool, bool, bool, bool, SlotKey]:
            slot, task = item
            is_stable = sides[slot.key] is Side.STABLE
            is_running = self._reconciler.is_running(task)
            return (self.is_away(task), is_stable, is_running, slot.key not in self.down, slot.key)

        for slot, task in sorted(self.filled, key=order):
            if sides[slot.key] is Side.CURRENT:
                continue
            if slot.key in chosen or missing > 0:
                missing -= slot.key not in chosen
                yield slot, task, True
            elif sides[slot.key] is Side.NEITHER:
                yield slot, task, False

    def turns(self) -> list[tuple[Slot, Task, Task]]:
        """Return the slots in which a successor of this update waits for its turn, with it and the outgoing task."""
        made = ((slot, task) for slot, task in self.filled if task.turn == Task.TURN_OF_UPDATE)
        waiting = ((slot, task, old) for slot, task in made if (old := outgoing_task(self._reconciler.txn, task)))
        return [(slot, task, old) for slot, task, old in waiting if self.side(task) is not Side.NEITHER]

    def busy(self) -> set[SlotKey]:
        """Return the slots that the update has begun and not finished."""
        return {slot.key for slot, task in self.filled if self._is_busy(slot, task)} | self._on_trial()

    @cached_property
    def without_node(self) -> set[SlotKey]:
        """The slots whose new task finds no node, and for which the update has given up nothing."""
        txn = self._reconciler.txn
        stranded, unfit = [], []
        for slot, task in self.filled:
            if not waits_for_node(task) or (old := slot.tasks.get(task.replaces)) is None:
                continue
            facts = txn.facts.get(old.node_id)
            if facts is None or facts.refusal:
                stranded.append(slot.key)
            elif outgoing_task(txn, task) is not None:
                unfit.append(slot.key)
        return {*stranded, *unfit[:_MAX_WITHOUT_NODE]}

    @cached_property
    def down(self) -> set[SlotKey]:
        """The slots that the service has lost, for whatever reason."""
        return {slot.key for slot, task in self.filled if not self.is_away(task) and is_down(self._reconciler, slot)}

    def tolerated(self) -> set[SlotKey]:
        """Return the slots whose failures the update's settings allow, or that failed for good before a resume."""
        if self._status.ignores_budget:
            return self.down
        if self._config.failure_action == UpdateConfig.FAILURE_ACTION_CONTINUE:
            return {slot.key for slot, _ in self.filled if self._was_tried(slot)}
        resumed_ns = ns(self._status.resumed_at)
        ended = ((slot, task) for slot, task in self.filled if task.status.state == TASK_STATE_FAILED)
        disregarded = {slot.key for slot, task in ended if ns(task.status.timestamp) < resumed_ns}
        return disregarded | set(map(slot_key, self.last_failures()))

    def passed_over(self) -> set[SlotKey]:
        """Return the slots that a forced update does not wait for: they were down by then, or had no node."""
        if not self._status.ignores_budget:
            return set()
        forced_ns = ns(self._status.resumed_at)

        def was_down(slot: Slot, task: Task) -> bool:
            old = slot.tasks.get(task.replaces, task)
            has_served_since = task.turn and (is_live(old) or ns(old.status.timestamp) >= forced_ns)
            was_stopped = created_ns(task) < forced_ns and not has_served_since
            return was_stopped or not old.node_id or self._reconciler.txn.node_is_gone(old.node_id)

        return {slot.key for slot, task in self.filled if was_down(slot, task)}

    def last_failures(self) -> Iterator[Task]:
        """The last failed task of each slot that counts as a failure of this update."""
        for slot, _ in self.filled:
            failed = [t for t in slot.tasks.values() if self._is_failure(t)]
            if failed:
                yield max(failed, key=lambda t: ns(t.status.timestamp))

    def is_away(self, task: Task) -> bool:
        """Whether it is a global service's task for a node that is down: the update does not wait for that node."""
        return not task.slot and self._reconciler.txn.node_is_gone(task.node_id)

    def is_update_step(self, old: Task, new: Task) -> bool:
        """Whether the update made one task replace the other, rather than a failure or a move."""
        return self.side(new) is not Side.NEITHER and self.side(new) is not self.side(old)

    def may_stop(self, tasks: list[Task]) -> bool:
        """Say whether the disruption budgets let this update stop the tasks."""
        return self._status.ignores_budget or not blocked(self._reconciler.txn, tasks)

    def _on_trial(self) -> set[SlotKey]:
        """Return the slots that try the new release, until it has outlived the monitoring period in one of them."""
        reconciler = self._reconciler
        if self._status.state in ROLLING_BACK or self._config.failure_action == UpdateConfig.FAILURE_ACTION_CONTINUE:
            return set()
        if reconciler.has_worked_for(monitor_ns(reconciler.service)):
            return set()
        proven = (slot for slot, task in self.filled if task.replaces and self._is_of_update(task) and is_proven(task))
        ended = (task for slot, _ in self.filled for task in slot.history() if task.status.state == TASK_STATE_COMPLETE)
        is_short_lived = any(map(self._is_of_update, ended))
        return set() if is_short_lived else {slot.key for slot in proven if runs(reconciler, slot)} - self.tolerated()

    def _was_tried(self, slot: Slot) -> bool:
        """Whether this update gave the slot the current spec, and the new task failed while the old one still runs."""
        failed = (task for task in slot.tasks.values() if task.status.state in FAILURES or task.status.unready)
        return any(map(self._is_of_update, failed))

    def _is_busy(self, slot: Slot, task: Task) -> bool:
        """Whether the slot's new task is not proven yet, or the delay after it has not passed."""
        replaced = slot.tasks.get(task.replaces)
        if replaced is None or self.is_away(task):
            return False
        if task.falls_back:
            return False
        if not self.is_update_step(replaced, task):
            return self._is_in_earlier_delay(slot)
        if is_wanted(replaced) and (task.turn or not self.may_stop([replaced])):
            return True
        if is_live(task) and not was_proven(task) and not self._is_failure(task):
            return True
        delay_ends_ns = max(ns(task.status.timestamp), proven_since_ns(task)) + duration_ns(self._config.delay)
        return self._reconciler.must_wait(delay_ends_ns)

    def _is_in_earlier_delay(self, slot: Slot) -> bool:
        """Say whether the delay still runs that began with the slot's first new task. A crash does not shorten it."""
        if not (delay_ns := duration_ns(self._config.delay)):
            return False
        updated = filter(self._is_of_update, slot.history())
        starts_ns = [proven_since_ns(task) for task in updated if was_proven(task)]
        return bool(starts_ns) and self._reconciler.must_wait(min(starts_ns) + delay_ns)

    @property
    def _status(self) -> UpdateStatus:
        return self._reconciler.service.update_status

    @property
    def _config(self) -> UpdateConfig:
        return config_in_force(self._reconciler.service)

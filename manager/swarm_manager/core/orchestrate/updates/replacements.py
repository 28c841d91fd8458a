"""Replaces the tasks of an update, as fast as `pace.py` and the disruption budgets allow.

With stop first, a slot takes two steps. It gets a new task, while the old one runs on (`slots/turns.py`). When the new
one is prepared, the old one stops. A pull can take long, so each step asks whether the service can spare the slot.

With start first, `slots/healing.py` stops the old task once the new one is proven. A slot stops first all the same if
both tasks would write the same local data, or if the new one fits only where the old one is.
"""

from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Task, UpdateStatus
from swarm_api.spec._first_start import works_on_local_data
from swarm_api.spec.written_data import describe_data, prevents_start_first, written_data
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN, UpdateConfig

from swarm_manager.core.allocate.allocator import needs_address_of
from swarm_manager.core.data.overlap import runs_with_replica
from swarm_manager.core.orchestrate.slots.enforce import NodeRules, Stay
from swarm_manager.core.orchestrate.slots.failed_downloads import must_wait_to_retry
from swarm_manager.core.orchestrate.slots.healing import order_of_moving, replace
from swarm_manager.core.orchestrate.slots.reconciler import Slot, created_ns
from swarm_manager.core.orchestrate.slots.restart import earliest_start_ns
from swarm_manager.core.orchestrate.slots.turns import can_take_over, engine_can_stop
from swarm_manager.core.orchestrate.specs.roles import may_be_migrating
from swarm_manager.core.orchestrate.specs.spec_changes import config_in_force
from swarm_manager.core.orchestrate.specs.task_template import or_superseded
from swarm_manager.core.orchestrate.updates.pace import (
    Allowance,
    DueSlot,
    allowance_of,
    is_repair,
    missing_slots,
    parallelism,
    was_failing,
)
from swarm_manager.core.orchestrate.updates.slot_states import Side, SlotState, UpdateSlots
from swarm_manager.core.orchestrate.updates.update_failures import fallback_for
from swarm_manager.core.orchestrate.updates.update_status import set_update_status
from swarm_manager.core.schedule.pipeline import fits_without, waits_for_node
from swarm_manager.core.state.objects import is_live, is_proven, names_an_address, was_proven
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import ROLLING_BACK


class Replacements:
    """The changes that one plan of an update makes to tasks."""

    def __init__(self, slots: UpdateSlots) -> None:
        self._slots = slots
        self._reconciler = slots.reconciler
        self._is_budget_spent = False

    def begin(self, due: list[DueSlot], states: list[SlotState]) -> None:
        """Give new tasks to as many of the due slots as the service can spare."""
        allowance = allowance_of(self._reconciler.service, states)
        if is_repair(self._slots, due):
            allowance.limit = len(states)
        missing = missing_slots(states)
        soon_missing = missing | {state.slot.key for state in states if state.outgoing and not state.excuse}
        missing_after_update = missing - {state.slot.key for state, _ in due}
        for state, gets_current_spec in due:
            slot = state.slot
            if not allowance.may_disrupt(slot):
                return
            is_broken = was_failing(self._slots, slot) or (slot.key in missing and self._status.state in ROLLING_BACK)
            # A slot that has just crashed loses nothing, but it must not be handed to a release that is down itself.
            counted = soon_missing if self._slots.serves(slot) else missing_after_update
            can_spare = is_broken or allowance.may_disrupt(slot, counted)
            if can_spare and self._replace(slot, state.task, is_update=gets_current_spec, is_broken=is_broken):
                allowance.changing.add(slot.key)

    def stop_outgoing(self, states: list[SlotState]) -> None:
        """Stop the old tasks whose successors can start, as far as the service can spare them."""
        reconciler = self._reconciler
        allowance, missing = allowance_of(reconciler.service, states), missing_slots(states)
        for state in states:
            slot, old = state.slot, state.outgoing
            if old is None:
                continue
            can_spare = not self._slots.serves(slot) or allowance.may_disrupt(slot, missing)
            if not can_spare and NodeRules(reconciler.service).verdict(reconciler.txn, old) is Stay.MUST_LEAVE:
                reconciler.set_desired(slot, state.task, TASK_STATE_SHUTDOWN)  # a drain does not wait for other slots
                continue
            is_due = can_spare and can_take_over(reconciler.txn, state.task, old) and self._spend_budget([old])
            if is_due and engine_can_stop(reconciler, slot, state.task, old):
                reconciler.set_desired(slot, old, TASK_STATE_SHUTDOWN)
                allowance.changing.add(slot.key)
                state.note_outgoing_stopped()

    def make_room(self) -> bool:
        """Change to stop first where the old task has the only place for the new one. Return whether any slot did.

        With a parallelism of 0 it changes one at a time: "all at once" does not mean to run none.
        """
        allowance = Allowance(parallelism(self._reconciler.service) or 1, set())
        starting_first = []
        for slot, new in self._slots.filled:
            old = slot.tasks.get(new.replaces)
            if old is None or not self._slots.is_update_step(old, new):
                continue
            if is_wanted(old) and not new.turn:
                starting_first.append((slot, new, old))
            elif is_live(new) and not was_proven(new):
                allowance.changing.add(slot.key)
        has_changed = False
        for slot, new, old in starting_first:
            if allowance.may_disrupt(slot) and self._needs_place_of(new, old) and self._slots.may_stop([old]):
                self._stop_first(slot, new)
                allowance.changing.add(slot.key)
                has_changed = True
        return has_changed

    def _needs_place_of(self, new: Task, old: Task) -> bool:
        txn = self._reconciler.txn
        return (waits_for_node(new) or needs_address_of(txn, new, old)) and fits_without(txn, new, old)

    def _stop_first(self, slot: Slot, new: Task) -> None:
        place = f"slot {new.slot}" if new.slot else f"node {node_name(self._reconciler.txn.nodes[new.node_id])}"
        message = f"update in progress; {place} stops first, because its new task does not fit next to the old one"
        set_update_status(self._reconciler, self._status.state, f"{message}: {new.status.err}", continues=True)
        self._add_successor(slot, new, UpdateConfig.ORDER_STOP_FIRST, is_update=self._slots.side(new) is Side.CURRENT)

    def _replace(self, slot: Slot, task: Task, *, is_update: bool, is_broken: bool) -> bool:
        """Replace the task, unless earlier replacements failed too recently or too often. Return whether it did."""
        is_outdated = self._reconciler.is_outdated if is_update else self._reconciler.is_unstable
        serving = slot.wanted()[0]
        if serving.id == task.replaces and self._reconciler.txn.is_ready(serving) and not is_outdated(serving):
            self._reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)  # rolled back before it took over
            return True
        service = self._reconciler.service
        is_superseded, resumed_ns = or_superseded(service, is_outdated), ns(self._status.resumed_at)
        not_before_ns = earliest_start_ns(
            slot, service.spec.task.restart, lambda ended: is_superseded(ended) or created_ns(ended) < resumed_ns
        )
        if not_before_ns is None or must_wait_to_retry(self._reconciler, slot, not_before_ns):
            return False
        if self._is_budget_spent and self._reconciler.txn.is_ready(task):  # each question reads all slots
            return False
        order = self._order(slot, is_update=is_update)
        if order == UpdateConfig.ORDER_STOP_FIRST and not self._spend_budget(slot.wanted()):
            return False
        self._add_successor(slot, task, order, is_update=is_update, is_broken=is_broken)
        return True

    def _add_successor(
        self, slot: Slot, task: Task, order: UpdateConfig.Order.ValueType, *, is_update: bool, is_broken: bool = False
    ) -> None:
        reconciler = self._reconciler
        fallback = fallback_for(reconciler, slot, reconciler.next_spec(slot, reconciler.service), is_broken=is_broken)
        turn = Task.TURN_NONE if is_broken else Task.TURN_OF_UPDATE
        successor = replace(reconciler, slot, task, order, is_update=is_update, turn=turn)
        if is_update and fallback is not None:
            successor.fallback.CopyFrom(fallback)
        if successor.turn and len(self._slots.filled) == 1 and _continues_on_data(task, successor):
            successor.ends_outage = True

    def _order(self, slot: Slot, *, is_update: bool) -> UpdateConfig.Order.ValueType:
        """Choose the order for one slot, and say in the update's status if it is not the configured one."""
        reconciler = self._reconciler
        side = reconciler.service if is_update else reconciler.stable or reconciler.service
        if names_an_address(side.spec.task) or may_be_migrating(reconciler.txn, reconciler.service, slot.wanted()[0]):
            return UpdateConfig.ORDER_STOP_FIRST
        old, new = slot.wanted()[0], reconciler.next_spec(slot, side)
        data = prevents_start_first(config_in_force(reconciler.service), old.spec, new)
        if data is not None and runs_with_replica(reconciler.txn, old, new):
            data = None
        if data is None and self._must_move(slot):
            return order_of_moving(reconciler, slot.wanted()[0].node_id)
        if data is None:
            return config_in_force(reconciler.service).order
        note = f"; tasks stop first, because they write {describe_data(data)}"
        set_update_status(
            self._reconciler, self._status.state, self._status.message.removesuffix(note) + note, continues=True
        )
        return UpdateConfig.ORDER_STOP_FIRST

    def _must_move(self, slot: Slot) -> bool:
        """Say whether the new placement excludes the slot's node. There may be no other, so its task serves on."""
        node = self._reconciler.txn.nodes.get(slot.wanted()[0].node_id)
        return node is not None and not NodeRules(self._reconciler.service).keep(node)

    def _spend_budget(self, tasks: list[Task]) -> bool:
        """Say whether the tasks may stop. A refusal holds for all ready tasks, as each question reads all slots."""
        if self._is_budget_spent and all(map(self._reconciler.txn.is_ready, tasks)):
            return False
        may_stop = self._slots.may_stop(tasks)
        self._is_budget_spent |= not may_stop
        return may_stop

    @property
    def _status(self) -> UpdateStatus:
        return self._reconciler.service.update_status


def _continues_on_data(old: Task, successor: Task) -> bool:
    """Say whether the successor gets only data on which the old task works.

    On new data many images first run a temporary server, which an early health check would take for the real one.
    """
    has_same_data = written_data(successor.spec) <= written_data(old.spec)
    return is_proven(old) and has_same_data and works_on_local_data(old, old.status.container)

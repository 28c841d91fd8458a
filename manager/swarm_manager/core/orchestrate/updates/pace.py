"""Which slots an update takes next, and how many it may disrupt at once.

There is one formula. A slot may be disrupted while

    the slots that the update is changing, together with the other slots that are missing, are fewer than `parallelism`.

Example: of five replicas with a parallelism of 2, slot 1 starts its new task. Slot 2 may follow. If slot 5 crashes
first, it is missing, and slot 2 waits. Slot 5 itself may go, because replacing it takes nothing away.

A slot whose old task still runs for a successor counts as missing when a further slot is to begin. A slot that was
failing before the update waits only for those that are changing. A rollback does not count a slot that still
fetches its image.

The disruption budgets (`slots/budget.py`) are a separate limit, which drains and moves obey too.
"""

from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from typing import NamedTuple

from swarm_api.objects_pb2 import Service
from swarm_api.states import is_failure
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from swarm_manager.core.orchestrate.slots.probation import probation_ns
from swarm_manager.core.orchestrate.slots.reconciler import Slot, SlotKey, created_ns
from swarm_manager.core.orchestrate.specs.spec_changes import config_in_force
from swarm_manager.core.orchestrate.updates.slot_states import Excuse, Side, SlotState, UpdateSlots
from swarm_manager.core.state.objects import is_live, proven_since_ns, was_proven
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import ROLLING_BACK


@dataclass(slots=True)
class Allowance:
    """How many slots may be disrupted, and those that are. Add a slot to `changing` when it is taken."""

    limit: int
    changing: set[SlotKey]

    def may_disrupt(self, slot: Slot, missing: AbstractSet[SlotKey] = frozenset()) -> bool:
        """Say whether the service can spare the slot while it lacks these."""
        others = missing - self.changing - {slot.key}
        return len(self.changing) + len(others) < self.limit


class DueSlot(NamedTuple):
    """A slot whose task has to be replaced."""

    state: SlotState
    gets_current_spec: bool  #: otherwise it is outside a canary, and gets the stable one


def parallelism(service: Service) -> int:
    """Return how many tasks to replace at once; 0 means all. It is 1 if not configured, as in Docker Swarm."""
    is_configured = service.spec.HasField("rollback" if service.update_status.state in ROLLING_BACK else "update")
    return int(config_in_force(service).parallelism) if is_configured else 1


def allowance_of(service: Service, states: list[SlotState]) -> Allowance:
    """Count the busy slots, except for those whose old task still runs until its successor is prepared."""
    changing = {state.slot.key for state in states if state.is_busy and not (state.outgoing or state.excuse)}
    return Allowance(parallelism(service) or len(states), changing)


def missing_slots(states: list[SlotState]) -> set[SlotKey]:
    """Return the slots that count against the parallelism because they are down."""
    down = (state for state in states if state.is_down and not state.is_tolerated)
    return {state.slot.key for state in down if state.excuse is not Excuse.NO_IMAGE}


def due_slots(slots: UpdateSlots, states: list[SlotState]) -> list[DueSlot]:
    """Return the slots to replace, in order. Those that are down go first.

    A rollback then takes those that serve the bad release, before those that have yet to start it.
    """
    is_rollback = slots.reconciler.service.update_status.state in ROLLING_BACK

    def order(state: SlotState) -> tuple[bool, bool, bool, bool, SlotKey]:
        is_running = slots.reconciler.is_running(state.task)
        can_wait = not (state.is_down or slots.serves(state.slot)) if is_rollback else is_running
        return slots.is_away(state.task), state.side is Side.STABLE, can_wait, not state.is_down, state.slot.key

    chosen = {state.slot.key for state in states if state.side is Side.CURRENT or slots.was_tried(state.slot)}
    target = slots.target()
    due = []
    for state in sorted((state for state in states if state.side is not Side.CURRENT), key=order):
        if len(chosen) < target:
            chosen.add(state.slot.key)
        if state.slot.key in chosen or state.side is Side.NEITHER:
            due.append(DueSlot(state, gets_current_spec=state.slot.key in chosen))
    return due


def is_repair(slots: UpdateSlots, due: list[DueSlot]) -> bool:
    """Say whether no slot worked before the update, so that all are replaced at once.

    Members that need each other would never become healthy one by one.
    """
    is_whole = len(due) == len(slots.filled)
    return is_whole and all(was_failing(slots, state.slot) or _awaits_readiness(state.slot) for state, _ in due)


def was_failing(slots: UpdateSlots, slot: Slot) -> bool:
    """Say whether the slot is down, and was already down after a failure when the update began."""
    reconciler = slots.reconciler
    began_ns = ns(reconciler.service.update_status.started_at)
    earlier = [task for task in slot.tasks.values() if created_ns(task) <= began_ns]
    if not earlier or not slots.is_down(slot):
        return False
    then = max(earlier, key=lambda task: (created_ns(task), is_live(task)))
    if is_failure(then.status) and ns(then.status.timestamp) <= began_ns:
        return True
    if then.status.unready and ns(then.status.readiness_changed_at) <= began_ns:
        return True
    probation = probation_ns(reconciler.txn, then, reconciler.differs_from(then))
    return bool(probation) and (not was_proven(then) or proven_since_ns(then) + probation > began_ns)


def _awaits_readiness(slot: Slot) -> bool:
    """Say whether the slot's tasks have a readiness check that none has passed yet. Its start period can be long."""
    return all(
        task.spec.container.healthcheck.readiness and task.status.state < TASK_STATE_RUNNING for task in slot.wanted()
    )

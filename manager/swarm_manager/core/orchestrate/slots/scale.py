"""Gives a service its slots: as many as it has replicas, or one on every node that may run its task."""

import itertools

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_stopped
from swarm_api.types_pb2 import TASK_STATE_REMOVE, TASK_STATE_RUNNING

from swarm_manager.core.data.copies import records_of
from swarm_manager.core.data.inherited_mounts import kept_for
from swarm_manager.core.data.pinning import may_pin_slots
from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.data.volumes import slots_with_data
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.healing import recreate
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.orchestrate.specs.running_one_shots import is_at_work
from swarm_manager.core.orchestrate.specs.stop_order import end_task
from swarm_manager.core.state.objects import is_live

# Replicated services


def replicas_of(service: Service) -> int:
    """How many tasks the service wants; one if its spec does not say."""
    return int(service.spec.replicated.replicas) if service.spec.HasField("replicated") else 1


def scale(reconciler: ServiceReconciler) -> None:
    """Add the missing slots, the stopped ones first and then the lowest free ones, or end the surplus ones."""
    filled = [slot for slot in reconciler.in_order() if slot.wanted()]
    missing = replicas_of(reconciler.service) - len(filled)
    if missing > 0:
        abandoned = [slot for slot in reconciler.in_order() if _is_abandoned(slot)][:missing]
        for slot in abandoned:
            recreate(reconciler, slot)
        _add(reconciler, missing - len(abandoned))
    elif missing < 0:
        is_one_shot = runs_once(reconciler.txn, reconciler.service)
        for slot in _by_removal_order(reconciler, filled)[:-missing]:
            if is_one_shot and any(is_at_work(reconciler.txn, task) for task in slot.wanted()):
                continue
            _end(reconciler, slot)
    for slot in reconciler.in_order():
        if not slot.wanted() and (is_stopped(reconciler.service.spec) or _was_stopped(slot)):
            _end(reconciler, slot)


def _end(reconciler: ServiceReconciler, slot: Slot) -> None:
    for task in list(slot.tasks.values()):
        slot.tasks[task.id] = end_task(reconciler.txn, reconciler.service, task)


def _is_abandoned(slot: Slot) -> bool:
    """Whether its last task was stopped to be replaced, and the leader died before it created the new one."""
    has_history = any(task.desired_state < TASK_STATE_REMOVE for task in slot.tasks.values())
    return has_history and not slot.wanted() and not _was_stopped(slot)


def _was_stopped(slot: Slot) -> bool:
    """Whether the slot has had no task since its service was stopped, and keeps its container for the start."""
    if not slot.tasks or slot.wanted():
        return False
    last = slot.history()[-1]
    return last.before_stop and last.desired_state < TASK_STATE_REMOVE


def _add(reconciler: ServiceReconciler, count: int) -> None:
    # Data belong to a slot, so a task that needs them waits for the one that still stops there.
    has_data = may_pin_slots(reconciler.txn, reconciler.service)

    def is_occupied(slot: Slot) -> bool:
        return any(
            task.desired_state <= TASK_STATE_RUNNING
            or (not has_data and is_live(task) and not is_beyond_control(reconciler.txn, task))
            for task in slot.tasks.values()
        )

    taken = {slot.key[0] for slot in reconciler.slots.values() if is_occupied(slot)}
    stopped = [slot.key[0] for slot in reconciler.in_order() if _was_stopped(slot)]
    taken.difference_update(stopped)
    numbers = itertools.chain(_slots_to_refill(reconciler) if has_data else (), stopped, itertools.count(1))
    while count:
        if (number := next(numbers)) not in taken:
            reconciler.create(reconciler.slot((number, "")))
            taken.add(number)
            count -= 1


def _slots_to_refill(reconciler: ServiceReconciler) -> list[int]:
    """Return the slots with data of a service that got its volumes while its slots were not the lowest ones."""
    txn, service = reconciler.txn, reconciler.service
    volumes = [volume for mount in service.spec.task.container.mounts for volume in records_of(txn, mount)]
    volumes += kept_for(txn, service)
    if not any(volume.has_slot_gaps for volume in volumes):
        return []
    return sorted({slot for volume in volumes for slot in slots_with_data(txn, name_of(service), volume)})


def _by_removal_order(reconciler: ServiceReconciler, slots: list[Slot]) -> list[Slot]:
    """The slots in the order to remove them: those that do not run first, then those on the fullest nodes.

    Slots with data go from the last to the first: those that stay are those that a later start would fill. Otherwise
    the slots that a stalled update has not reached go last: the others may run only between two crashes.
    """
    if may_pin_slots(reconciler.txn, reconciler.service):
        return sorted(slots, key=lambda slot: slot.key, reverse=True)
    running = {slot.key: any(map(reconciler.is_running, slot.wanted())) for slot in slots}
    on_node: dict[str, int] = {}
    keyed = []
    for slot in sorted(slots, key=lambda s: (not running[s.key], s.key)):
        task = slot.newest()
        node_id = "" if task is None else task.node_id
        position = on_node[node_id] = on_node.get(node_id, 0) + 1
        load = reconciler.txn.load_of(node_id).tasks
        is_proven = reconciler.service.rollout.stalled and task is not None and reconciler.is_held(task)
        keyed.append(((is_proven, running[slot.key], -position, -load, -slot.key[0]), slot))
    return [slot for _, slot in sorted(keyed, key=lambda item: item[0])]


# Global services


def cover_nodes(reconciler: ServiceReconciler, rules: NodeRules) -> None:
    """Create a task on each node that takes tasks, meets the constraints and has none.

    A slot whose task ended and is not to be replaced still has a task that should run. A slot without one lost it to a
    drain, or to a leader that died before it created the new task: it gets a replacement.
    """
    for node_id in sorted(reconciler.txn.facts):
        facts = reconciler.txn.facts[node_id]
        if facts.refusal or not rules.admit(facts.node):
            continue
        slot = reconciler.slot((0, node_id))
        if slot.tasks and not slot.wanted():
            recreate(reconciler, slot)
        elif not slot.tasks:
            reconciler.create(slot)


def remove_tasks_of_removed_nodes(reconciler: ServiceReconciler) -> None:
    """Remove the slots of nodes that no longer exist, with their history."""
    for slot in list(reconciler.slots.values()):
        if slot.key[1] not in reconciler.txn.nodes:
            for task in list(slot.tasks.values()):
                reconciler.set_desired(slot, task, TASK_STATE_REMOVE)

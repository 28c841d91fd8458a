"""Stop first, but only for a successor that can start.

Theory of operation
    The successor of a task that works waits for its *turn* (`Task.turn`).  It gets a node, which fetches its image
    and creates its container, while the *outgoing* task runs on.  If no node has room for both, it gets the room and
    the fixed address of the outgoing task in advance.  Then the update or the move that made it stops that task.

    A node needs up to 15 s to notice that its engine hangs.  The outgoing task would lose its traffic then, but not
    stop.  So its engine is asked about it first (`roll_call.py`).

    A successor cannot be prepared if it needs the outgoing task's address in a full network, or if tasks trade places,
    as when two services swap their host ports.  Then the outgoing task stops as soon as that frees a place.

    A successor that is given up before its turn has *missed* it, and says nothing about the release of its slot.
"""

from itertools import count

from swarm_api.objects_pb2 import OBJECT_KIND_TASK, Task
from swarm_api.types_pb2 import TASK_STATE_READY, TASK_STATE_SHUTDOWN

from swarm_manager.core.allocate.allocator import needs_address_of
from swarm_manager.core.allocate.fixed_addresses import claim_addresses
from swarm_manager.core.data.silent_engines import lacks_engine
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, created_ns
from swarm_manager.core.orchestrate.slots.roll_call import ask
from swarm_manager.core.schedule.pipeline import (
    fits_without,
    outgoing_task,
    place,
    waits_for_node,
)
from swarm_manager.core.state.objects import copy_of, is_serving
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, timestamp


def can_take_over(view: View, task: Task, outgoing: Task) -> bool:
    """Say whether only the outgoing task keeps its successor from starting."""
    if lacks_engine(view, outgoing.node_id) and is_serving(outgoing):
        return False  # it would lose its traffic, but not stop
    if task.status.state == TASK_STATE_READY:
        return not (view.node_is_gone(task.node_id) or lacks_engine(view, task.node_id))
    if needs_address_of(view, task, outgoing):
        return fits_without(view, task, outgoing) or _lacks_only_addresses(view, task)
    return waits_for_node(task) and _trades_places(view, task, outgoing)


def engine_can_stop(reconciler: ServiceReconciler, slot: Slot, task: Task, outgoing: Task) -> bool:
    """Say whether the outgoing task's engine has answered since the successor was created, and ask it otherwise."""
    can_answer = outgoing.status.HasField("roll_call_ns") and not reconciler.txn.node_is_gone(outgoing.node_id)
    if not (can_answer and is_serving(outgoing)):
        return True
    asked = slot.tasks[outgoing.id] = ask(reconciler.txn, outgoing, created_ns(task))
    return asked.status.roll_call_ns >= created_ns(task)


def withdraw_outdated_successor(reconciler: ServiceReconciler, slot: Slot) -> None:
    """Give up a successor whose update was superseded. It would get the slot if the outgoing task ended."""
    task = slot.newest()
    if task is None or task.turn != Task.TURN_OF_UPDATE or outgoing_task(reconciler.txn, task) is None:
        return
    if reconciler.is_outdated(task) and reconciler.is_unstable(task):
        reconciler.set_desired(slot, task, TASK_STATE_SHUTDOWN)


def claim_for_start(reconciler: ServiceReconciler, slot: Slot, task: Task) -> bool:
    """Claim the fixed addresses that the task got in advance. Return whether it has them all."""
    if not any(attachment.unclaimed for attachment in task.networks):
        return True
    txn = reconciler.txn
    claimed = txn.copy_task(task)
    if not claim_addresses(txn, claimed):
        txn.wake(task.service_id, txn.now_ns + SECOND_NS)  # the end of another service's task does not wake it
        return False
    slot.tasks[task.id] = claimed
    txn.put(OBJECT_KIND_TASK, claimed)
    return True


def _trial(view: View) -> PlanningTransaction:
    """Return a transaction that is never committed. Placing a task in it may take ids for its volumes."""
    return PlanningTransaction(view, timestamp(view.clock_ns), (f"trial{number}" for number in count()))


def _lacks_only_addresses(view: View, task: Task) -> bool:
    """Say whether some node could take the task, if its networks had room for it and for that node."""
    detached = copy_of(task)
    detached.ClearField("networks")
    return bool(place(_trial(view), [detached]))


def _trades_places(view: View, task: Task, outgoing: Task) -> bool:
    """Say whether the task is one of several successors that all fit once their outgoing tasks have stopped."""
    waiting = filter(waits_for_node, view.unassigned.values())
    pairs = [(new, old) for new in waiting if new.service_id != task.service_id and (old := outgoing_task(view, new))]
    pairs.append((task, outgoing))
    while len(pairs) > 1 and pairs[-1][0] is task:
        fitting = _fitting_together(view, pairs)
        if len(fitting) == len(pairs):
            return True
        pairs = fitting
    return False


def _fitting_together(view: View, pairs: list[tuple[Task, Task]]) -> list[tuple[Task, Task]]:
    """End all outgoing tasks on trial, and return the pairs whose successors get a node then."""
    trial = _trial(view)
    for _, old in pairs:
        trial.set_status(trial.set_desired(old, TASK_STATE_SHUTDOWN), TASK_STATE_SHUTDOWN, "")
    placed = {task.id for task in place(trial, [new for new, _ in pairs])}
    return [(new, old) for new, old in pairs if new.id in placed]

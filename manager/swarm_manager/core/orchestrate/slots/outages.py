"""Tasks on a node that is down: they are given up only when another node takes over.

Theory of operation
    The node may only be cut off, and a desired state never moves back.  So a task that has started there stays wanted,
    though it gets no traffic and does not count as running, and its slot gets a *stand-in*.  The old task is given up
    when the stand-in is proven.  If its node returns first and confirms that it runs, the stand-in is withdrawn.

    A stand-in with data or a fixed address takes those over, and so does that of a job or a standalone container.
    The plan that assigns such a one to a node also gives the old task up.

    A task whose engine is lost gets a stand-in too, but keeps its traffic until then (`data/silent_engines.py`).

    The task of a global service has no stand-in.  The service converges and is updated without it.
"""

from collections.abc import Iterable
from itertools import takewhile

from swarm_api.objects_pb2 import Task
from swarm_api.states import has_left, is_rebooting, is_standalone, is_wanted
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    TASK_STATE_REJECTED,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
)

from swarm_manager.core.data.overlap import takes_over_data
from swarm_manager.core.data.silent_engines import is_beyond_control, serves_without_engine
from swarm_manager.core.orchestrate.slots.enforce import NodeRules, Stay
from swarm_manager.core.orchestrate.slots.failed_downloads import must_wait_to_retry
from swarm_manager.core.orchestrate.slots.reap import orphaned_at_ns
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, Test, created_ns
from swarm_manager.core.orchestrate.slots.restart import earliest_start_ns, restart_decision
from swarm_manager.core.orchestrate.slots.roll_call import ask
from swarm_manager.core.orchestrate.specs.sidecars import has_lost_partner
from swarm_manager.core.state.objects import is_assigned, is_live, is_proven, is_serving, names_an_address
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def may_run_on(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules, task: Task) -> bool:
    """Say whether the task's node or engine is lost, and should keep the task if it returned now."""
    txn = reconciler.txn
    if task.slot and serves_without_engine(txn, task):
        return not has_lost_partner(txn, task)
    node = txn.nodes.get(task.node_id)
    if node is None or not txn.node_is_gone(node.id) or has_left(node):
        return False
    if (
        node.spec.availability == NODE_AVAILABILITY_DRAIN
        or not rules.keep_task(node, task)
        or has_lost_partner(txn, task)
    ):
        return False
    if any(is_assigned(other) and not other.stands_in for other in slot.wanted() if other.id != task.id):
        return False
    return task.status.state >= TASK_STATE_STARTING and reconciler.must_wait(orphaned_at_ns(txn, node))


def add_stand_in(reconciler: ServiceReconciler, slot: Slot, lost: Task, is_outdated: Test) -> None:
    """Create a stand-in for the lost task. After one that failed, the restart delay comes first."""
    has_tried = any(task.replaces == lost.id and task.stands_in for task in slot.tasks.values())
    not_before_ns = earliest_start_ns(slot, reconciler.restart_of(lost), is_outdated) if has_tried else 0
    if not must_wait_to_retry(reconciler, slot, not_before_ns or 0):
        reconciler.create(slot, replaces=lost).stands_in = True


def settle_stand_in(reconciler: ServiceReconciler, slot: Slot, is_outdated: Test) -> None:
    """Withdraw the slot's stand-in if it is needless or lost, or give up the old task if there is no way back."""
    wanted, txn = slot.wanted(), reconciler.txn
    if len(wanted) < 2 or not wanted[-1].stands_in:
        return
    old, stand_in = wanted[-2:]
    if not is_assigned(stand_in):
        if is_needless(txn, stand_in):
            reconciler.delete(slot, stand_in)
    elif _takes_over_at_once(stand_in):  # a leader died in the middle of its plan
        reconciler.set_desired(slot, old, TASK_STATE_SHUTDOWN)
    elif not is_live(stand_in):
        decision = restart_decision(slot, stand_in, reconciler.restart_of(old), is_outdated)
        is_final = not decision.replace and txn.node_is_gone(old.node_id)
        reconciler.set_desired(slot, old if is_final else stand_in, TASK_STATE_SHUTDOWN)
    elif is_beyond_control(txn, stand_in) or (not is_proven(stand_in) and _has_returned(reconciler, slot, old)):
        reconciler.set_desired(slot, stand_in, TASK_STATE_SHUTDOWN)


def _has_returned(reconciler: ServiceReconciler, slot: Slot, task: Task) -> bool:
    """Say whether the task has outlived its node's absence. The node is asked, because it may have rebooted."""
    txn = reconciler.txn
    if not is_live(task) or is_beyond_control(txn, task):
        return False
    if not task.status.HasField("roll_call_ns"):
        return True
    asked = slot.tasks[task.id] = ask(txn, task, ns(txn.nodes[task.node_id].status.since))
    return asked.status.roll_call_ns >= asked.roll_call_ns


def _takes_over_at_once(stand_in: Task) -> bool:
    if stand_in.of_job or is_standalone(stand_in):
        return True
    return takes_over_data(stand_in.spec) or names_an_address(stand_in.spec)


def is_needless(view: View, task: Task) -> bool:
    """Say whether the task stands in for one whose node has come back."""
    old = view.tasks.get(task.replaces) if task.stands_in else None
    return old is not None and is_wanted(old) and not (is_live(old) and is_beyond_control(view, old))


def rejected_stand_ins(view: View, lost: Task) -> tuple[Task, ...]:
    """Return the task's stand-ins that nodes have rejected, the latest first; none if a later one has started."""
    tasks = view.tasks_of_service(lost.service_id).values()
    tried = (task for task in tasks if task.stands_in and task.replaces == lost.id)
    decided = sorted((task for task in tried if task.status.state >= TASK_STATE_STARTING), key=created_ns, reverse=True)
    return tuple(takewhile(lambda task: task.status.state == TASK_STATE_REJECTED, decided))


def give_up_replaced(txn: PlanningTransaction, assigned: Iterable[Task]) -> None:
    """Give up the tasks whose data or addresses have just gone to their stand-ins."""
    for task in assigned:
        if task.stands_in and _takes_over_at_once(task) and (old := txn.tasks.get(task.replaces)) is not None:
            txn.set_desired(old, TASK_STATE_SHUTDOWN)


def is_left_out(view: View, rules: NodeRules, task: Task) -> bool:
    """Say whether a global service or job does without this task until its node returns."""
    if task.slot or not is_live(task) or not is_beyond_control(view, task):
        return False
    if not view.node_is_gone(task.node_id) and _serves_there(view, task):
        return False
    if not is_assigned(task):  # the node went before it got the task
        return task.node_id in view.nodes and not is_rebooting(view.nodes[task.node_id])
    return rules.verdict(view, task) is Stay.LOST


def _serves_there(view: View, task: Task) -> bool:
    """Say whether the service still gets traffic on the task's node, so that its release there matters."""
    on_node = view.tasks_on_node(task.node_id).values()
    return any(other.service_id == task.service_id and is_serving(other) for other in on_node)

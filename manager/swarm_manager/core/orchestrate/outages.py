"""Tasks on a node that is down: they are given up only when another node takes over.

Theory of operation
    The node may only be cut off, and a desired state never moves back.  So a task that has started there stays wanted,
    though it gets no traffic and does not count as running, and its slot gets a *stand-in*.  The plan that assigns the
    stand-in to a node also gives the old task up; usually that is the plan that made it.  If the node returns first,
    the stand-in is withdrawn, and the container runs on.

    The task of a global service has no stand-in.  The service converges and is updated without it.
"""

from collections.abc import Iterable

from swarm_api.objects_pb2 import Task
from swarm_api.states import has_left, is_rebooting, is_wanted
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, TASK_STATE_SHUTDOWN, TASK_STATE_STARTING, RestartPolicy

from swarm_manager.core.orchestrate.enforce import NodeRules, Stay
from swarm_manager.core.orchestrate.reap import orphaned_at_ns
from swarm_manager.core.orchestrate.reconciler import ServiceReconciler, Slot
from swarm_manager.core.orchestrate.sidecars import has_lost_partner
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View


def may_run_on(reconciler: ServiceReconciler, slot: Slot, rules: NodeRules, task: Task) -> bool:
    """Say whether the task's node is down, and should keep the task if it returned now."""
    txn = reconciler.txn
    node = txn.nodes.get(task.node_id)
    if node is None or not txn.node_is_gone(node.id) or has_left(node):
        return False
    if (
        node.spec.availability == NODE_AVAILABILITY_DRAIN
        or not rules.keep_task(node, task)
        or has_lost_partner(txn, task)
    ):
        return False
    if any(is_assigned(other) for other in slot.wanted() if other.id != task.id):
        return False
    return task.status.state >= TASK_STATE_STARTING and reconciler.must_wait(orphaned_at_ns(txn, node))


def settle_stand_in(reconciler: ServiceReconciler, slot: Slot) -> None:
    """Withdraw the slot's stand-in if it is needless, or give up the old task if the stand-in has a node."""
    wanted = slot.wanted()
    if len(wanted) < 2 or not wanted[-1].stands_in:
        return
    old, stand_in = wanted[-2:]
    if is_assigned(stand_in):  # a leader died in the middle of its plan
        reconciler.set_desired(slot, old, TASK_STATE_SHUTDOWN)
    elif is_needless(reconciler.txn, stand_in):
        reconciler.delete(slot, stand_in)


def is_needless(view: View, task: Task) -> bool:
    """Say whether the task stands in for one whose node has come back."""
    old = view.tasks.get(task.replaces) if task.stands_in else None
    return old is not None and is_wanted(old) and not (is_live(old) and view.node_is_gone(old.node_id))


def give_up_replaced(txn: PlanningTransaction, assigned: Iterable[Task]) -> None:
    """Give up the tasks whose stand-ins have just got a node."""
    for task in assigned:
        if task.stands_in and (old := txn.tasks.get(task.replaces)) is not None:
            txn.set_desired(old, TASK_STATE_SHUTDOWN)


def as_listed_by_0_2(view: View, task: Task) -> Task:
    """Return the task as given up if release 0.2 would have done so: its clients judge a service by its tasks."""
    service = view.services.get(task.service_id)
    if service is None or not (is_wanted(task) and is_live(task) and view.node_is_gone(task.node_id)):
        return task
    is_never_replaced = task.slot and service.spec.task.restart.condition == RestartPolicy.CONDITION_NONE
    if is_never_replaced or NodeRules(service).verdict(view, task) is not Stay.LOST:
        return task
    listed = copy_of(task)
    listed.desired_state = TASK_STATE_SHUTDOWN
    return listed


def is_left_out(view: View, rules: NodeRules, task: Task) -> bool:
    """Say whether a global service or job does without this task until its node returns."""
    if task.slot or not is_live(task) or not view.node_is_gone(task.node_id):
        return False
    if not is_assigned(task):  # the node went before it got the task
        return task.node_id in view.nodes and not is_rebooting(view.nodes[task.node_id])
    return rules.verdict(view, task) is Stay.LOST

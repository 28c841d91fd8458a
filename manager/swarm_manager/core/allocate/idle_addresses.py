"""Gives the addresses of tasks that found no node to tasks that heal or update a service.

A task gets its addresses before its node. So replicas that no node can take may fill a network, and those of them that
still wait would get the address of each neighbour that ends.
"""

from collections.abc import Iterable

from swarm_api.objects_pb2 import OBJECT_KIND_TASK, NetworkAttachment, Task, TaskStatus
from swarm_api.states import is_standalone

from swarm_manager.core.allocate.allocator import allocate_attachment, allocate_task
from swarm_manager.core.allocate.fixed_addresses import fixed_address_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View


def take_idle_addresses(txn: PlanningTransaction, tried: Iterable[Task]) -> list[Task]:
    """Return those of the tasks that waited for addresses, and have them now. Call it after placing them."""
    successors = (txn.tasks[task.id] for task in tried if _is_successor(txn, task))
    needy = [task for task in successors if task.status.waiting_for == TaskStatus.WAITING_FOR_ADDRESS]
    if not needy:
        return []
    holders = _idle_holders(txn)
    return [served for task in needy if (served := _serve(txn, task, holders)) is not None]


def _is_successor(view: View, task: Task) -> bool:
    """Say whether the task replaces one that had a node. Such tasks take nothing from each other, so none starves."""
    old = view.tasks.get(task.replaces)
    return old is not None and bool(old.node_id)


def _idle_holders(view: View) -> dict[str, list[str]]:
    """Return the ids of the tasks that can give up their address, by network."""
    holders: dict[str, list[str]] = {}
    for task_id in sorted(view.unassigned):
        task = view.unassigned[task_id]
        is_kept = is_standalone(task) or _is_successor(view, task)
        if is_kept or task.status.waiting_for != TaskStatus.WAITING_FOR_NODE:
            continue
        for attachment in task.networks:
            if attachment.address and _takes_any_address(view, task, attachment):
                holders.setdefault(attachment.network_id, []).append(task_id)
    return holders


def _takes_any_address(view: View, task: Task, attachment: NetworkAttachment) -> bool:
    network = view.networks.get(attachment.network_id)
    return network is not None and not network.pending_delete and not fixed_address_of(network, task)


def _serve(txn: PlanningTransaction, task: Task, holders: dict[str, list[str]]) -> Task | None:
    """Return the task with all its addresses. If one cannot be had, nothing is taken."""
    new = copy_of(task)
    for attachment in new.networks:
        if not attachment.address:
            allocate_attachment(txn, task, attachment, set())
    lacking = [one for one in new.networks if not one.address]
    if not all(holders.get(one.network_id) and _takes_any_address(txn, task, one) for one in lacking):
        return None
    holder_ids = [holders[attachment.network_id].pop() for attachment in lacking]
    for attachment, holder_id in zip(lacking, holder_ids, strict=True):
        holder = copy_of(txn.tasks[holder_id])
        held = next(one for one in holder.networks if one.network_id == attachment.network_id)
        attachment.address, attachment.ipv6_address = held.address, held.ipv6_address
        held.address = held.ipv6_address = ""
        txn.put(OBJECT_KIND_TASK, holder)
    txn.put_last(OBJECT_KIND_TASK, new)  # no prefix of the plan may have an address twice
    for holder_id in holder_ids:
        allocate_task(txn, txn.tasks[holder_id], set())  # its status says what it lacks now
    return new

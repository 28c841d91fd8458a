"""Deletes ended tasks beyond the history limit, and removed services and networks that are no longer in use."""

from collections.abc import Collection

from swarm_api.defaults import ORPHAN_AFTER_S, TASK_HISTORY_LIMIT
from swarm_api.objects_pb2 import (
    OBJECT_KIND_NETWORK,
    OBJECT_KIND_SERVICE,
    OBJECT_KIND_TASK,
    Network,
    Node,
    Service,
    Task,
)
from swarm_api.spec._disconnect import stops_on_disconnect
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import ipv4_config
from swarm_api.states import is_standalone, is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_ORPHANED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    NodeState,
)

from swarm_manager.core.allocate.allocator import allocate_network
from swarm_manager.core.allocate.fixed_addresses import detach
from swarm_manager.core.allocate.subnets import wants_subnet_of
from swarm_manager.core.data.takeover import tasks_to_keep
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot
from swarm_manager.core.orchestrate.slots.restart import heir_of_attempts, history_needed
from swarm_manager.core.orchestrate.specs.running_one_shots import is_at_work
from swarm_manager.core.schedule.left_mounts import remember_mounts
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, duration_ns, ns, seconds_ns

#: How long nodes have to remove a network, or to say that they cannot. It takes them a fraction of a second.
_RELEASE_NS = 5 * SECOND_NS
#: A restart policy keeps at most this many ended tasks in a slot. Attempts before them are kept as a number.
MAX_KEPT_ATTEMPTS = 10


def reap_slot(reconciler: ServiceReconciler, slot: Slot, iterations: Collection[int] | None = None) -> None:
    """Delete the slot's ended tasks beyond the history limit, and give up those that no worker can report.

    `iterations`: the runs of a scheduled job to keep tasks of; None: all of them.
    """
    if len(slot.tasks) == 1 and next(iter(slot.tasks.values())).desired_state <= TASK_STATE_RUNNING:
        return
    ended = []
    for old in slot.history():
        task = slot.tasks[old.id] = _orphan_if_unreachable(reconciler.txn, old)
        is_forgotten = iterations is not None and not is_live(task) and task.job_iteration.index not in iterations
        if is_forgotten or _is_deletable(task):
            reconciler.delete(slot, task)
        elif not is_live(task):
            ended.append(task)
    cluster = reconciler.txn.cluster
    configured = cluster.spec.task_history_limit if cluster is not None else 0
    needed = history_needed(reconciler.service.spec.task.restart)
    counts_deleted = needed > MAX_KEPT_ATTEMPTS
    limit = max(configured or TASK_HISTORY_LIMIT, min(needed, MAX_KEPT_ATTEMPTS))
    if reconciler.restart.max_attempts:  # reboots must not push the attempts out of the history
        ended[:-1] = sorted(ended[:-1], key=lambda task: not task.status.interrupted)
    surplus = ended[:-limit]
    if surplus and not is_job(reconciler.service.spec):
        kept = tasks_to_keep(list(slot.tasks.values()))
        surplus = [task for task in surplus if task.id not in kept]
    for task in surplus:
        reconciler.delete(slot, task)
    if not (surplus and counts_deleted):
        return
    if heir := heir_of_attempts(slot, surplus, reconciler.restart, reconciler.differs_from_newest(slot)):
        slot.tasks[heir.id] = heir
        reconciler.txn.put(OBJECT_KIND_TASK, heir)


def reap_service(txn: PlanningTransaction, service_id: str, service: Service | None) -> None:
    """Stop and delete the tasks of a removed service, then the service itself.

    Tasks on nodes that are down do not delay this: they are kept, and stopped when their node returns.
    """
    is_stopping = False
    for task in list(txn.tasks_of_service(service_id).values()):
        if is_at_work(txn, task):
            is_stopping = True
            continue
        leaving = _orphan_if_unreachable(txn, txn.set_desired(_with_grace(txn, task, service), TASK_STATE_REMOVE))
        if _is_deletable(leaving):
            txn.delete(OBJECT_KIND_TASK, leaving.id)
        elif not txn.node_is_gone(leaving.node_id):
            is_stopping = True
    if service is not None and not is_stopping:
        txn.delete(OBJECT_KIND_SERVICE, service_id)
        remember_mounts(txn, service)


def pass_on_grace(txn: PlanningTransaction, service: Service) -> Service:
    """Move the grace period of a stop or a restart from the service to its present tasks: later ones have their own."""
    if not service.HasField("stop_grace_period"):
        return service
    for task in list(txn.tasks_of_service(service.id).values()):
        _with_grace(txn, task, service)
    changed = copy_of(service)
    changed.ClearField("stop_grace_period")
    txn.put(OBJECT_KIND_SERVICE, changed)
    return changed


def _with_grace(txn: PlanningTransaction, task: Task, service: Service | None) -> Task:
    """The task with the grace period that its service holds for it, if there is one."""
    if service is None or not service.HasField("stop_grace_period") or not is_live(task):
        return task
    if task.HasField("stop_grace_period") and task.stop_grace_period == service.stop_grace_period:
        return task
    changed = copy_of(task)
    changed.stop_grace_period.CopyFrom(service.stop_grace_period)
    txn.put(OBJECT_KIND_TASK, changed)
    return changed


def reap_networks(txn: PlanningTransaction, leaving: Collection[str]) -> None:
    """Delete those of the removed networks `leaving` that no task, no service and no node has any more.

    From then on other networks may get the subnet and the VXLAN id.
    """
    is_subnet_free = False
    for network_id in sorted(leaving):
        network = txn.networks[network_id]
        if ipv4_config(network.spec).subnet:
            _detach_lost_containers(txn, network_id)
        if txn.tasks_in_network(network_id) or txn.services_in_network(network_id):
            continue
        if not network.gateways or _is_released(txn, network):
            txn.delete(OBJECT_KIND_NETWORK, network_id)
            is_subnet_free = True
    for network in list(txn.networks.values()) if is_subnet_free else ():
        if not network.subnet:
            allocate_network(txn, network)


def _detach_lost_containers(txn: PlanningTransaction, network_id: str) -> None:
    """Take out the containers that were given up on nodes that are down: the next `up` asks for the same subnet."""
    for task in list(txn.tasks_in_network(network_id).values()):
        if is_standalone(task) and not is_wanted(task) and txn.node_is_gone(task.node_id):
            detach(txn, task, network_id)


def vacate_subnets(txn: PlanningTransaction, service: Service) -> None:
    """Stop the service's tasks in removed networks whose subnets its present networks wait for.

    An update would wait forever: its first new task needs the subnet, which is free only after the last old one.
    """
    for network_id in sorted(txn.leaving_networks):
        wanted = (txn.networks.get(attachment.target) for attachment in service.spec.task.networks)
        if any(one and not one.subnet and wants_subnet_of(one.spec, txn.networks[network_id]) for one in wanted):
            for task in list(txn.tasks_of_service(service.id).values()):
                if task.id in txn.tasks_in_network(network_id) and not is_at_work(txn, task):
                    txn.set_desired(task, TASK_STATE_SHUTDOWN)


def _is_released(txn: PlanningTransaction, network: Network) -> bool:
    """Whether all nodes have released a network that is not in use: they had the time to, and none says otherwise.

    A node that is down does not delay this: when it returns, it removes its old networks.
    """
    if not network.HasField("unused_since"):
        network = copy_of(network)
        network.unused_since.CopyFrom(txn.now)
        txn.put(OBJECT_KIND_NETWORK, network)
    released_at_ns = ns(network.unused_since) + _RELEASE_NS
    if released_at_ns > txn.now_ns:
        txn.wake(network.id, released_at_ns)
        return False
    return not any(
        network.id in txn.nodes[node_id].description.leaving_networks
        for node_id in network.gateways
        if not txn.node_is_gone(node_id)
    )


def _is_deletable(task: Task) -> bool:
    """Whether the task is to be removed and has ended, or never had a node."""
    if task.desired_state <= TASK_STATE_RUNNING:
        return False
    if is_live(task):
        return not is_assigned(task)
    return task.desired_state >= TASK_STATE_REMOVE


def _orphan_if_unreachable(txn: PlanningTransaction, task: Task) -> Task:
    """The task, ORPHANED if it should stop and its node was removed or has been down for too long."""
    if not is_live(task) or not is_assigned(task) or task.desired_state <= TASK_STATE_RUNNING:
        return task
    if stops_on_disconnect(task.spec):  # it holds its successors back until `disconnects` ends it
        return task
    node = txn.nodes.get(task.node_id)
    if node is None:
        return txn.set_status(task, TASK_STATE_ORPHANED, "its node was removed", task.status.err)
    if node.status.state != NodeState.NODE_STATE_DOWN:
        return task
    if orphaned_at_ns(txn, node) <= txn.now_ns:
        return txn.set_status(task, TASK_STATE_ORPHANED, "its node was down for too long", task.status.err)
    txn.wake(task.service_id, orphaned_at_ns(txn, node))
    return task


def orphaned_at_ns(view: View, node: Node) -> int:
    """When the tasks of a node that stays down are orphaned."""
    return ns(node.status.since) + _orphan_after_ns(view)


def _orphan_after_ns(view: View) -> int:
    """How long a node may be down before its tasks are given up."""
    if view.cluster is not None and view.cluster.spec.HasField("orphan_after"):
        return duration_ns(view.cluster.spec.orphan_after)
    return seconds_ns(ORPHAN_AFTER_S)

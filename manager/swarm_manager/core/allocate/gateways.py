"""Gateways: the address that each node with a task in a network has there. Without one the task has no network.

A network with more free addresses than the cluster has nodes never runs short.  In a smaller one, tasks leave some
addresses free (`kept_for_gateways`), and the scheduler places a task only on a node that has a gateway or can get one
(`GatewayRoom`).  `allocate_gateways` then assigns them, in the same plan.  Macvlan networks have none.
"""

from collections.abc import Callable, Collection, Iterable
from ipaddress import IPv4Network

from swarm_api.defaults import ATTACHABLE_PREFIX_LENGTH
from swarm_api.kinds import NETWORK
from swarm_api.objects_pb2 import OBJECT_KIND_NETWORK, Network, NetworkAttachment, Task
from swarm_api.spec.networks import is_macvlan

from swarm_manager.core.allocate.addresses import (
    attachable_ranges,
    free_addresses,
    free_count,
    reserved_addresses,
    usable_range,
)
from swarm_manager.core.state.derived import Excerpts
from swarm_manager.core.state.objects import copy_of, is_assigned
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View

_ON_EVERY_NODE = Excerpts(NETWORK, lambda network: is_on_every_node(network) or None)


def networks_on_every_node(view: View) -> list[Network]:
    """The networks that all nodes take part in, with or without a task: ingress and the attachable ones."""
    return [view.networks[network_id] for network_id in _ON_EVERY_NODE.of(view)]


def is_on_every_node(network: Network) -> bool:
    """Whether all nodes take part in the network."""
    return network.spec.ingress or (network.spec.attachable and not network.pending_delete)


def allocate_gateways(txn: PlanningTransaction, network_id: str, node_ids: Collection[str]) -> None:
    """Give each of the nodes its own gateway address in the network; release those of removed nodes.

    In an attachable network they also get the part of the subnet that is theirs.
    """
    _allocate_addresses(txn, network_id, node_ids)
    network = txn.networks.get(network_id)
    if network is not None and network.subnet and network.spec.attachable:
        _allocate_ranges(txn, network)


def _allocate_ranges(txn: PlanningTransaction, network: Network) -> None:
    missing = sorted(network.gateways.keys() - network.attachable_ranges.keys())
    if not missing:
        return
    taken = {*network.attachable_ranges.values()}
    used = [*txn.used_addresses(network.id), *reserved_addresses(network)]  # some from before it was attachable
    taken |= {str(IPv4Network((address, ATTACHABLE_PREFIX_LENGTH), strict=False)) for address in used}
    free = (text for part in attachable_ranges(network) if (text := str(part)) not in taken)
    new = copy_of(network)
    new.attachable_ranges.update(zip(missing, free, strict=False))
    if new != network:
        txn.put(OBJECT_KIND_NETWORK, new)


def _allocate_addresses(txn: PlanningTransaction, network_id: str, node_ids: Collection[str]) -> None:
    network = txn.networks.get(network_id)
    if network is None or not network.subnet or is_macvlan(network.spec):
        return
    removed = [node_id for node_id in network.gateways if node_id not in txn.nodes]
    missing = sorted(n for n in node_ids if n not in network.gateways and n in txn.nodes)
    if not removed and not missing:
        return
    if len(missing) > free_count(txn, network):
        removed += [node_id for node_id in _idle(txn, network) if node_id in txn.nodes]
    if removed:
        _release(txn, network, removed)
    new = copy_of(txn.networks[network_id])
    for node_id, address in zip(missing, free_addresses(txn, network), strict=False):
        new.gateways[node_id] = address
    if missing:
        txn.put(OBJECT_KIND_NETWORK, new)


def release_idle_gateways(txn: PlanningTransaction, network: Network) -> None:
    """Release the gateways of nodes that have no task in the network. Done only when its addresses run out."""
    if idle := _idle(txn, network):
        _release(txn, network, idle)


def kept_for_gateways(view: View, network: Network, task: Task) -> int:
    """How many addresses must stay free when the task gets one.

    At least one for each node that this task, or another one with an address, has to run on; and up to a quarter of all
    for nodes that the scheduler may choose.
    """
    missing = len(view.nodes) - len(network.gateways)
    if missing <= 0 or is_macvlan(network.spec) or free_count(view, network) > len(view.nodes):
        return 0
    waiting = (other for other in view.tasks_in_network(network.id).values() if not is_assigned(other))
    bound = {other.node_id for other in waiting if _has_address(other, network)}
    return max(
        len((bound | {task.node_id}) - {"", *network.gateways}),
        min(missing, max(1, len(usable_range(network)) // 4)),
    )


def _has_address(task: Task, network: Network) -> bool:
    return any(attachment.address for attachment in task.networks if attachment.network_id == network.id)


class GatewayRoom:
    """Which nodes have a gateway in a network, or can get one, while tasks are placed."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._left: dict[str, int] = {}  # by network, only of those that may run short
        self._nodes: dict[str, set[str]] = {}  # that have a gateway, or get one

    def test(self, network_id: str) -> Callable[[str], bool] | None:
        """Whether a node, by its id, can have a task in the network; None if all nodes can."""
        network = self._view.networks.get(network_id)
        if network is None or is_macvlan(network.spec):
            return None
        if network_id not in self._left:
            free = free_count(self._view, network)
            if free >= len(self._view.nodes) - len(network.gateways):
                return None
            idle = _idle(self._view, network)
            self._left[network_id] = free + len(idle)
            self._nodes[network_id] = set(network.gateways) - set(idle)
        nodes = self._nodes[network_id]
        return lambda node_id: node_id in nodes or self._left[network_id] > 0

    def take(self, node_id: str, networks: Iterable[NetworkAttachment]) -> None:
        """Count the gateways of a node that got a task in these networks."""
        for attachment in networks if self._left else ():
            network_id = attachment.network_id
            if network_id in self._left and node_id not in self._nodes[network_id]:
                self._nodes[network_id].add(node_id)
                self._left[network_id] -= 1


def _idle(view: View, network: Network) -> list[str]:
    """The nodes that have a gateway in the network and do not need it."""
    if is_on_every_node(network):
        return []
    busy = {task.node_id for task in view.tasks_in_network(network.id).values()}
    return [node_id for node_id in network.gateways if node_id not in busy]


def _release(txn: PlanningTransaction, network: Network, node_ids: Iterable[str]) -> None:
    new = copy_of(network)
    for node_id in node_ids:
        del new.gateways[node_id]
        new.attachable_ranges.pop(node_id, "")
    txn.put(OBJECT_KIND_NETWORK, new)

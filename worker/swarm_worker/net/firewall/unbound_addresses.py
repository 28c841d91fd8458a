"""The addresses that this node is about to give to containers. Pure.

They are known before a container starts, unlike its port of the bridge: see port_guard.py.
"""

from collections.abc import Set as AbstractSet
from ipaddress import IPv4Network
from typing import NamedTuple

from swarm_worker.net.plan import NetworkPlan, mac_of


class UnboundAddress(NamedTuple):
    """An address that is bound to no port yet, and that a new container may have."""

    address: str
    mac: str
    ipv6_address: str = ""
    is_plain: bool = False  # for a plain container, whose engine may choose another MAC address


def unbound_addresses(plan: NetworkPlan, taken: AbstractSet[str]) -> frozenset[UnboundAddress]:
    """The addresses of the node's tasks and those for its plain containers, except the `taken` ones."""
    found = set()
    for network_id, network in plan.networks.items():
        of_tasks = {address for task in plan.tasks for key, address in task.addresses if key == network_id}
        plain = set(map(str, IPv4Network(network.attachable_range))) if network.attachable_range else set()
        # The address of a task that has ended may have a new owner.
        others = network.virtual_ips() | {network.gateway}
        found |= {
            UnboundAddress(address, mac_of(address), network.ipv6(address), address not in of_tasks)
            for address in (of_tasks | plain) - taken - others
            if address not in network.peers
        }
    return frozenset(found)

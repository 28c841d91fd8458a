"""Networks that are created only if they get their subnet at once, as in an engine.

A removed network keeps its subnet for some seconds, while the nodes remove it. Only a creation that needs this subnet
waits for that, so that removals stay quick.
"""

import contextlib
import time
from collections.abc import Callable

from swarm_api.kinds import NETWORK, name_of
from swarm_api.objects_pb2 import Network
from swarm_api.spec.networks import ipv4_config

from swarm_manager.control.long_polls import wait_for_news
from swarm_manager.core.allocate.subnets import free_subnet
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.errors import ManagerError, RefusedError
from swarm_manager.rpc.deadline import time_left_s
from swarm_manager.store.interface import Store

_MAX_WAIT_S = 25.0  # the last tasks of a removed stack have their grace period first
_ANSWER_S = 1.0


async def wait_for_removed_subnet(store: Store, new: Callable[[View], Network]) -> None:
    """Wait, for a limited time, while only removed networks keep the new one from its subnet."""
    deadline = time.monotonic() + min(_MAX_WAIT_S, time_left_s() - _ANSWER_S)
    with contextlib.suppress(ManagerError):  # the write says what is wrong with the network
        while (began := time.monotonic()) < deadline:
            view = store.snapshot
            if not _waits_for_removal(view, new(view)):
                return
            await wait_for_news(store, view, [NETWORK], began, deadline)


def refuse_without_subnet(view: View, network: Network) -> None:
    """Raise RefusedError unless a subnet is free for the new network."""
    if free_subnet(view, network):
        return
    if _waits_for_removal(view, network):
        reason = "containers are still in a removed network that has it; stop them, or choose another subnet"
    elif ipv4_config(network.spec).subnet:
        reason = "it contains an address of a node; choose another subnet"
    else:
        reason = "the cluster's address pools are used up; remove a network, or name a subnet"
    raise RefusedError(f"Network {name_of(network)} cannot get its subnet: {reason}.")


def _waits_for_removal(view: View, network: Network) -> bool:
    if not view.leaving_networks or free_subnet(view, network):
        return False
    afterwards = Transaction(view)
    for network_id in view.leaving_networks:
        afterwards.delete(NETWORK.number, network_id)
    return free_subnet(afterwards, network) is not None

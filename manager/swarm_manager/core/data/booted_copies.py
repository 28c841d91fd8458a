"""Whether another machine with a node's disk is switched on, and how a user lets it replace the node's own."""

from swarm_api._machine_copies import REPORT_PERIOD_S
from swarm_api.objects_pb2 import Node

from swarm_manager.core.state.times import ns, seconds_ns

_SWITCHED_OFF_AFTER_S = 3 * REPORT_PERIOD_S


def booted_copy(node: Node, wall_ns: int) -> str:
    """Return the address of a copy of the node's machine that is switched on; empty if there is none."""
    copy = node.machine_copy
    has_become_node = copy.address == node.status.address
    is_switched_off = wall_ns - ns(copy.seen_at) > seconds_ns(_SWITCHED_OFF_AFTER_S)
    return "" if has_become_node or is_switched_off else copy.address


def confirm_command(address: str) -> str:
    """Return the command, for the copy at this address, that makes it the node."""
    return f"swarm-cli rejoin --advertise-address {address}"

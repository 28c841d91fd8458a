"""What the cluster records and says of a copy of a node's machine."""

from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_manager.core.cluster.heartbeats import down_after_ns, period_ns
from swarm_manager.core.data.booted_copies import booted_copy, confirm_command
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS

_MISSED_HEARTBEATS = 3


def with_copy(view: View, node_id: str, address: str, now_ns: int) -> Node | None:
    """Return the node with a copy at this address, or with none if it is empty; None if there is nothing to store."""
    node = view.nodes.get(node_id)
    if node is None:
        return None
    changed = copy_of(node)
    changed.ClearField("machine_copy")
    if address:
        changed.machine_copy.address = address
        changed.machine_copy.seen_at.FromNanoseconds(now_ns)
    return None if changed == node else changed


def about_copy(node: Node, now_ns: int) -> str:
    """Return the warning about a copy that is switched on; empty if there is none."""
    address = booted_copy(node, now_ns)
    if not address:
        return ""
    fact = f"The machine at {address} is a copy of this node at {node.status.address}, and runs no tasks"
    if node.status.state == NODE_STATE_READY:
        return f"{fact}: switch the copy off, or run 'swarm-cli leave' on it."
    return (
        f"{fact}, because its data may be older: bring the original back, or, if that is gone for good, run "
        f"'{confirm_command(address)}' on the copy."
    )


def silence_before_takeover_s(view: View, node: Node, address: str) -> float:
    """Return how long the node's session must be silent before another daemon at this address may take it.

    At the node's own address that is a reboot, which must not wait until the node is down and its tasks have moved.
    """
    silence_ns = down_after_ns(view)
    if address in ("", node.status.address):
        silence_ns = min(silence_ns, _MISSED_HEARTBEATS * period_ns(view))
    return silence_ns / SECOND_NS

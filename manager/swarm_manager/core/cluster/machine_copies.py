"""What the cluster records and says of a copy of a node's machine."""

from swarm_api._machine_copies import REPORT_PERIOD_S
from swarm_api.objects_pb2 import Node
from swarm_api.releases import Release, cluster_version

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns, seconds_ns

_SWITCHED_OFF_AFTER_S = 3 * REPORT_PERIOD_S


def with_copy(view: View, node_id: str, address: str, now_ns: int) -> Node | None:
    """Return the node with a copy at this address, or with none if it is empty; None if there is nothing to store."""
    node = view.nodes.get(node_id)
    if node is None or cluster_version(view.cluster) < Release(0, 6):
        return None
    changed = copy_of(node)
    changed.ClearField("machine_copy")
    if address:
        changed.machine_copy.address = address
        changed.machine_copy.seen_at.FromNanoseconds(now_ns)
    return None if changed == node else changed


def about_copy(node: Node, now_ns: int) -> str:
    """Return the warning about a copy that is switched on; empty if there is none."""
    copy = node.machine_copy
    if not copy.address or now_ns - ns(copy.seen_at) > seconds_ns(_SWITCHED_OFF_AFTER_S):
        return ""
    return (
        f"The machine at {copy.address} is a copy of this node at {node.status.address}, and runs no tasks: "
        "switch the copy off, or run 'swarm-cli leave' on it."
    )

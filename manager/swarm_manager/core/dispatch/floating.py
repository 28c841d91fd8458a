"""What a node is sent about floating addresses."""

from collections.abc import Iterator

from swarm_api.defaults import RESTART_GRACE_S
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.floating_pb2 import FloatingAssignment
from swarm_api.naming import FLOATING_KEY

from swarm_manager.core.rehearsal import (
    is_rehearsal,
)
from swarm_manager.core.state.snapshot import View


def floating_assignments(view: View, node_id: str) -> Iterator[Assignment]:
    """Yield the node's one assignment, if the cluster has floating addresses. A move changes it on two nodes only."""
    cluster = view.cluster
    if cluster is None or not cluster.floating_addresses or is_rehearsal(view):
        return
    item = FloatingAssignment(node=view.name_of_node(node_id))
    if cluster.spec.HasField("restart_grace"):
        item.restart_grace.CopyFrom(cluster.spec.restart_grace)
    else:
        item.restart_grace.FromSeconds(int(RESTART_GRACE_S))
    for address in cluster.floating_addresses:
        lease = address.lease if address.node_id == node_id else 0
        item.addresses.add(address=address.spec.address, interface=address.spec.interface, lease=lease)
    yield Assignment(key=FLOATING_KEY, floating=item)

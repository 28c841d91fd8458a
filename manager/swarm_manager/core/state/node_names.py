"""Host names of nodes: one node has each, whatever their machines are called.

A machine that joins under the name of another node gets one of its own, so that constraints by host name never choose
it in place of that node.  Only a node that left the cluster loses its name to a machine that joins.
"""

from swarm_api.node_claims import hostname_of, own_hostname
from swarm_api.objects_pb2 import Node
from swarm_api.states import has_left

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def holder_of(view: View, hostname: str, but: str = "") -> Node | None:
    """Another node than `but` that has this host name."""
    return next((node for node in view.nodes.values() if node.id != but and hostname_of(node) == hostname), None)


def name_node(view: View, node: Node, hostname: str) -> Node | None:
    """Let the new `node` have its machine's host name, or a similar one; returns the node that loses it, if any."""
    node.accepted.hostname = hostname
    holder = holder_of(view, hostname, but=node.id) if hostname else None
    if holder is None:
        return None
    if has_left(holder):
        renamed = copy_of(holder)
        renamed.spec.hostname = own_hostname(holder)
        return renamed
    node.spec.hostname = own_hostname(node)
    return None

"""Whether a node does its part, as the managers see it."""

from swarm_api.client.client import Client
from swarm_api.objects_pb2 import Node, Reachability
from swarm_api.states import is_restarting
from swarm_api.types_pb2 import NodeRole, NodeState

from swarm_cli.render.nodes import note


def what_is_missing(client: Client, node: Node) -> str:
    """Why the node cannot run tasks, or does not vote though it is a manager; empty when it is ready."""
    if node.status.state != NodeState.NODE_STATE_READY or is_restarting(node):
        return "its daemon is not connected"
    if reason := note(node):
        return reason
    if node.spec.role != NodeRole.NODE_ROLE_MANAGER:
        return ""
    member = next((one for one in client.info().managers if one.node_id == node.id), None)
    if member is None or not member.voter:
        return "its manager does not vote yet"
    is_reachable = member.leader or member.reachability == Reachability.REACHABILITY_REACHABLE
    return "" if is_reachable else "the leader does not reach its manager"

"""Whether a node does its part, as the managers see it: what joining and upgrading wait for."""

from swarm_api.client.channel import ManagerConnection
from swarm_api.control_pb2 import GetInfoRequest, GetRequest
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import REACHABILITY_REACHABLE, Node
from swarm_api.releases import node_version
from swarm_api.states import is_restarting
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, NODE_STATE_READY


def what_is_missing(connection: ManagerConnection, node_id: str, version: str = "") -> str:
    """Why the node is not ready, with this version if one is given, as a sentence; empty when it is.

    A node is ready when it can run tasks, and its manager, if it has or should have one, is reachable and votes.
    """
    node = connection.call(lambda stub: stub.GetNode, GetRequest(id=node_id)).node
    name = node_name(node)
    if node.status.state != NODE_STATE_READY or is_restarting(node):
        return f"The daemon of {name} is not connected: see its log."
    if version and node_version(node) != version:
        return f"Node {name} has not reported with version {version}: see its daemon's log."
    if node.description.engine_error:
        return f"Node {name} cannot run tasks: {node.description.engine_error}"
    if node.description.kernel_error:
        return f"Node {name} cannot run tasks: {node.description.kernel_error}"
    if node.description.disk.is_full:
        return f"The disk of {name} is full: 'swarm-cli system df' shows what takes it."
    return what_its_manager_lacks(connection, node)


def what_its_manager_lacks(connection: ManagerConnection, node: Node) -> str:
    """Say in a sentence why the manager that a node has, or should have, does not count; empty if it does."""
    name = node_name(node)
    if node.spec.role == NODE_ROLE_MANAGER:
        members = connection.call(lambda stub: stub.GetInfo, GetInfoRequest()).managers
        if not any(one.node_id == node.id and one.voter for one in members):
            return f"The manager of {name} does not vote yet."
    if is_unreachable_manager(node):
        return (
            f"The manager of {name} is not reachable: see its log, or with autolock run 'swarm-cli unlock' on that "
            "machine."
        )
    return ""


def is_unreachable_manager(node: Node) -> bool:
    """Whether the node's manager is a member of Raft, and the manager that answered has no link to it."""
    return node.HasField("manager_status") and node.manager_status.reachability != REACHABILITY_REACHABLE

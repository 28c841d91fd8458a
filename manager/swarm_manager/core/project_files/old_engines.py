"""The nodes on which a service gets a read-only copy of a single file that it may write."""

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.spec.constraints import meets_hard_constraints, parse_constraints
from swarm_api.spec.project_folders import mounts_single_files

from swarm_manager.core.state.snapshot import View


def old_engines_by_service(view: View, request: DeployStackRequest) -> dict[str, frozenset[str]]:
    """Return the ids of such nodes that its constraints admit, for each service that is offered a single file."""
    offered = {offer.service for offer in request.folder_mounts if offer.mount.volume_subpath}
    if not offered:
        return {}
    old_nodes = [node for node in view.nodes.values() if not mounts_single_files(node.description)]
    found = {}
    for spec in request.services:
        if spec.annotations.name in offered:
            rules = parse_constraints(spec.task.placement.constraints, skip_unreadable=True)
            admitted = (node for node in old_nodes if meets_hard_constraints(rules, node))
            found[spec.annotations.name] = frozenset(node.id for node in admitted)
    return found

"""The nodes on which a service gets a read-only copy of a single file that it may write."""

from dataclasses import dataclass

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.spec.constraints import parse_constraints
from swarm_api.spec.project_folders import mounts_single_files

from swarm_manager.core.state.snapshot import View


@dataclass(frozen=True, slots=True)
class OldEngines:
    """Those of a service's possible nodes whose Docker cannot mount one file of a volume."""

    node_ids: frozenset[str]
    are_all: bool  #: its constraints admit no other node


def old_engines_by_service(view: View, request: DeployStackRequest) -> dict[str, OldEngines]:
    """Return them for each service that is offered a volume for a single file, and may run on such a node."""
    offered = {offer.service for offer in request.folder_mounts if offer.mount.volume_subpath}
    found = {}
    for spec in (spec for spec in request.services if spec.annotations.name in offered):
        rules = parse_constraints(spec.task.placement.constraints, skip_unreadable=True)
        possible = [node for node in view.nodes.values() if all(rule.soft or rule.matches(node) for rule in rules)]
        old = frozenset(node.id for node in possible if not mounts_single_files(node.description))
        if old:
            found[spec.annotations.name] = OldEngines(old, are_all=len(old) == len(possible))
    return found

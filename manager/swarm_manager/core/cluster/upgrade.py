"""Whether the cluster's version can be raised to this manager's release."""

from swarm_api.naming import node_name
from swarm_api.releases import RELEASE, Release, cluster_version, node_version
from swarm_api.states import has_left

from swarm_manager.core.state.snapshot import View


def is_finalized(view: View) -> bool:
    """Whether the cluster uses the formats and features of this release."""
    return cluster_version(view.cluster) >= RELEASE


def nodes_behind(view: View) -> list[str]:
    """The names of the nodes that have not reported with this release. Those that are down count: they may return."""
    members = (node for node in view.nodes.values() if not has_left(node))
    return sorted(node_name(node) for node in members if Release.of(node_version(node)) < RELEASE)

"""Which nodes route.

Only the constraints decide. DNS records and load balancers point at a node whether it takes tasks or not, so a node
that is paused or drained keeps routing.
"""

from functools import lru_cache

from swarm_api.routing_pb2 import RoutingConfig
from swarm_api.spec.constraints import parse_constraints

from swarm_manager.core.state.snapshot import View

_parsed = lru_cache(maxsize=4)(parse_constraints)


def routing_config(view: View) -> RoutingConfig:
    """Return the cluster's settings as they are stored."""
    return RoutingConfig() if view.cluster is None else view.cluster.spec.routing


def is_routing(view: View, node_id: str) -> bool:
    """Return whether the node runs the proxy while the cluster has routes."""
    node = view.nodes.get(node_id)
    constraints = _parsed(tuple(routing_config(view).constraints), skip_unreadable=True)
    return node is not None and all(constraint.matches(node) for constraint in constraints)


def routing_nodes(view: View) -> list[str]:
    """Return the sorted ids of the routing nodes, including those that are down."""
    return sorted(node_id for node_id in view.nodes if is_routing(view, node_id))

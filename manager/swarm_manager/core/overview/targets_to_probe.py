"""The targets of all routes, at a cost that follows what has changed."""

from swarm_manager.core.overview.route_faults import probed_targets
from swarm_manager.core.overview.route_status import auth_targets, route_targets
from swarm_manager.core.routes.hidden import hidden_by
from swarm_manager.core.routes.memo import KeyedMemo, Memo
from swarm_manager.core.routes.probes import Target
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.routes.targets import routed_tasks, special_targets
from swarm_manager.core.state.snapshot import View

_nodes: Memo[dict[str, object]] = Memo()
_targets: KeyedMemo[list[Target]] = KeyedMemo()
_by_route: Memo[dict[str, list[Target]]] = Memo()


def targets_to_probe(view: View) -> dict[str, list[Target]]:
    """Return the targets that get requests, by route. It is the same object while they do not change."""
    table = route_table(view)
    if not table.routes:
        return {}
    special = special_targets(view)
    hidden = hidden_by(table)
    nodes = _nodes.get((view.nodes,), lambda: _outline_of_nodes(view))

    def targets_of(route: EffectiveRoute) -> list[Target]:
        service_ids = filter(None, (*route.service_ids, route.auth_service_id))
        inputs = route, nodes, special.get(route.id), *map(view.tasks_of_service, service_ids)
        return _targets.get(route.id, inputs, lambda: _all_targets(view, route))

    return _by_route.get(
        (table, special, nodes, routed_tasks(view)),
        lambda: {route.id: targets_of(route) for route in table.routes.values() if route.id not in hidden},
    )


def _all_targets(view: View, route: EffectiveRoute) -> list[Target]:
    own = probed_targets(view, route, route_targets(view, route))
    return own + auth_targets(view, route) if own else []


def _outline_of_nodes(view: View) -> dict[str, object]:
    """Return what targets depend on. The rest of a node changes more often."""
    return {
        key: (view.name_of_node(key), view.node_is_gone(key), node.status.address) for key, node in view.nodes.items()
    }

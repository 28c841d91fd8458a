"""Hands a host name to another namespace in one write, so that neither its routes nor its certificate lapse.

A namespace bids for a host name with the priority of a route for all of its paths. The highest bid gets the name, and
the routes of the others stand by. Labels do not bid: their priorities are mostly just the lengths of their rules.
"""

from collections import Counter, defaultdict
from dataclasses import replace

from swarm_api.objects_pb2 import Service
from swarm_api.routing_pb2 import Route
from swarm_api.specs_pb2 import ServiceSpec

from swarm_manager.core.routes.declared import EffectiveRoute, declared, declaring_services
from swarm_manager.core.routes.ownership import Conflict, namespace_of
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK
from swarm_manager.core.state.snapshot import View


class Bids:
    """The bids of all namespaces."""

    def __init__(self, view: View) -> None:
        self._by_host: dict[str, Counter[str]] = defaultdict(Counter)
        if view.cluster is None:
            return
        for service in declaring_services(view):
            bids = _bids_in(view, service, service.spec)
            if service.spec_changed_by == AUTOMATIC_ROLLBACK:  # no permission was checked, so no bid may rise
                bids &= _bids_in(view, service, service.previous_spec)
            for (host, namespace), priority in bids.items():
                self._by_host[host] |= Counter({namespace: priority})

    def shortfall(self, route: EffectiveRoute, host: str) -> int:
        """Return how far the route's namespace is below the highest bid. No one outbids the web page."""
        bids = self._by_host.get(host)
        if not bids or not route.service_id:
            return 0
        return max(bids.values()) - bids[namespace_of(route)]

    def judged(self, conflict: Conflict) -> Conflict:
        """Return the conflict, marked if a higher bid has decided it."""
        host = conflict.host
        return replace(conflict, is_outbid=self.shortfall(conflict.loser, host) > self.shortfall(conflict.holder, host))


def _bids_in(view: View, service: Service, spec: ServiceSpec) -> Counter[tuple[str, str]]:
    """Return the highest positive priority by host name and namespace."""
    bids: Counter[tuple[str, str]] = Counter()
    if not any(route.priority for route in spec.routes):
        return bids
    for effective in declared(view, service, with_labels=False, spec=spec).routes:
        route = effective.route
        if route.path in ("", "/") and route.path_match != Route.PATH_MATCH_EXACT and not route.conditions:
            bids |= Counter({(host, namespace_of(effective)): route.priority for host in route.hosts})
    return bids

"""The cluster's effective routes. All other parts of the manager read them from here."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from swarm_api.kinds import SECRET, SERVICE, name_of
from swarm_api.objects_pb2 import Secret, Service
from swarm_api.routing._precedence import may_refuse
from swarm_api.routing.labels.options import with_hosts
from swarm_api.routing.passwords import parse_users
from swarm_api.routing_pb2 import Route, RoutingConfig
from swarm_api.spec.routing_config import with_default_ports
from swarm_api.spec.web import web_port

from swarm_manager.core.releases import lingering_specs
from swarm_manager.core.routes.auth_service import auth_candidates, with_auth_service
from swarm_manager.core.routes.declared import FROM_WEB_HOST, EffectiveRoute, declared, declaring_services, secret_names
from swarm_manager.core.routes.guests import Invitations
from swarm_manager.core.routes.held_guards import HeldGuards, place_of
from swarm_manager.core.routes.host_network import why_off_limits
from swarm_manager.core.routes.http_bars import http_bars
from swarm_manager.core.routes.kept import with_kept_routes
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.routes.nodes import routing_config
from swarm_manager.core.routes.own_router import own_router, reads_labels
from swarm_manager.core.routes.ownership import Claims, Conflict, namespace_of
from swarm_manager.core.routes.public_addresses import Sites
from swarm_manager.core.routes.replicas import merged_routes
from swarm_manager.core.routes.takeover import Bids
from swarm_manager.core.routes.twin_names import restrained_twins
from swarm_manager.core.routes.wide_guards import wide_guard_routes
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK, copy_of, specs_of_kept_routes
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

__all__ = ["WEB_ROUTE", "EffectiveRoute", "RouteTable", "route_table"]

WEB_ROUTE = "web_page"
_NOT_YET_STORED_NS = 2**63

#: Its rank (the lowest asks first), the route, and one of the route's host names.
_Claim = tuple[tuple[int, bool, int, str], EffectiveRoute, str]


@dataclass(frozen=True)
class RouteTable:
    """What the proxies serve, and what they do not."""

    routes: Mapping[str, EffectiveRoute]  # by id; with the host names that they got, and the users of their secrets
    config: RoutingConfig  # with both ports
    own_router: str = ""  # the name of the service that has one of these ports
    conflicts: tuple[Conflict, ...] = ()
    suspended: tuple[EffectiveRoute, ...] = ()  # not served, because of `own_router`
    unresolved: tuple[EffectiveRoute, ...] = ()  # the served ones, without what secrets and other services add

    def of_service(self, service_id: str) -> list[EffectiveRoute]:
        """Return the routes to one service."""
        return self._by_service.get(service_id, [])

    @cached_property
    def service_ids(self) -> frozenset[str]:
        """The services whose tasks get requests, also those of forward authentication."""
        return frozenset(key for route in self.routes.values() for key in (*route.service_ids, route.auth_service_id))

    @cached_property
    def _by_service(self) -> dict[str, list[EffectiveRoute]]:
        found: dict[str, list[EffectiveRoute]] = {}
        for route in self.routes.values():
            found.setdefault(route.service_id, []).append(route)
        return found


def _secret_names(service: Service) -> set[str]:
    """Earlier specs count too: their guards may be held."""
    specs = service.spec, service.previous_spec, service.canary.stable, *(old.spec for old in service.history)
    return secret_names(route for spec in (*specs, *specs_of_kept_routes(service)) for route in spec.routes)


_tables: Memo[RouteTable] = Memo()
_secrets: Memo[dict[str, Secret | None]] = Memo()
_services_by_secret = Lookup(SERVICE, _secret_names)


def secrets_of_routes(view: View) -> Mapping[str, Secret | None]:
    """Return the secrets that routes name. It is the same object while only other secrets change."""
    return _secrets.get(
        (view.secrets, view.route_services),
        lambda: {name: view.named(SECRET, name) for name in _services_by_secret.ids_by_key(view)},
    )


def route_table(view: View) -> RouteTable:
    """Return the routes of this state. It is the same object for as long as they do not change."""
    inputs = view.cluster, view.route_services, view.services_by_port, secrets_of_routes(view), auth_candidates(view)
    return _tables.get(inputs, lambda: _table(view))


def _table(view: View) -> RouteTable:
    config, with_labels = with_default_ports(routing_config(view)), reads_labels(view)
    wanted = list(_claims_of_web_page(view))
    for service in declaring_services(view):
        wanted += _claims_of(view, service, with_labels=with_labels)
    bids = Bids(view)
    claimed = {place_of(host, route.route) for _, route, host in wanted if not bids.shortfall(route, host)}
    for service in declaring_services(view):
        wanted += _claims_of_dropped_guards(view, service, claimed, with_labels=with_labels)
    wanted.sort(key=lambda claim: (bids.shortfall(*claim[1:]), claim[0]))
    routes = merged_routes(view, {route.id: route for _, route, _ in wanted}.values())
    wanted = [(rank, route, host) for rank, route, host in wanted if route.id in routes]
    if (router := own_router(view)) is not None:
        return RouteTable({}, config, name_of(router), suspended=tuple(routes.values()))
    conflicts = tuple(map(bids.judged, _conflicts(view, wanted)))
    for conflict in conflicts:
        loser = routes[conflict.loser.id]
        left = [host for host in loser.route.hosts if host != conflict.host]
        routes[loser.id] = replace(loser, route=with_hosts(loser.route, left))
    routes = with_kept_routes(view, routes)
    sites = Sites(routes.values())
    served = {route.id: _completed(view, route, sites) for route in routes.values() if route.route.hosts}
    served |= {guard.id: _completed(view, guard, sites) for guard in wide_guard_routes(view, served.values())}
    twins = {twin.id: twin for twin in restrained_twins(view, served.values())}
    served |= twins
    served |= {bar.id: bar for bar in http_bars(view, served.values())}
    own = (route for route in served.values() if not route.guarded_namespace)
    unresolved = tuple(twins.get(route.id) or routes.get(route.id, route) for route in own)
    return RouteTable(served, config, conflicts=tuple(filter(_matters, conflicts)), unresolved=unresolved)


def _conflicts(view: View, wanted: list[_Claim]) -> Iterator[Conflict]:
    """Give out the host names in this order, but to guests last."""
    checked = ((route, host) for (restored_at, *_), route, host in wanted if not restored_at)
    invitations = Invitations(view, checked, Sites(route for _, route, _ in wanted))
    visited = {(namespace_of(route), host) for _, route, host in wanted if invitations.to(route, host)}

    def comes_last(claim: _Claim) -> bool:
        _, route, host = claim
        follows_guest = host in route.borrowed_hosts and (namespace_of(route), host) in visited
        return follows_guest or bool(invitations.to(route, host))

    claims = Claims()
    for _, route, host in sorted(wanted, key=comes_last):
        if conflict := claims.take(route, host, invitations.to(route, host)):
            yield conflict


def _matters(conflict: Conflict) -> bool:
    """A rule for all hosts ends at those of other namespaces. That matters only if it may guard a guest there."""
    return conflict.host not in conflict.loser.borrowed_hosts or may_refuse(conflict.loser.assignment())


def _claims_of_web_page(view: View) -> Iterator[_Claim]:
    if view.cluster is not None and (host := view.cluster.spec.routing.web_host):
        route = Route(hosts=[host], port=web_port(view.cluster.spec.web), protocol=Route.PROTOCOL_HTTPS)
        route.response_timeout.FromSeconds(3600)  # the JSON API has calls that wait, and logs that are followed
        closed = "" if route.port else "The route is closed: the web page is off."
        yield (0, False, 0, ""), EffectiveRoute(WEB_ROUTE, "", "", "", FROM_WEB_HOST, route, closed), host


def _claims_of(view: View, service: Service, *, with_labels: bool) -> Iterator[_Claim]:
    """Rank older services first, labels after specs, and last what a rollback has restored without any check."""
    created_ns = ns(service.meta.created_at) or _NOT_YET_STORED_NS
    routes = checked = declared(view, service, with_labels=with_labels).routes
    if service.spec_changed_by == AUTOMATIC_ROLLBACK:
        checked = declared(view, service, with_labels=with_labels, spec=service.previous_spec).routes
    held = {(host, route.route.path) for route in checked for host in route.route.hosts}
    guards = HeldGuards(view, service, with_labels=with_labels)
    for route in map(guards.applied_to, routes):
        for host in route.route.hosts:
            restored_at = 0 if (host, route.route.path) in held else service.spec_version.index
            # A borrowed host must not decide which namespace has it.
            since_ns = _NOT_YET_STORED_NS if host in route.borrowed_hosts else created_ns
            yield (restored_at, route.is_from_label, since_ns, route.service), route, host


def _claims_of_dropped_guards(
    view: View, service: Service, claimed: set[tuple[str, ...]], *, with_labels: bool
) -> Iterator[_Claim]:
    if not lingering_specs(service):
        return
    ranks = {host: rank for rank, _, host in _claims_of(view, service, with_labels=with_labels)}
    for route in HeldGuards(view, service, with_labels=with_labels).dropped(ranks, claimed):
        yield from ((ranks[host], route, host) for host in route.route.hosts)


def _completed(view: View, effective: EffectiveRoute, sites: Sites) -> EffectiveRoute:
    """Add what the route refers to. Close it if the proxies cannot serve it as it is meant."""
    if not effective.closed and (reason := why_off_limits(view, effective)):
        return replace(effective, closed=reason)
    return with_auth_service(view, _with_users(view, effective), sites)


def _with_users(view: View, effective: EffectiveRoute) -> EffectiveRoute:
    """Add the users of the route's secret. Close the route if there are none."""
    name = effective.route.basic_auth.secret
    if not name or effective.closed:
        return effective
    closed = f"The route is closed: the secret {name} for its passwords"
    if (secret := view.named(SECRET, name)) is None:
        return replace(effective, closed=f"{closed} does not exist.")
    try:
        users = parse_users(secret.spec.data)
    except ValueError as error:  # it quotes nothing of the secret
        return replace(effective, closed=f"{closed} cannot be used. {error}")
    route = copy_of(effective.route)
    route.basic_auth.users.extend(users)
    return replace(effective, route=route)

"""The routes that a deploy has removed, and that are served until it has succeeded.

They are stored as they were served, because their guards may come from labels that are gone. They own nothing: they
are added once the host names are given out, and only where they are in no one's way.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Retiring, Service
from swarm_api.routing._guards import guards_of, is_guarded
from swarm_api.routing.hosts import covers
from swarm_api.routing.labels.options import with_hosts
from swarm_api.routing_pb2 import Route

from swarm_manager.core.routes.declared import EffectiveRoute, route_id_of
from swarm_manager.core.routes.joined import covers_path
from swarm_manager.core.routes.ownership import Claims
from swarm_manager.core.state.objects import stack_of
from swarm_manager.core.state.retiring import retiring_services
from swarm_manager.core.state.snapshot import View

_MAX_KEPT = 200  # they share a commit with the deploy
_Place = tuple[object, ...]


def with_kept_routes(view: View, routes: Mapping[str, EffectiveRoute]) -> dict[str, EffectiveRoute]:
    """Return the routes by id with the kept ones, which also stand in for those of heirs that cannot serve yet."""
    joined = dict(routes)
    kept = [route for service in retiring_services(view) for route in _kept_by(service)]
    if not kept:
        return joined
    claims, by_place = Claims(), _by_place(routes.values())
    for route in routes.values():
        for host in route.route.hosts:
            claims.take(route, host)
    for route in kept:
        host = route.route.hosts[0]
        conflict = claims.take(route, host)
        if conflict is not None and not conflict.is_about_path:
            continue
        rivals = by_place[_place(host, route.route)]
        unready = view.services[route.service_id].retiring.unready_heirs
        if all(rival.service_id in unready for rival in rivals):
            for rival in rivals:
                left = [other for other in joined[rival.id].route.hosts if other != host]
                joined[rival.id] = replace(rival, route=with_hosts(rival.route, left))
            joined[route.id] = route
    return joined


def routes_to_keep(
    before: Collection[EffectiveRoute], after: Collection[EffectiveRoute], keepers: Collection[str], *, adds: bool
) -> dict[str, Retiring]:
    """Return, by service, the routes of a namespace that outlast a write, and their heirs.

    `keepers` are the services that can still serve. Unless the write `adds` some, only kept routes stay.
    """
    by_place = _by_place(after)
    lost = [
        (route, host)
        for route in before
        for host in route.route.hosts
        if all(rival.service_id != route.service_id for rival in by_place[_place(host, route.route)])
    ]
    if len(lost) > _MAX_KEPT:
        return {}
    candidates = []
    unsafe_hosts = set()
    for route, host in lost:
        heirs = {rival.service_id for rival in by_place[_place(host, route.route)]}
        may_stay = route.service_id in keepers and (adds or route.is_kept)
        if may_stay and (kept := _as_kept(route, host, before, after)) is not None:
            candidates.append((route.service_id, host, kept, heirs))
        elif may_stay or _restricts(route):  # a wider route would get its requests, without the guard
            unsafe_hosts.add(host)
    found: dict[str, Retiring] = defaultdict(Retiring)
    for service_id, host, kept, heirs in candidates:
        if not _overlaps(host, unsafe_hosts):
            found[service_id].routes.append(kept)
            found[service_id].heirs.extend(heirs)
    return found


def _kept_by(service: Service) -> Iterator[EffectiveRoute]:
    name = name_of(service)
    for number, kept in enumerate(service.retiring.routes):
        yield EffectiveRoute(
            id=f"{route_id_of(name, kept.route)}_kept{number}",
            service_id=service.id,
            service=name,
            stack=stack_of(service),
            source=kept.source,
            route=kept.route,
            closed=kept.closed,
            takes_image_port=kept.takes_image_port,
            is_kept=True,
        )


def _as_kept(
    old: EffectiveRoute, host: str, before: Collection[EffectiveRoute], after: Collection[EffectiveRoute]
) -> Retiring.KeptRoute | None:
    """Return the route with the guards that the write puts on it; None if they are for only some of its requests."""
    route = with_hosts(old.route, [host])
    closed = old.closed
    for guard in _guards_for(old, host, before, after):
        if _includes(guard.route, route):
            route = _with_guards(route, guard.route)
            closed = closed or guard.closed
        elif covers_path(route, guard.route.path or "/") or covers_path(guard.route, route.path or "/"):
            return None
    if route.basic_auth.secret:  # its users must not be stored with a service
        route.basic_auth.ClearField("users")
    return Retiring.KeptRoute(route=route, source=old.source, closed=closed, takes_image_port=old.takes_image_port)


def _guards_for(
    old: EffectiveRoute, host: str, before: Collection[EffectiveRoute], after: Collection[EffectiveRoute]
) -> Iterator[EffectiveRoute]:
    """Yield the new guards of the route's service and of its host, and the one that would get its requests."""
    own = [route for route in after if route.service_id == old.service_id]
    forwarding = (route for route in own if not route.route.HasField("redirect"))
    still_open = {_place("", route.route) for route in forwarding if not _restricts(route)}
    own = [route for route in own if _place("", route.route) not in still_open]
    yield from _new_guards((route for route in before if route.service_id == old.service_id), own)

    on_host = [route for route in after if _overlaps(host, route.route.hosts)]
    yield from _new_guards((route for route in before if _overlaps(host, route.route.hosts)), on_host)

    around = [route for route in on_host if _includes(route.route, old.route)]
    if around:
        yield max(around, key=lambda route: (host in route.route.hosts, len(route.route.path), _restricts(route)))


def _new_guards(before: Iterable[EffectiveRoute], after: Iterable[EffectiveRoute]) -> list[EffectiveRoute]:
    def terms(route: EffectiveRoute) -> object:
        return _place("", route.route), bool(route.closed), guards_of(route.route).SerializeToString(deterministic=True)

    known = set(map(terms, filter(_restricts, before)))
    return [route for route in after if _restricts(route) and terms(route) not in known]


def _with_guards(route: Route, other: Route) -> Route:
    """Add the other route's guards. Those of a wider route do not replace the route's own."""
    weaker, stronger = (route, other) if _includes(route, other) else (other, route)
    guards = {field.name: value for side in (weaker, stronger) for field, value in guards_of(side).ListFields()}
    return Route(**{field.name: value for field, value in route.ListFields()} | guards)


def _restricts(route: EffectiveRoute) -> bool:
    return bool(route.closed) or is_guarded(route.route)


def _includes(outer: Route, inner: Route) -> bool:
    if outer.path_match == Route.PATH_MATCH_EXACT != inner.path_match:
        return False
    return covers_path(outer, inner.path or "/") and set(outer.conditions) <= set(inner.conditions)


def _overlaps(host: str, others: Iterable[str]) -> bool:
    return any(covers(host, other) or covers(other, host) for other in others)


def _place(host: str, route: Route) -> _Place:
    return host, route.path or "/", route.path_match == Route.PATH_MATCH_EXACT, frozenset(route.conditions)


def _by_place(routes: Iterable[EffectiveRoute]) -> dict[_Place, list[EffectiveRoute]]:
    found = defaultdict(list)
    for route in routes:
        for host in route.route.hosts:
            found[_place(host, route.route)].append(route)
    return found

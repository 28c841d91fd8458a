"""Finds the paths that a change leaves with fewer guards, by asking which route answers them before and after."""

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, combinations, islice
from typing import NamedTuple

from swarm_api.kinds import SERVICE
from swarm_api.routing._guards import GUARDS, guards_of, is_guarded
from swarm_api.routing._precedence import Claim, claims_by_key, routes_by_site, winner
from swarm_api.routing.hosts import wildcard_of
from swarm_api.routing_pb2 import RouteAssignment

from swarm_manager.core.releases import lingering_specs
from swarm_manager.core.routes.declared import EffectiveRoute
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction

_MAX_PAIRS = 100  # of routes whose conditions one request meets


class LostGuard(NamedTuple):
    """A place that is still served, and the guards that it no longer has."""

    place: str  # host and path
    guards: tuple[str, ...]  # as people call them; none: it was closed
    service_id: str  # of the service that answers from now on
    has_conditions: bool  # it concerns some of the requests at most


def lost_guards(before: View, after: View) -> Iterator[LostGuard]:
    """Yield what is lost once all updates have ended. A loss may be repeated."""
    if after.route_services is before.route_services and route_table(after) is route_table(before):
        return
    if not any(route.closed or is_guarded(route.route) for route in route_table(before).routes.values()):
        return
    old, new = _settled_routes(before), _settled_routes(after)
    if old is new:
        return
    old_sites, new_sites = _sites(old.values()), _sites(new.values())
    for site in sorted(old_sites.keys() | new_sites.keys()):
        earlier, later = _routes_at(old_sites, site), _routes_at(new_sites, site)
        if earlier != later:
            for scheme in ("http", "https"):
                yield from _lost_at(site, scheme, earlier, later)


def _settled_routes(view: View) -> Mapping[str, EffectiveRoute]:
    """Return the routes without what is only held or kept for earlier releases."""
    services = view.route_services.values()
    updating = [copy_of(service) for service in services if lingering_specs(service) or service.retiring.routes]
    settled = Transaction(view)
    for service in updating:
        del service.rollout.held[:]
        del service.retiring.routes[:]
        service.rollout.version = service.spec_version.index
        settled.put(SERVICE.number, service)
    return route_table(settled if updating else view).routes


def _sites(routes: Iterable[EffectiveRoute]) -> dict[str, list[RouteAssignment]]:
    return routes_by_site(route.assignment() for route in routes)


def _routes_at(sites: Mapping[str, list[RouteAssignment]], site: str) -> list[RouteAssignment]:
    labels = site.split(".")
    deeper = (".".join(["**", *labels[start:]]) for start in range(2, len(labels)))
    return next((sites[name] for name in (site, wildcard_of(site), *deeper) if name in sites), [])


def _lost_at(
    site: str, scheme: str, earlier: list[RouteAssignment], later: list[RouteAssignment]
) -> Iterator[LostGuard]:
    sides = [claims_by_key(site, scheme, routes, lambda path: {path.encode()}) for routes in (earlier, later)]
    for key in sorted(set(chain(*sides))):
        old, new = (_claims_on(key, side) for side in sides)
        for met in _situations(old + new):
            was, now = _answering(old, met), _answering(new, met)
            if was is None or now is None or not _forwards(now):
                continue
            kept = _guards(now)
            lost = tuple(guard for guard in _guards(was) if guard not in kept)
            if lost or (was.assigned.closed and was.assigned.from_label and not kept):
                path = max(was.assigned.route.path, now.assigned.route.path, key=len)
                has_conditions = bool(met) or any(claim.conditions for claim in new)
                yield LostGuard(site.replace("**", "*") + path, lost, now.assigned.service_id, has_conditions)


def _claims_on(key: bytes, claims: Mapping[bytes, list[Claim]]) -> list[Claim]:
    return [claim for start, rivals in claims.items() if key.startswith(start) for claim in rivals]


def _situations(claims: list[Claim]) -> Iterator[frozenset[str]]:
    """Yield sets of conditions that a request may meet: those of each route, and of two."""
    singles = dict.fromkeys(frozenset(claim.conditions) for claim in claims)
    yield from singles
    for first, second in islice(combinations(filter(None, singles), 2), _MAX_PAIRS):
        both = first | second
        if both.isdisjoint(f"!{condition}" for condition in both):
            yield both


def _answering(claims: list[Claim], met: frozenset[str]) -> Claim | None:
    matching = [claim for claim in claims if claim.conditions <= met]
    return winner(matching) if matching else None


def _forwards(claim: Claim) -> bool:
    return claim.answers and not claim.assigned.closed and not claim.assigned.route.HasField("redirect")


def _guards(claim: Claim) -> list[str]:
    return [GUARDS[field.name] for field, _ in guards_of(claim.assigned.route).ListFields()]

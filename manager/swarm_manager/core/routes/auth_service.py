"""Finds the service that a route asks about its requests.

The proxy reaches all routed services, and a refusal's body goes to the client. So a route may ask only a service of its
own stack, or one that its containers could call themselves.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.routing._auth_address import parse_auth_address

from swarm_manager.core.routes.auth_names import cluster_networks, full_names, is_auth_service, short_names
from swarm_manager.core.routes.declared import EffectiveRoute, is_routed
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.routes.public_addresses import Sites, asking_directly, can_be_skipped
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import stack_of
from swarm_manager.core.state.snapshot import View


class Candidate(NamedTuple):
    """A service that some address may mean."""

    id: str
    stack: str
    short_names: frozenset[str]
    full_names: frozenset[str]
    networks: frozenset[str]
    is_routed: bool
    authenticates: bool  # by its own word, or that of its stack
    is_pruned: bool


_candidates: Memo[frozenset[Candidate]] = Memo()
_services_by_name = Lookup(SERVICE, lambda service: short_names(service) | full_names(service))


def auth_candidates(view: View) -> frozenset[Candidate]:
    """Return the candidates. It is the same object for as long as they do not change."""
    return _candidates.get((view.cluster, view.services), lambda: frozenset(_all_candidates(view)))


def with_auth_service(view: View, effective: EffectiveRoute, sites: Sites) -> EffectiveRoute:
    """Add the service that the route's address names. Close the route unless there is just one."""
    if effective.closed or not effective.route.HasField("forward_auth"):
        return effective
    address = parse_auth_address(effective.route.forward_auth.address)
    asking = _candidate(view, view.services[effective.service_id])
    found = _named(view, asking, address.host)
    found = [candidate for candidate in found if not candidate.is_pruned] or found
    if public := sites.route_at(address):
        behind = _candidate(view, view.services[public.service_id])
        if _is_own(behind, asking) or behind.networks & asking.networks:
            found = list({*found, behind})
        else:
            public = None
    if not found:
        problem = "is no service of its stack, nor the SERVICE.STACK or host of one that shares a network with it"
    elif len(found) > 1:
        problem = "is a name of several services"
    elif not found[0].is_routed:
        problem = "is out of the proxy's reach until it has a route of its own and an overlay network"
    elif public and not can_be_skipped(public):
        problem = "has a route that names no port or does more than forward, so the address must name service and port"
    else:
        route = asking_directly(effective.route, address, public.route) if public else effective.route
        return replace(effective, route=route, auth_service_id=found[0].id)
    return replace(effective, closed=f"The route is closed: its authentication service {address.host} {problem}.")


def _named(view: View, asking: Candidate, host: str) -> list[Candidate]:
    """A short name does not leave the stack: any namesake that answers 200 would admit everyone.

    The full name of a service without a stack looks like a short one, so that service must say that it authenticates.
    """
    candidates = auth_candidates(view)
    own = [one for one in candidates if _is_own(one, asking) and host in one.short_names | one.full_names]
    near = [one for one in candidates if one.networks & asking.networks and host in one.full_names]
    return own or [one for one in near if one.stack or one.authenticates or not asking.stack]


def _is_own(candidate: Candidate, asking: Candidate) -> bool:
    return candidate.id == asking.id or "" != candidate.stack == asking.stack


def _all_candidates(view: View) -> Iterator[Candidate]:
    if not (hosts := set(view.services_by_auth_host)):
        return
    for service in _services_by_name.find(view, *hosts):
        if not service.pending_delete:
            yield _candidate(view, service)


def _candidate(view: View, service: Service) -> Candidate:
    return Candidate(
        service.id,
        stack_of(service),
        short_names(service),
        full_names(service),
        cluster_networks(service),
        is_routed(view, service),
        is_auth_service(view, service),
        service.retiring.pruned,
    )

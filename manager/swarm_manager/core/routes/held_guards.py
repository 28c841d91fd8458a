"""Keeps the passwords and address lists of a release for as long as its tasks may serve.

A new release may move its private pages, or check logins itself. Its routes then do not protect the old code.
"""

from collections.abc import Container
from dataclasses import replace

from swarm_api.objects_pb2 import Service
from swarm_api.routing_pb2 import Route

from swarm_manager.core.releases import lingering_specs
from swarm_manager.core.routes.declared import EffectiveRoute, declared, with_hosts
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def held_guards(view: View, service: Service, *, with_labels: bool) -> list[EffectiveRoute]:
    """Return the guarded routes of the service's earlier releases that may still serve."""
    earlier = (declared(view, service, with_labels=with_labels, spec=spec) for spec in lingering_specs(service))
    return list({route.id: route for found in earlier for route in found.routes if _is_guarded(route.route)}.values())


def with_held_guard(present: EffectiveRoute, guards: list[EffectiveRoute]) -> EffectiveRoute:
    """Return a route that has no guard of its own with that of an earlier route to the same place."""
    for guard in guards:
        is_same_place = guard.route.path == present.route.path and set(guard.route.hosts) & set(present.route.hosts)
        if is_same_place and not _is_guarded(present.route):
            route = copy_of(present.route)
            route.allowed_addresses.extend(guard.route.allowed_addresses)
            if guard.route.HasField("basic_auth"):
                route.basic_auth.CopyFrom(guard.route.basic_auth)
            return replace(present, route=route)
    return present


def dropped_guards(
    guards: list[EffectiveRoute], hosts: Container[str], claimed: Container[tuple[str, str]]
) -> list[EffectiveRoute]:
    """Return the guarded routes on the service's present `hosts`, for the paths that no route has `claimed` there."""
    dropped = []
    for guard in guards:
        left = [host for host in guard.route.hosts if host in hosts and (host, guard.route.path) not in claimed]
        if left:
            dropped.append(replace(guard, id=f"{guard.id}_held", route=with_hosts(guard.route, left)))
    return dropped


def _is_guarded(route: Route) -> bool:
    return route.HasField("basic_auth") or bool(route.allowed_addresses)

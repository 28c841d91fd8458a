"""Routers that Traefik drops, because two services define their name, or that of a middleware, differently.

Here they keep serving, but not ahead of a guard that Traefik would ask in their place. A definition counts in another
namespace only if its labels reach all stacks.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.routing._guards import is_guarded
from swarm_api.routing.labels.options import MAX_PRIORITY, LimitError, options_of, shown
from swarm_api.routing.labels.traefik_middlewares import is_enabled, local_name
from swarm_api.routing_pb2 import Route

from swarm_manager.core.routes.declared import EffectiveRoute, declared, declaring_services, namespace_around
from swarm_manager.core.routes.memo import KeyedMemo, Memo
from swarm_manager.core.routes.ownership import namespace_of
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK, copy_of, stack_of
from swarm_manager.core.state.snapshot import View

_GUARD_KINDS = ("basicauth.", "digestauth.", "forwardauth.", "ipallowlist.", "ipwhitelist.")
_ALL_STACKS = ""

_Name = tuple[str, str]  # "router" or "middleware", and its name
_Definition = frozenset[tuple[str, str]]  # its options
_Index = dict[tuple[str, _Name], set[_Definition]]  # by namespace

_of_services: KeyedMemo[dict[_Name, _Definition]] = KeyedMemo()
_indexes: Memo[_Index] = Memo()


class Twin(NamedTuple):
    """A name with several definitions."""

    clause: str
    is_guard: bool  # and the route's own namespace disagrees about it


def twin_of(view: View, route: EffectiveRoute) -> Twin | None:
    """Return the name for which Traefik would drop the route's router."""
    if not route.source.lower().startswith("traefik.http.routers."):
        return None
    return max(_twins(view, route), key=lambda twin: twin.is_guard, default=None)


def restrained_twins(view: View, routes: Collection[EffectiveRoute]) -> Iterator[EffectiveRoute]:
    """Yield the routes that have to change, closed or with a lower priority."""
    twins = {route.id: twin for route in routes if not route.is_kept and (twin := twin_of(view, route))}
    guards: dict[str, list[Route]] = defaultdict(list)
    for route in routes:
        if route.is_from_traefik and route.id not in twins and (route.closed or is_guarded(route.route)):
            guards[route.guarded_namespace or namespace_of(route)].append(route.route)
    for route in routes:
        if route.closed or not (twin := twins.get(route.id)):
            continue
        rivals = guards[route.guarded_namespace or namespace_of(route)]
        hidden = [guard.priority for guard in rivals if _may_hide(route.route, guard)]
        if twin.is_guard or (hidden and is_guarded(route.route)) or _replaces_guard(view, route):
            yield replace(route, closed=f"The route is closed: {twin.clause}.")
        elif hidden:
            lowered = copy_of(route.route)
            lowered.priority = max(min(hidden) - 1, -MAX_PRIORITY) or -1  # no router has the priority 0
            yield replace(route, route=lowered)


def _replaces_guard(view: View, route: EffectiveRoute) -> bool:
    """Say whether it hides a guard of its own service that has no route to give way to."""
    replaced = declared(view, view.route_services[route.service_id], with_labels=True).replaced_guards
    hidden = (guard for guard in replaced if _may_hide(route.route, guard.route))
    return any(twin_of(view, replace(route, source=guard.source)) is None for guard in hidden)


def _may_hide(route: Route, guard: Route) -> bool:
    if route.priority < guard.priority or not (route.path.startswith(guard.path) or guard.path.startswith(route.path)):
        return False
    return _includes_a_host(route, guard) or _includes_a_host(guard, route)


def _includes_a_host(route: Route, other: Route) -> bool:
    domains = tuple(host[1:] for host in route.hosts if host.startswith("*"))
    return any(host in route.hosts or host.endswith(domains) for host in other.hosts)


def _twins(view: View, route: EffectiveRoute) -> Iterator[Twin]:
    index = _indexes.get((view.route_services,), lambda: _index(view))
    own = _definitions(view.route_services[route.service_id])
    waiting = [("router", route.source.lower().split(".")[3])]
    seen = set(waiting)
    while waiting:
        kind, name = key = waiting.pop()
        near = index.get((namespace_of(route), key), set())
        everywhere = index.get((_ALL_STACKS, key), set())
        if len(everywhere) > 1 or len(near | everywhere) > 1:
            options = (option for definition in near for option, _ in definition)
            guards = any(option.startswith(_GUARD_KINDS) for option in options)
            guards |= kind == "router" and is_guarded(route.route)
            yield Twin(f"two services define the {kind} {shown(name)} differently", guards and len(near) > 1)
        used = _used_middlewares([own[key]] if key in own else near)
        waiting += sorted(used - seen)
        seen |= used


def _used_middlewares(definitions: Collection[_Definition]) -> set[_Name]:
    lists = (value for options in definitions for key, value in options if key in ("middlewares", "chain.middlewares"))
    return {("middleware", local_name(name.strip())) for names in lists for name in names.split(",")}


def _index(view: View) -> _Index:
    index: _Index = defaultdict(set)
    for service in declaring_services(view):
        for name, definition in _definitions(service).items():
            index[namespace_around(stack_of(service), name_of(service)), name].add(definition)
            if service.labels_reach_all_stacks and service.spec_changed_by != AUTOMATIC_ROLLBACK:
                index[_ALL_STACKS, name].add(definition)
    return index


def _definitions(service: Service) -> dict[_Name, _Definition]:
    return _of_services.get(service.id, (service,), lambda: dict(_read_definitions(service)))


def _read_definitions(service: Service) -> Iterator[tuple[_Name, _Definition]]:
    with suppress(LimitError):
        labels = options_of(service.spec).below("traefik.")
        if not is_enabled(labels):
            return
        for kind in ("router", "middleware"):
            for name, options in labels.below(f"http.{kind}s.").groups().items():
                yield (kind, name), frozenset((key, label.value) for key, label in options.items())

"""Which routes are paused. A pause is of one namespace, so it never reaches a host that another one gets later."""

from collections.abc import Iterator, Sequence

from swarm_api.kinds import ROUTE_PAUSE, name_of
from swarm_api.objects_pb2 import RoutePause
from swarm_api.overview_pb2 import SEVERITY_NONE, Judgement
from swarm_api.routes_pb2 import PauseStatus
from swarm_api.routing.hosts import covers
from swarm_api.routing_pb2 import PauseRule
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.routes.declared import EffectiveRoute
from swarm_manager.core.routes.ownership import namespace_of
from swarm_manager.core.state.snapshot import View


def owner_of(route: EffectiveRoute) -> str:
    """Return the namespace whose pause holds for the route. It is empty for the web page."""
    return route.guarded_namespace or namespace_of(route)


def has_host(route: EffectiveRoute, host: str) -> bool:
    """Say whether the route gets requests for this name or wildcard. The empty one stands for all."""
    return not host or any(covers(own, host) or covers(host, own) for own in route.route.hosts)


def rules_of(view: View, route: EffectiveRoute) -> list[PauseRule]:
    """Return the pauses that hold for some of the route's requests."""
    pause = view.named(ROUTE_PAUSE, owner_of(route))
    return [] if pause is None else [rule for rule in pause.spec.rules if has_host(route, rule.host)]


def is_paused(view: View, route: EffectiveRoute) -> bool:
    """Say whether all of the route's hosts are paused."""
    paused = [rule.host for rule in rules_of(view, route)]
    return all(any(not host or covers(host, own) for host in paused) for own in route.route.hosts)


def pause_finding(view: View, route: EffectiveRoute) -> tuple[Judgement, Remedy] | None:
    """Describe the route's pause, if it has one."""
    rules = rules_of(view, route)
    if not rules:
        return None
    widest = rules[-1]
    state = "paused" if is_paused(view, route) else "partly paused"
    visitors = "Visitors" if state == "paused" else f"Visitors of {', '.join(rule.host for rule in rules)}"
    has_exceptions = len(rules) == 1 and bool(widest.allowed_addresses)
    exceptions = f", except from {', '.join(widest.allowed_addresses)}" if has_exceptions else ""
    target = widest.host or owner_of(route)
    remedy = Remedy(action="Resume it when the work is done.", cli=f"'swarm-cli route resume {target}' ends the pause")
    return Judgement(severity=SEVERITY_NONE, state=state, reason=f"{visitors} get 503{exceptions}."), remedy


def pause_statuses(pause: RoutePause, routes: Sequence[EffectiveRoute]) -> Iterator[PauseStatus]:
    """Describe each rule of a pause, with those of these routes that it holds for."""
    own = [route for route in routes if owner_of(route) == name_of(pause)]
    for rule in pause.spec.rules:
        yield PauseStatus(
            stack=name_of(pause),
            host=rule.host,
            allowed_addresses=rule.allowed_addresses,
            route_ids=[route.id for route in own if has_host(route, rule.host)],
        )

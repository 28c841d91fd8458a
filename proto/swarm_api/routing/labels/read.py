"""The routes of all router labels of a service, with warnings about the labels that have no effect."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import islice

from swarm_api.routing.labels._beyond_limits import closed_hosts
from swarm_api.routing.labels._neighbours import Neighbours
from swarm_api.routing.labels.caddy import caddy_routes
from swarm_api.routing.labels.nginx_proxy import nginx_proxy_routes
from swarm_api.routing.labels.options import LabelRoute, LimitError, Options, label_route, options_of, with_hosts
from swarm_api.routing.labels.traefik import traefik_routes
from swarm_api.routing.text import route_urls
from swarm_api.routing.validation import MAX_SERVICE_ROUTES, request_match
from swarm_api.routing_pb2 import Route
from swarm_api.specs_pb2 import ServiceSpec

_SILENCE_S = 24 * 3600
#: Why common labels have no effect, by a part of their names.
_REASONS = {
    (".docker.", ".swarm."): "the proxy reaches the tasks by itself",
    (".tls.certresolver", ".tls.domains", "letsencrypt_", "acme_"): "the cluster's ACME settings apply to all routes",
    ("traefik.tcp.", "traefik.udp."): "routes carry only HTTP, so publish the port",
    (".errors.", ".authsigninurl"): "errors reach the client as they are; to sign in with oauth2-proxy, ask its path /",
    (".healthcheck.",): "the service's own health check decides which tasks get requests",
}


@dataclass(frozen=True, slots=True)
class LabelRoutes:
    """What the router labels of a service amount to."""

    routes: tuple[LabelRoute, ...] = ()
    warnings: tuple[str, ...] = ()


def read_labels(
    spec: ServiceSpec, stack: Iterable[ServiceSpec] = (), neighbours: Neighbours | None = None
) -> LabelRoutes:
    """Return the routes of a service's labels. `stack` is read only for middlewares that the service lacks."""
    neighbours = neighbours or Neighbours()
    warnings: list[str] = []
    is_job = spec.HasField("replicated_job") or spec.HasField("global_job")
    try:
        options = options_of(spec)
        if not options:
            return LabelRoutes()
        if is_job:
            return LabelRoutes(warnings=("The router labels have no effect: a job cannot have routes.",))
        routes = list(islice(_routes(spec, options, stack, warnings, neighbours), MAX_SERVICE_ROUTES + 1))
        if len(routes) > MAX_SERVICE_ROUTES:
            raise LimitError
    except LimitError as error:
        return LabelRoutes(() if is_job else closed_hosts(spec, neighbours), (str(error),))
    if ambiguous := [options.name(key) for key, label in options.items() if label.is_ambiguous]:
        routes = [label_route(found.route, found.source, f"{ambiguous[0]} has two values") for found in routes]
    wide = [] if ambiguous else neighbours.wide_guards
    neighbours.wide_guards = [(match, _with_long_timeouts(found)) for match, found in wide]
    for _, found in neighbours.wide_guards:
        found.route.port = found.route.port or spec.exposed_port
    routes = list(_without_repeats(routes, warnings, neighbours))
    for found in routes:
        if found.closed:
            warnings.append(closed_warning(found))
        elif not found.route.port and not found.route.HasField("redirect"):
            found.route.port = spec.exposed_port
    return LabelRoutes(tuple(routes), (*islice(dict.fromkeys(warnings), 2 * MAX_SERVICE_ROUTES), *_unused(options)))


def closed_warning(found: LabelRoute) -> str:
    """Return the sentence that says why a route is closed."""
    return f"{route_urls(found.route)[0]} is closed: {found.closed}."


def _routes(
    spec: ServiceSpec,
    options: Options,
    stack: Iterable[ServiceSpec],
    warnings: list[str],
    neighbours: Neighbours,
) -> Iterator[LabelRoute]:
    """Yield the routes of one router, so that the labels of another cannot open what it guards."""
    if traefik := traefik_routes(options.below("traefik."), spec.annotations.name, stack, warnings, neighbours):
        yield from map(_with_long_timeouts, traefik)
    elif options.below("caddy"):
        yield from map(_with_long_timeouts, caddy_routes(options, warnings))
    elif not options.below("traefik.") and not spec.routes:  # some applications read VIRTUAL_HOST themselves
        yield from nginx_proxy_routes(options, warnings)


def _with_long_timeouts(found: LabelRoute) -> LabelRoute:
    """Traefik and Caddy let a task be silent without end. A day stands in for that."""
    if found.closed or found.route.HasField("redirect"):
        return found
    route = with_hosts(found.route, found.route.hosts)
    if route.protocol != Route.PROTOCOL_GRPC:  # there it would apply to all clients of the proxy
        route.idle_timeout.FromSeconds(_SILENCE_S)
    if not route.HasField("response_timeout"):
        route.response_timeout.FromSeconds(_SILENCE_S)
    return replace(found, route=route)


def _without_repeats(routes: list[LabelRoute], warnings: list[str], neighbours: Neighbours) -> Iterator[LabelRoute]:
    """Yield one route for each host and path: that of the highest priority, and then the strictest."""
    taken: set[tuple[str, object]] = set()
    for found in sorted(routes, key=_precedence):
        hosts, match = [], request_match(found.route)
        for host in found.route.hosts:
            if (host, match) in taken:
                warnings.append(f"{found.source} has no effect for {host}: another route of the service goes first.")
                if found.is_guarded:
                    neighbours.replaced_guards.append(replace(found, route=with_hosts(found.route, [host])))
            else:
                hosts.append(host)
                taken.add((host, match))
        if hosts:
            yield replace(found, route=with_hosts(found.route, hosts))


def _precedence(found: LabelRoute) -> tuple[int, ...]:
    return -found.route.priority, not found.closed, not found.is_guarded, found.route.schemes != Route.SCHEMES_REDIRECT


def _unused(options: Options) -> Iterator[str]:
    """Yield a sentence for each group of labels without effect."""
    groups: dict[str, list[str]] = {}
    for key, label in options.items():
        if not label.is_used:
            reasons = (f": {reason}" for parts, reason in _REASONS.items() if any(part in key for part in parts))
            groups.setdefault(next(reasons, " on this service's routes"), []).append(options.name(key))
    for ending, names in groups.items():
        yield f"{', '.join(names)} {'has' if len(names) == 1 else 'have'} no effect{ending}."

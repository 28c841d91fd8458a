"""The routes that one service asks for, in its spec and by its labels, even if others own their host names."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.routing.labels import LabelRoute, LabelRoutes, has_router_labels, read_labels
from swarm_api.routing.labels._neighbours import Neighbours, Reach
from swarm_api.routing.labels.matches import Match
from swarm_api.routing.labels.options import with_hosts as with_hosts
from swarm_api.routing.labels.read import closed_warning
from swarm_api.routing_pb2 import Route, RouteAssignment
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import is_network, shared_service, uses_host_network
from swarm_api.spec.routing_config import HTTP_PORT
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.routes.auth_names import is_auth_service, offered_specs, offers_to
from swarm_manager.core.routes.joined import Joined, join
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.routes.own_router import reads_labels
from swarm_manager.core.state.objects import copy_of, stack_of
from swarm_manager.core.state.snapshot import View

FROM_SPEC, FROM_WEB_HOST = "routes", "web_host"
_REMEMBERED_SPECS = 16_384


@dataclass(frozen=True, slots=True)
class EffectiveRoute:
    """A route with all that the manager has decided about it."""

    id: str
    service_id: str  # empty for the web page
    service: str
    stack: str
    source: str  # FROM_SPEC, FROM_WEB_HOST, or the label or variable that declares it
    route: Route
    closed: str = ""  # why it refuses every request, as a sentence
    borrowed_hosts: frozenset[str] = frozenset()  # those that only the labels of other services name
    takes_image_port: bool = False  # nothing names a port, so each task may have that of its image in place of 80
    auth_service_id: str = ""  # of the service that its forward authentication asks
    shared_with: tuple[str, ...] = ()  # the services of further containers that compose has scaled
    guarded_namespace: str = ""  # the other namespace that has its host, as in wide_guards.py
    is_kept: bool = False  # an unfinished deploy has removed it, as in kept.py

    @property
    def service_ids(self) -> tuple[str, ...]:
        """The services whose tasks get its requests."""
        return self.service_id, *self.shared_with

    @property
    def is_from_label(self) -> bool:
        """Whether a label or a variable of another router declares it."""
        return self.source not in (FROM_SPEC, FROM_WEB_HOST)

    @property
    def is_from_traefik(self) -> bool:
        """Whether a router of Traefik declares it."""
        return self.source.lower().startswith("traefik.")

    def assignment(self) -> RouteAssignment:
        """Return the route as a proxy gets it, without its targets."""
        return RouteAssignment(
            id=self.id,
            service_id=self.service_id,
            shared_with=self.shared_with,
            service=self.service,
            route=self.route,
            closed=bool(self.closed),
            from_label=self.is_from_label,
            auth_service_id=self.auth_service_id,
        )


@dataclass(frozen=True, slots=True)
class Declared:
    """What a spec asks for."""

    routes: tuple[EffectiveRoute, ...]
    warnings: tuple[str, ...]
    reaches: tuple[Reach, ...] = ()  # of its rules, beyond the hosts that it names
    http_bars: tuple[LabelRoute, ...] = ()  # the routers that redirect or guard HTTP
    wide_guards: tuple[tuple[Match, EffectiveRoute], ...] = ()  # as in `Neighbours`
    replaced_guards: tuple[LabelRoute, ...] = ()  # likewise


@dataclass(frozen=True, slots=True)
class _Stack:
    """The specs of a stack's services that have a router's labels."""

    specs: list[ServiceSpec]
    digest: bytes


_stacks: Memo[dict[str, _Stack]] = Memo()
_traefik_routes: Memo[dict[str, list[Route]]] = Memo()
#: Each result comes with the digest of the stack if it depends on the labels of other services.
_known: dict[tuple[str, bytes, bool, bool], tuple[Declared, bytes | None]] = {}


def declared(view: View, service: Service, *, with_labels: bool, spec: ServiceSpec | None = None) -> Declared:
    """Return what the service's spec, or an earlier `spec` of it, asks for. Each spec is read only once."""
    spec = service.spec if spec is None else spec
    alone = _read(view, service, spec, with_labels=with_labels)
    if not alone.reaches:
        return alone
    wider = _read(view, service, spec, _routes_of_namespace(view, service), with_labels=with_labels)
    if not any(effective.is_from_traefik for effective in wider.routes):  # as when open routers exceed a limit
        return replace(alone, warnings=wider.warnings)
    named = {host for effective in alone.routes for host in effective.route.hosts}
    routes = (replace(route, borrowed_hosts=frozenset(route.route.hosts) - named) for route in wider.routes)
    return replace(wider, routes=tuple(routes), wide_guards=alone.wide_guards)


def declaring_services(view: View) -> list[Service]:
    """Return the services whose routes and labels count. A pruned one has only the routes that were kept of it."""
    return [service for service in view.route_services.values() if not service.retiring.pruned]


def namespace_around(stack: str, service: str) -> str:
    """Return the stack, else the narrowest namespace around the service."""
    return stack or service.rpartition("_")[0] or service


def _routes_of_namespace(view: View, service: Service) -> list[Route]:
    """Return the routes that Traefik's labels make for the hosts that they name."""

    def by_namespace() -> dict[str, list[Route]]:
        found: dict[str, list[Route]] = {}
        for member in sorted(declaring_services(view), key=name_of):
            routes = found.setdefault(namespace_around(stack_of(member), name_of(member)), [])
            own = _read(view, member, member.spec, with_labels=True).routes
            routes += (effective.route for effective in own if effective.is_from_traefik)
        return found

    namespace = namespace_around(stack_of(service), name_of(service))
    return _traefik_routes.get((view.route_services,), by_namespace).get(namespace, [])


def _read(
    view: View, service: Service, spec: ServiceSpec, others: Sequence[Route] = (), *, with_labels: bool
) -> Declared:
    key = service.id, _digest([spec, *others]), with_labels, service.routes_add_to_labels
    result, stack_digest = _known.get(key, (None, None))
    if result is not None and (stack_digest is None or stack_digest == _digest_of_others(view, service)):
        return result

    def stack_specs() -> Iterator[ServiceSpec]:
        nonlocal stack_digest
        stack = _stack(view, service)
        stack_digest = _digest_of_others(view, service)
        yield from stack.specs
        if offers := offers_to(view, service):
            yield from offered_specs(offers, stack.specs)

    neighbours = Neighbours(others)
    labels = LabelRoutes()
    if with_labels and has_router_labels(spec):
        labels = read_labels(spec, stack_specs(), neighbours)
    joined = join(spec.routes, labels.routes, may_add=service.routes_add_to_labels)
    result = Declared(
        _routes(service, spec, joined.entries, joined.labels),
        _warnings(labels, joined),
        tuple(neighbours.reaches),
        tuple(neighbours.http_bars),
        tuple((match, _routes(service, spec, (), [found])[0]) for match, found in neighbours.wide_guards),
        tuple(neighbours.replaced_guards),
    )
    if len(_known) >= _REMEMBERED_SPECS:
        _known.clear()
    _known[key] = result, stack_digest
    return result


def _warnings(labels: LabelRoutes, joined: Joined) -> tuple[str, ...]:
    """Call only those routes closed that no entry has replaced."""
    before = {closed_warning(label) for label in labels.routes if label.closed}
    reasons = {label.closed for label in labels.routes if label.closed}
    after = dict.fromkeys(closed_warning(label) for label in joined.labels if label.closed in reasons)
    others = (warning for warning in labels.warnings if warning not in before)
    return *after, *others, *joined.warnings


def is_routed(view: View, service: Service) -> bool:
    """Return whether the service's tasks need an address at which the proxies reach them."""
    if uses_host_network(service.spec.task):  # they have that of their node
        return False
    if is_auth_service(view, service) and not why_unreachable(service.spec):
        return True
    if service.id not in view.route_services or why_unreachable(service.spec):
        return False
    return bool(service.spec.routes or _read(view, service, service.spec, with_labels=reads_labels(view)).routes)


def may_borrow_hosts(view: View, service: Service) -> bool:
    """Return whether the service has a rule that gets routes as soon as another service names a host."""
    if service.id not in view.route_services or why_unreachable(service.spec):
        return False
    return bool(_read(view, service, service.spec, with_labels=reads_labels(view)).reaches)


def why_unreachable(spec: ServiceSpec) -> str:
    """Return a sentence on why no proxy can send requests to the service's tasks. It is empty if they can."""
    cannot = f"Service {spec.annotations.name} cannot be routed, because it"
    if is_job(spec):
        return f"{cannot} is a job; put the route on a service that keeps running."
    if partner := shared_service(spec.task):
        return f"{cannot} shares the network of service {partner}; put the route on that service."
    if uses_host_network(spec.task):
        return ""
    if mode := next((joined.target for joined in spec.task.networks if not is_network(joined.target)), ""):
        return f"{cannot} is in Docker's network {mode}; use an overlay network."
    return ""


def secret_names(routes: Iterable[Route]) -> set[str]:
    """Return the names of the secrets that these routes use."""
    return {name for route in routes for name in (route.certificate_secret, route.basic_auth.secret) if name}


def _routes(
    service: Service, spec: ServiceSpec, entries: Iterable[Route], labels: Iterable[LabelRoute]
) -> tuple[EffectiveRoute, ...]:
    wanted = [(copy_of(route), FROM_SPEC, "") for route in entries]
    for label in labels:
        closed = f"The route is closed: {label.closed.rstrip('.')}." if label.closed else ""
        wanted.append((label.route, label.source, closed))
    routes: dict[str, EffectiveRoute] = {}
    name, stack, unreachable = name_of(service), stack_of(service), why_unreachable(spec)
    for route, source, closed in wanted:
        named_port = route.port or _published_port(spec)
        route.port = named_port or HTTP_PORT
        if (route_id := route_id_of(name, route)) in routes:
            route_id += f"_{len(routes)}"
        routes[route_id] = EffectiveRoute(
            route_id, service.id, name, stack, source, route, closed or unreachable, takes_image_port=not named_port
        )
    return tuple(routes.values())


def route_id_of(service: str, route: Route) -> str:
    """Make an id that stays when the route's options or its position change, or the service is created again."""
    place = (
        f"{service} {''.join(route.hosts[:1])} {route.path} {route.path_match} {route.schemes == Route.SCHEMES_HTTP}"
    )
    place = " ".join([place, *sorted(route.conditions)])
    return f"{re.sub('[^a-z0-9]', '_', service.lower())[:40]}_{sha256(place.encode()).hexdigest()[:12]}"


def _published_port(spec: ServiceSpec) -> int:
    targets = {port.target_port for port in spec.endpoint.ports if port.protocol == PortConfig.PROTOCOL_TCP}
    return targets.pop() if len(targets) == 1 else 0


def _stack(view: View, service: Service) -> _Stack:
    def by_name() -> dict[str, _Stack]:
        members: dict[str, list[ServiceSpec]] = {}
        for member in sorted(declaring_services(view), key=name_of):
            if has_router_labels(member.spec):
                members.setdefault(stack_of(member), []).append(member.spec)
        return {stack: _Stack(specs, _digest(specs)) for stack, specs in members.items() if stack}

    return _stacks.get((view.route_services,), by_name).get(stack_of(service), _Stack([], b""))


def _digest_of_others(view: View, service: Service) -> bytes:
    return _stack(view, service).digest + _digest(offer.spec for offer in offers_to(view, service))


def _digest(specs: Iterable[ServiceSpec | Route]) -> bytes:
    return sha256(b"".join(spec.SerializeToString(deterministic=True) for spec in specs)).digest()

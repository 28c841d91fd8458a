"""Traefik's routers and services as routes."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Any

from swarm_api.routing._guards import is_guarded
from swarm_api.routing._precedence import redirect_to_https
from swarm_api.routing.labels._neighbours import Neighbours, Reach
from swarm_api.routing.labels.matches import Match
from swarm_api.routing.labels.options import (
    MAX_PRIORITY,
    LabelRoute,
    LimitError,
    Options,
    clause,
    label_route,
    set_target,
    shown,
    with_hosts,
    without_options,
)
from swarm_api.routing.labels.traefik_middlewares import Handling, Middlewares, is_enabled, local_name
from swarm_api.routing.labels.traefik_rule import parse_rule
from swarm_api.routing.labels.traefik_schemes import with_https_redirects
from swarm_api.routing.labels.traefik_v1 import in_later_form
from swarm_api.routing.validation import DEFAULT_COOKIE, FORWARDING_FIELDS, MAX_ITEMS, MAX_SERVICE_ROUTES
from swarm_api.routing_pb2 import Route, RouteRedirect
from swarm_api.specs_pb2 import ServiceSpec

# Entry points are defined in Traefik's own configuration, so only their customary names tell that they are public.
_HTTP_ENTRY = re.compile(r"web|http|(web[-_]?)?insecure", re.IGNORECASE)
_HTTPS_ENTRY = re.compile(r"https|(web[-_]?)?secured?", re.IGNORECASE)
_PRIVATE_TAG = re.compile(r"intern|intra|priv|local|vpn|\blan\b", re.IGNORECASE)
_NOT_OF_REDIRECTS = (*FORWARDING_FIELDS, "hosts", "strip_prefixes", "add_prefix", "bare_prefix")
_STAND_IN_HOST = "any.invalid"
_ROUTER_KEYS = (
    r"rule|rulesyntax|priority|entrypoints|service|middlewares|observability\..*"
    r"|tls|tls\.(certresolver|options|domains.*)"
)


@dataclass(slots=True)
class _Router:
    source: str
    matches: list[Match]
    handling: Handling = field(default_factory=Handling)
    closed: str = ""
    answers_http: bool = True
    is_public: bool = False  # its priority and entry points were read, and nothing marks it as internal
    has_restrictions: bool = False  # it names something that may refuse requests

    @property
    def is_closed(self) -> bool:
        """Whether it can neither forward nor redirect."""
        handling = self.handling
        return bool(self.closed or (handling.no_target and not handling.needs_https))

    @property
    def may_refuse(self) -> bool:
        """Whether Traefik may refuse some of its requests."""
        route = self.handling.route
        has_limit = route.rate_limit.requests or route.max_body_bytes
        return self.has_restrictions and bool(self.is_closed or has_limit or is_guarded(route))


def traefik_routes(
    labels: Options,
    service: str,
    stack: Iterable[ServiceSpec],
    warnings: list[str],
    neighbours: Neighbours,
) -> list[LabelRoute]:
    """Return the routes of the labels below `traefik.`."""
    if not labels or not is_enabled(labels):
        return []
    if "frontend.rule" in labels and not labels.below("http.routers."):
        labels = in_later_form(labels)
    middlewares = Middlewares(labels, stack)
    routers = list(_routers(labels, service, middlewares, warnings))
    warnings.extend(middlewares.check_offers())
    hosts = list(dict.fromkeys(match.host for router in routers for match in router.matches if match.host))
    if len(hosts) > MAX_ITEMS or len(routers) > MAX_SERVICE_ROUTES:
        raise LimitError
    if not routers and "enable" in labels:
        warnings.append("traefik.enable makes no route without a router's rule, such as Host(`shop.example.com`).")
    made = ((found, router) for router in routers for found in _routes(router, hosts, neighbours, warnings))
    routes = list(islice(made, MAX_SERVICE_ROUTES + 1))
    if len(routes) > MAX_SERVICE_ROUTES:
        raise LimitError
    neighbours.http_bars += (found for found, router in routes if _bars_http(router, found))
    wide = ((router, match) for router in routers for match in router.matches if _is_wide_guard(router, match))
    for router, match in islice(wide, MAX_SERVICE_ROUTES):
        neighbours.wide_guards += ((match, found) for found in _on_any_host(router, match))
    return list(with_https_redirects([(found, router.handling.needs_https) for found, router in routes], warnings))


def _is_wide_guard(router: _Router, match: Match) -> bool:
    """Say whether a match can guard other namespaces. What is merely not understood must not shut their sites."""
    if not match.has_open_hosts or match.doubt or not router.is_public:
        return False
    is_partial = bool(match.path) or any("Host" not in text.partition("(")[0] for text in match.conditions)
    return is_guarded(router.handling.route) or (router.may_refuse and router.is_closed and is_partial)


def _on_any_host(router: _Router, match: Match) -> Iterator[LabelRoute]:
    route = with_hosts(router.handling.route, [_STAND_IN_HOST])
    match.restrict(route)
    if router.handling.needs_https and router.answers_http:
        bar = without_options(route)
        bar.schemes = Route.SCHEMES_HTTP
        bar.redirect.CopyFrom(redirect_to_https(_STAND_IN_HOST))
        yield LabelRoute(bar, router.source)
        if route.schemes == Route.SCHEMES_HTTP:
            return
        route.schemes = Route.SCHEMES_REDIRECT
    yield label_route(route, router.source, router.closed or router.handling.no_target)


def _bars_http(router: _Router, found: LabelRoute) -> bool:
    redirects = found.route.HasField("redirect") or any(rewrite.redirect for rewrite in found.route.rewrites)
    return router.answers_http and (router.handling.needs_https or redirects or found.is_guarded)


def _routers(labels: Options, service: str, middlewares: Middlewares, warnings: list[str]) -> Iterator[_Router]:
    services = labels.below("http.services.").groups()
    for options in labels.below("http.routers.").groups().values():
        if "rule" not in options:
            continue
        router = _Router(options.name("rule"), parse_rule(options.take("rule"), options.name("rule"), warnings))
        target = local_name(options.take("service"))
        router.has_restrictions = "middlewares" in options or "tls.options" in options or target == "noop@internal"
        hosts = [match.host for match in router.matches]
        are_known = all(match.is_one_host for match in router.matches)
        router.handling = Handling(hosts=hosts if are_known else [], warnings=warnings)
        route = router.handling.route
        route.priority, route.schemes = MAX_PRIORITY, Route.SCHEMES_BOTH  # for a router that is closed before these
        try:
            route.priority = _priority(options)
            route.schemes = _schemes(options, warnings)
            router.answers_http = route.schemes != Route.SCHEMES_REDIRECT
            _check_restrictions(options, labels)
            router.is_public = True
            middlewares.apply(options.words("middlewares"), router.handling)
            _set_service(router.handling, target, services, service)
        except ValueError as error:
            router.closed = clause(error)
        if not router.answers_http and _names_only_http(options):
            warnings.append(f"{options.name('entrypoints')} names only HTTP, but with tls the router answers HTTPS.")
            if not router.may_refuse:  # it must not uncover what a router for HTTPS guards
                router.handling.route.priority = max(route.priority - MAX_PRIORITY - 1, -MAX_PRIORITY)
        yield router


def _names_only_http(router: Options) -> bool:
    entries = router.words("entrypoints")
    return bool(entries) and all(map(_HTTP_ENTRY.fullmatch, entries))


def _priority(router: Options) -> int:
    text = router.take("priority") or "0"
    if not re.fullmatch("[+-]?[0-9]{1,19}", text):
        raise ValueError(f"{router.name('priority')} is not a whole number")
    priority = int(text) or len(router.take("rule").encode())
    return max(-MAX_PRIORITY, min(priority, MAX_PRIORITY))


def _schemes(router: Options, warnings: list[str]) -> "Route.Schemes.ValueType":
    entries = router.words("entrypoints")
    plain, secure = (set(filter(names.fullmatch, entries)) for names in (_HTTP_ENTRY, _HTTPS_ENTRY))
    if others := shown(", ".join(sorted(set(entries) - plain - secure))):
        if not plain and not secure:
            raise ValueError(f"the entry point {others} may be internal; name web or websecure if it is public")
        warnings.append(f"In {router.name('entrypoints')}, {others} has no effect.")
    if router.flag("tls") or router.below("tls.") or (secure and not plain):
        return Route.SCHEMES_REDIRECT
    return Route.SCHEMES_HTTP if plain and not secure else Route.SCHEMES_BOTH


def _check_restrictions(router: Options, labels: Options) -> None:
    router.allow_only(_ROUTER_KEYS)
    labels.allow_only(r"(?!https?\.).*|http\.(routers|services|middlewares|serverstransports)\..*")
    if router.take("tls.options") not in ("", "default"):
        raise ValueError(f"{router.name('tls.options')} may ask for client certificates, which is not supported")
    for key in ("constraint-label", "tags", "instance"):
        if key in labels and _PRIVATE_TAG.search(labels[key].value[:200]):
            raise ValueError(f"{labels.name(key)} may choose a Traefik that is not public")


def _set_service(handling: Handling, name: str, services: dict[str, Options], own_name: str) -> None:
    """Set the port, the protocol and the cookie. Without its service a router can still redirect."""
    services = services or {own_name.lower().replace("_", "-"): Options()}
    if not name and len(services) == 1:
        (name,) = services
    if name == "noop@internal" and any(rewrite.redirect for rewrite in handling.route.rewrites):
        handling.route = Route(redirect=RouteRedirect(), **_kept_by_redirects(handling.route))
        return
    if name not in services:
        named = f"its service {shown(name)} is not defined by this service's labels"
        handling.no_target = named if name else "the labels define several services, and the router names none"
        return
    services[name].allow_only(r"loadbalancer\.(?!server\.url).*")
    balancer = services[name].below("loadbalancer.")
    set_target(handling.route, balancer.take("server.port"), balancer.take("server.scheme"))
    if any([balancer.flag("sticky"), balancer.flag("sticky.cookie"), balancer.below("sticky.cookie.")]):
        handling.route.sticky_cookie = balancer.take("sticky.cookie.name") or DEFAULT_COOKIE
    if "passhostheader" in balancer:
        balancer["passhostheader"].is_used = balancer.flag("passhostheader")  # the proxy always passes it


def _routes(router: _Router, own_hosts: list[str], neighbours: Neighbours, warnings: list[str]) -> Iterator[LabelRoute]:
    """Yield a route for each path and set of conditions."""
    certain = [match for match in router.matches if not match.doubt and not match.conditions]
    groups: dict[Match, dict[str, None]] = {}
    for match in router.matches:
        served = set() if match in certain else {other.host for other in certain if other.includes_path(match)}
        hosts = [host for host in _hosts(router, match, own_hosts, neighbours) if host not in served]
        if match.doubt and not hosts:
            warnings.append(f"{router.source} has no effect for {shown(match.domain) or 'other hosts'}: {match.doubt}.")
        elif not match.host and not _is_wide_guard(router, match):
            warnings.append(f"{router.source} has no effect for hosts that no Host(`NAME`) of its stack names.")
        is_deep = match.has_open_hosts and any(host.startswith("*") for host in hosts)
        groups.setdefault(match._replace(host="", is_deep=is_deep), {}).update(dict.fromkeys(hosts))
    for match, group in groups.items():
        for start in range(0, len(group), MAX_ITEMS):
            route = with_hosts(router.handling.route, islice(group, start, start + MAX_ITEMS))
            route.all_subdomains = match.is_deep
            match.restrict(route)
            for found in _handled(router, route, router.closed or match.doubt):
                yield replace(found, borrows_middleware=router.handling.borrows_middleware)


def _hosts(router: _Router, match: Match, own_hosts: list[str], neighbours: Neighbours) -> list[str]:
    """Return the hosts that a match competes for. It closes those of other services only if it may guard them."""
    if match.is_one_host:
        return [match.host]
    hosts = [host for host in own_hosts if match.includes_host(host)]
    if match.has_open_hosts and (router.may_refuse or not (router.is_closed or match.doubt)):
        reach = Reach(match, router.may_refuse)
        hosts += neighbours.hosts_within(reach, router.handling.route, redirects=router.handling.needs_https)
    return hosts


def _kept_by_redirects(route: Route) -> dict[str, Any]:
    return {option.name: value for option, value in route.ListFields() if option.name not in _NOT_OF_REDIRECTS}


def _handled(router: _Router, route: Route, closed: str) -> Iterator[LabelRoute]:
    """Yield a route for each host that is redirected, and one for the others."""
    forwarded = []
    for host in route.hosts:
        if closed or (redirecting := router.handling.redirecting(host)) is None:
            forwarded.append(host)
            continue
        redirecting.MergeFrom(Route(hosts=[host], **_kept_by_redirects(route)))
        yield label_route(redirecting, router.source)
    if forwarded:
        yield label_route(with_hosts(route, forwarded), router.source, closed or router.handling.no_target)

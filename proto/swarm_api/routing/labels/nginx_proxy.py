"""The variables of nginx-proxy and its ACME companion."""

from collections.abc import Iterator

from swarm_api.routing.hosts import covers
from swarm_api.routing.labels.matches import path_match
from swarm_api.routing.labels.options import (
    LabelRoute,
    Options,
    clause,
    label_route,
    set_target,
    valid_hosts,
    with_hosts,
)
from swarm_api.routing_pb2 import Route

_SOURCE = "VIRTUAL_HOST"
_METHODS = {"noredirect": Route.SCHEMES_BOTH, "nohttps": Route.SCHEMES_HTTP}


def nginx_proxy_routes(variables: Options, warnings: list[str]) -> Iterator[LabelRoute]:
    """Yield a route for the hosts that have a certificate, and one for those that have none."""
    hosts = valid_hosts(variables.words("virtual_host"), _SOURCE, warnings)
    if not hosts:
        return
    route = Route()
    match = path_match(variables.take("virtual_path") or "/")
    match.restrict(route)
    closed = match.doubt
    try:
        _apply_variables(route, variables)
    except ValueError as error:
        closed = clause(error)
    named = [*variables.words("letsencrypt_host"), *variables.words("acme_host")]
    certified = valid_hosts(named, "LETSENCRYPT_HOST", warnings)
    method = variables.take("https_method").lower()
    if "cert_name" in variables or method in ("redirect", "nohttp"):
        certified = hosts
    groups: dict[Route.Schemes.ValueType, list[str]] = {}
    for host in hosts:
        is_secure = any(covers(name, host) for name in certified)
        schemes = _METHODS.get(method, Route.SCHEMES_REDIRECT) if is_secure else Route.SCHEMES_HTTP
        groups.setdefault(Route.SCHEMES_BOTH if closed else schemes, []).append(host)
    for schemes, group in groups.items():
        route.schemes = schemes
        yield label_route(with_hosts(route, group), _SOURCE, closed)


def _apply_variables(route: Route, variables: Options) -> None:
    if variables.take("network_access") not in ("", "external"):
        raise ValueError("NETWORK_ACCESS is not supported; declare the route with allowed_addresses instead")
    variables.allow_only("(?!external_|virtual_host_multiports|.*ssl_verify_client).*")
    set_target(route, variables.take("virtual_port"), variables.take("virtual_proto"))
    if destination := variables.take("virtual_dest"):
        route.strip_prefixes.extend([route.path.rstrip("/")] if route.path else [])
        route.add_prefix = destination.rstrip("/")

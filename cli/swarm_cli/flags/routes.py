"""The flags that add and remove the routes of a service."""

import copy
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import click
from swarm_api.files.bounded_file import read_bounded
from swarm_api.routing._pages import with_error_page
from swarm_api.routing.validation import request_match
from swarm_api.routing_pb2 import Route
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.routes import parse_address, parse_route, route_text

from swarm_cli.flags.container import warn_of_absent
from swarm_cli.flags.param_type import ParamType

route_option = partial(
    click.option,
    multiple=True,
    type=ParamType("route", lambda text: with_error_page(parse_route(text), read_bounded)),
    metavar="HOST[:PORT][/PATH]",
    help="Serve a host name over HTTPS, from this port of the tasks. The options of x-routes follow after commas: "
    "example.com/api,strip_prefix,rate_limit=100/m.",
)
route_rm_option = click.option(
    "--route-rm", multiple=True, type=ParamType("route", parse_address), metavar="HOST[/PATH]", help="Remove a route."
)


def apply_routes(spec: ServiceSpec, flags: Mapping[str, Any]) -> None:
    """Remove and add routes. An added one replaces the route of the same host and path."""
    for address in flags.get("route_rm") or ():
        if not _remove_hosts(spec, address, _is_at):
            warn_of_absent("route", [route_text(address)], ())
    added = flags.get("route_add") or ()
    for route in added:
        _remove_hosts(spec, route, lambda old, new: request_match(old) == request_match(new))
    spec.routes.extend(added)


def _is_at(route: Route, address: Route) -> bool:
    has_scheme = address.schemes != Route.SCHEMES_HTTP or route.schemes == Route.SCHEMES_HTTP
    return has_scheme and route.path.rstrip("/") == address.path.rstrip("/")


def _remove_hosts(spec: ServiceSpec, named: Route, matches: Callable[[Route, Route], bool]) -> bool:
    """Take the hosts of `named` from the routes that match it. Return whether any had one."""
    affected = [route for route in spec.routes if matches(route, named) and set(route.hosts) & set(named.hosts)]
    for route in affected:
        route.hosts[:] = [host for host in route.hosts if host not in named.hosts]
    kept = [copy.deepcopy(route) for route in spec.routes if route.hosts]
    del spec.routes[:]
    spec.routes.extend(kept)
    return bool(affected)

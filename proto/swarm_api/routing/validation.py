"""Validation of routes, without the cluster's state."""

import ipaddress
import re
from collections.abc import Callable, Iterator, Mapping, Sequence, Sized
from functools import partial
from typing import Any

from google.protobuf.duration_pb2 import Duration

from swarm_api.naming import name_error
from swarm_api.routing._auth_address import SIGN_IN_PAGE, SIGN_IN_STATUS, parse_auth_address
from swarm_api.routing._conditions import MAX_CONDITIONS, parse_condition
from swarm_api.routing._cors import check_cors
from swarm_api.routing._pages import check_page
from swarm_api.routing._rewrites import check_rewrites
from swarm_api.routing.hosts import normalize_host
from swarm_api.routing.passwords import check_users
from swarm_api.routing_pb2 import BasicAuth, ErrorPage, ForwardAuth, PauseRule, RateLimit, Route, RouteRedirect

DEFAULT_COOKIE = "raftswarm_task"
MAX_SERVICE_ROUTES = 100
MAX_ITEMS = 100  # of each list and map of a route
MAX_PATH_LENGTH = 1024
_MAX_HEADERS_BYTES = 4096
_MAX_DURATION_DAYS = 7
_MAX_REQUESTS = 10**9
_MAX_REALM_LENGTH = 128

_TOKEN = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}")
_PATH = re.compile(r"/(?:[A-Za-z0-9._~!$&'()*+,;=:@/-]|%[0-9A-Fa-f]{2})*")
_URL = re.compile(r"https?://(?:[A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(?::[0-9]{1,5})?(?:[/?#][!-~]*)?")
#: A change of these would make the proxy and the task disagree on where a message ends.
_FRAMING_HEADERS = ("content-length", "transfer-encoding")
#: The fields that concern tasks, which a redirect never asks.
FORWARDING_FIELDS = (
    *("port", "protocol", "request_headers", "sticky_cookie", "response_timeout", "idle_timeout", "hold", "compress"),
    "error_page",
)


def routes_problems(routes: Sequence[Route]) -> Iterator[str]:
    """Yield a sentence for each problem of a service's routes."""
    if len(routes) > MAX_SERVICE_ROUTES:
        yield f"The service has {len(routes)} routes; at most {MAX_SERVICE_ROUTES} are allowed."
        return
    taken: set[tuple[object, ...]] = set()
    for number, route in enumerate(routes, 1):
        problems = [f"Route {number}, {field}: {problem}" for field, problem in route_problems(route)]
        if route.HasField("error_page") and not route.error_page.content:
            problems.append(f"Route {number}, error_page: The page has no content; send that of its file.")
        yield from problems
        if problems:
            continue
        for host in route.hosts:
            place = (host, *request_match(route))
            if place in taken:
                yield f"The service has more than one route for {host}{route.path}; remove one."
            taken.add(place)


def request_match(route: Route) -> tuple[str | int, ...]:
    """Return what tells two routes of one host apart."""
    path = route.path.rstrip("/") if route.path_match == Route.PATH_MATCH_SEGMENTS else route.path
    depth = ["all_subdomains"] if route.all_subdomains else []
    return path, route.path_match, route.schemes == Route.SCHEMES_HTTP, *depth, *sorted(route.conditions)


def check_route(route: Route) -> None:
    """Raise ValueError with the route's first problem."""
    for _, problem in route_problems(route):
        raise ValueError(problem)


def check_pause(rule: PauseRule) -> None:
    """Raise ValueError unless the page and the addresses of a pause are valid."""
    check_page(rule.page)
    _check_each(_check_address, rule.allowed_addresses)


def route_problems(route: Route) -> Iterator[tuple[str, str]]:
    """Yield each wrong field with a sentence."""
    given = {field.name: value for field, value in route.ListFields()}
    for field, value in given.items():
        try:
            if field in _CHECKS and not (field == "redirect" and _only_rewrites_redirect(route)):
                _CHECKS[field](value)
        except ValueError as error:
            yield field, str(error)
    if not route.hosts:
        yield "hosts", "A route needs a host name, such as shop.example.com."
    if route.path_match and not route.path:
        yield "path_match", "path_match has no effect without a path; add one."
    if route.certificate_secret and route.cluster_certificate:
        yield "cluster_certificate", "A certificate comes from a secret or from the cluster; choose one."
    if route.schemes == Route.SCHEMES_HTTP and (route.certificate_secret or route.cluster_certificate):
        yield "schemes", "A route for HTTP alone shows no certificate; remove that, or serve HTTPS."
    if route.max_body_bytes and route.protocol == Route.PROTOCOL_GRPC:
        yield "max_body_bytes", "The size of gRPC calls cannot be limited, because they state none; remove the limit."
    if "redirect" in given:
        idle = (field for field in FORWARDING_FIELDS if field in given)
        yield from ((field, f"{field} has no effect on a route that redirects; remove it.") for field in idle)


def _only_rewrites_redirect(route: Route) -> bool:
    return not route.redirect.ListFields() and any(rewrite.redirect for rewrite in route.rewrites)


def check_path(path: str) -> None:
    """Raise ValueError unless this is the path of a URL."""
    if len(path) > MAX_PATH_LENGTH:
        raise ValueError(f"A path has at most {MAX_PATH_LENGTH} characters.")
    if not _PATH.fullmatch(path):
        raise ValueError(
            f"{path[:80]!r} is not a path: begin with /, leave out the query, and encode special characters, as in %20."
        )
    if "//" in path or {".", ".."}.intersection(path.split("/")):
        raise ValueError(f"The path {path[:80]!r} has an empty segment or one of dots; remove that.")
    if "*" in path:
        raise ValueError(f"The path {path[:80]!r} cannot have a wildcard; /api already matches everything below it.")


def _check_count(items: Sized) -> None:
    if len(items) > MAX_ITEMS:
        raise ValueError(f"A list of a route has at most {MAX_ITEMS} items, not {len(items)}.")


def _check_each(check: Callable[[str], None], items: Sequence[str]) -> None:
    _check_count(items)
    for item in items:
        check(item)


def _check_host(host: str) -> None:
    if (normal := normalize_host(host)) != host:
        raise ValueError(f"Write the host {host!r} as clients send it: {normal}.")


def _check_conditions(conditions: Sequence[str]) -> None:
    if len(conditions) > MAX_CONDITIONS:
        raise ValueError(f"A route has at most {MAX_CONDITIONS} conditions; join some in one pattern.")
    for condition in conditions:
        parse_condition(condition)


def _check_port(port: int) -> None:
    if port > 65535:
        raise ValueError(f"{port} is not a port; ports are from 1 to 65535.")


def _check_secret(name: str) -> None:
    if (error := name_error(name, "secret")) is not None:
        raise ValueError(error)


def _check_token(what: str, name: str) -> None:
    if not _TOKEN.fullmatch(name):
        raise ValueError(f"{name[:80]!r} cannot name a {what}: use up to 128 letters, digits, '-', '_' and '.'.")


def _check_headers(headers: Mapping[str, str]) -> None:
    _check_count(headers)
    for name, value in sorted(headers.items()):
        _check_token("header", name)
        if name.lower() in _FRAMING_HEADERS:
            raise ValueError(f"The proxy itself sets the header {name}; remove it.")
        if not value.isprintable():
            raise ValueError(f"The header {name} has a line break or another control character; remove that.")
    if len({name.lower() for name in headers}) < len(headers):
        raise ValueError("The names of two headers differ only in case; remove one.")
    if sum(len(name) + len(value.encode()) for name, value in headers.items()) > _MAX_HEADERS_BYTES:
        raise ValueError(f"A route sets at most {_MAX_HEADERS_BYTES} bytes of headers in each direction.")


def _check_redirect(redirect: RouteRedirect) -> None:
    if len(redirect.url) > MAX_PATH_LENGTH or not _URL.fullmatch(redirect.url):
        raise ValueError(
            f"{redirect.url[:80]!r} is not a URL of up to {MAX_PATH_LENGTH} ASCII characters, such as "
            "https://example.com."
        )
    if redirect.keep_path and {"?", "#"}.intersection(redirect.url):
        raise ValueError("A path cannot follow a URL with ? or #; turn keep_path off.")


def _check_basic_auth(auth: BasicAuth) -> None:
    if not auth.users and not auth.secret:
        raise ValueError("No one could log in; give basic_auth users or a secret.")
    check_users(auth.users)
    if auth.secret:
        _check_secret(auth.secret)
    if len(auth.realm) > _MAX_REALM_LENGTH or not auth.realm.isprintable() or {'"', "\\"}.intersection(auth.realm):
        raise ValueError(f'A realm is one line of up to {_MAX_REALM_LENGTH} characters, without " and \\.')


def _check_forward_auth(auth: ForwardAuth) -> None:
    parse_auth_address(auth.address)
    for names in (auth.identity_headers, auth.request_headers):
        _check_each(partial(_check_token, "header"), [name.strip("*-") or name for name in names])
    _check_each(partial(_check_token, "cookie"), auth.cookies)
    _check_headers(auth.set_headers)
    if not SIGN_IN_PAGE.fullmatch(auth.sign_in_page) or auth.sign_in_page.count("{url}") > 1:
        raise ValueError("A sign-in page is a path such as /oauth2/sign_in?rd={url}.")
    _check_each(_check_sign_in_status, auth.sign_in_statuses)
    if auth.HasField("timeout"):
        _check_duration(auth.timeout)


def _check_sign_in_status(text: str) -> None:
    if not SIGN_IN_STATUS.fullmatch(text):
        raise ValueError(f"{text[:80]!r} is not the status of a refusal: write 401, or 401:302 to change it.")


def _check_address(text: str) -> None:
    try:
        ipaddress.ip_network(text.replace("%", "?"), strict=False)  # Python takes any text after % for a zone
    except ValueError:
        raise ValueError(f"{text[:80]!r} is not an IP address, or a subnet such as 192.0.2.0/24.") from None


def _check_error_page(page: ErrorPage) -> None:
    if len(page.file) > MAX_PATH_LENGTH or not page.file.isprintable():
        raise ValueError(f"The name of a page is one line of up to {MAX_PATH_LENGTH} characters.")
    check_page(page.content)


def _check_body_size(size_bytes: int) -> None:
    if size_bytes >= 2**63:
        raise ValueError("A size is less than 8 EiB.")


def _check_duration(duration: Duration, least_ms: int = 1) -> None:
    if not least_ms * 10**6 <= duration.ToNanoseconds() <= _MAX_DURATION_DAYS * 86400 * 10**9:
        raise ValueError(f"The duration must be from {least_ms} ms to {_MAX_DURATION_DAYS} days.")


def _check_rate(limit: RateLimit) -> None:
    if not 1 <= limit.requests <= _MAX_REQUESTS:
        raise ValueError(f"A rate limit allows from 1 to {_MAX_REQUESTS} requests.")
    if limit.HasField("period"):
        _check_duration(limit.period)


_CHECKS: dict[str, Callable[[Any], None]] = {
    "hosts": partial(_check_each, _check_host),
    "path": check_path,
    "conditions": _check_conditions,
    "port": _check_port,
    "certificate_secret": _check_secret,
    "strip_prefixes": partial(_check_each, check_path),
    "add_prefix": check_path,
    "rewrites": check_rewrites,
    "cors": check_cors,
    "redirect": _check_redirect,
    "request_headers": _check_headers,
    "response_headers": _check_headers,
    "basic_auth": _check_basic_auth,
    "forward_auth": _check_forward_auth,
    "allowed_addresses": partial(_check_each, _check_address),
    "sticky_cookie": partial(_check_token, "cookie"),
    "max_body_bytes": _check_body_size,
    "error_page": _check_error_page,
    "rate_limit": _check_rate,
    "response_timeout": _check_duration,
    "idle_timeout": _check_duration,
    "hold": partial(_check_duration, least_ms=0),
}

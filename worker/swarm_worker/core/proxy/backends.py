"""What a route does with a request: its backend's rules and servers."""

import functools
import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from swarm_api.naming import PAGE_SERVER_NAME
from swarm_api.routing_pb2 import Route, RouteAssignment, RouteRedirect

from swarm_worker.core.proxy import syntax
from swarm_worker.core.proxy.clients import UNKNOWN_CLIENT
from swarm_worker.core.proxy.cors import cors_request_rules, cors_response_rules
from swarm_worker.core.proxy.early_answers import CLOSE_AFTER_UPLOAD
from swarm_worker.core.proxy.forward_auth import auth_rules
from swarm_worker.core.proxy.handover import PEERS
from swarm_worker.core.proxy.limits import HEADER_BYTES, HEADERS_TIMEOUT_MS, route_timeouts
from swarm_worker.core.proxy.matching import REFUSE_PARENT_SEGMENTS
from swarm_worker.core.proxy.pages import error_page_rules
from swarm_worker.core.proxy.passwords import UserList, password_rules, user_list
from swarm_worker.core.proxy.plan import MANAGERS_CA_FILE, Endpoint, Server, UnusableError
from swarm_worker.core.proxy.repeats import ANSWER_RULES
from swarm_worker.core.proxy.rewrites import redirect_rules, rewrite_rules
from swarm_worker.core.proxy.syntax import checked, constant, milliseconds, section, word
from swarm_worker.core.proxy.uploads import OWN_FILTER

_DEFAULT_WEIGHT, _MAX_WEIGHT = 100, 256
# A resumed TLS session would keep the server name of an earlier request.
_SERVER_OPTIONS = {
    Route.PROTOCOL_GRPC: "proto h2",
    Route.PROTOCOL_HTTPS: "ssl verify none sni var(txn.sni) no-ssl-reuse",
}
_MANAGER_OPTIONS = f"ssl verify required ca-file {MANAGERS_CA_FILE} sni str({PAGE_SERVER_NAME}) no-ssl-reuse"
_FRAMING_HEADERS = ("content-length", "transfer-encoding")
# Without text/event-stream, whose events must not wait.
_COMPRESSED_TYPES = (
    "text/html text/plain text/css text/csv text/xml text/markdown text/javascript image/svg+xml application/json "
    "application/javascript application/xml application/xhtml+xml application/rss+xml application/atom+xml"
)


class Backend(NamedTuple):
    """A backend's section without its servers."""

    text: str
    users: UserList | None = None
    has_own_answers: bool = True  # it may answer in place of its tasks


def closed_backend(name: str) -> Backend:
    """Return a backend that refuses every request."""
    return Backend(section(f"backend {name}", ["http-request deny deny_status 403"]))


def open_backend(assigned: RouteAssignment, cookie_key: str) -> Backend:
    """Return the backend of a route, or raise UnusableError."""
    return _backend(assigned.id, assigned.route.SerializeToString(deterministic=True), cookie_key)


def servers_of(assigned: RouteAssignment, endpoints: Iterable[Endpoint]) -> dict[str, Server]:
    """Return a route's servers by name, given the serving endpoints of its service."""
    if assigned.route.HasField("redirect"):
        return {}
    options = _MANAGER_OPTIONS if assigned.targets_ca_pem else _SERVER_OPTIONS.get(assigned.route.protocol, "")
    weights, ports, usual_port = dict(assigned.weights), dict(assigned.ports), assigned.route.port
    servers = {}
    for endpoint in endpoints:
        task_id = checked(endpoint.task_id, syntax.NAME, "a task's id")
        weight = min(weights.get(task_id, _DEFAULT_WEIGHT), _MAX_WEIGHT)
        address = syntax.socket_address(endpoint.address, ports.get(task_id, usual_port))
        servers[task_id] = Server(address, weight, task_id, options)
    for target in assigned.addresses:
        host, _, port = target.rpartition(":")
        address = syntax.socket_address(host.strip("[]"), int(port) if port.isdecimal() else 0)
        servers[address.replace("[", "").replace("]", "")] = Server(address, _DEFAULT_WEIGHT, "", options)
    return dict(sorted(servers.items()))


@functools.lru_cache(maxsize=4096)
def _backend(name: str, serialized: bytes, cookie_key: str) -> Backend:
    route = Route.FromString(serialized)
    checked(route.path or "/", syntax.PATH, "its path")
    for host in route.hosts:
        checked(host, syntax.HOST, "a host name")
    users = user_list(route.basic_auth) if route.HasField("basic_auth") else None
    rules = [*_allowed_addresses(route), *_rate_limit(route)]
    rules += [*cors_request_rules(route, before_login=True), *rewrite_rules(route, before_login=True)]
    if users:
        rules += password_rules(users, route.basic_auth.realm)
    rules += auth_rules(name, route)
    rules += [*cors_request_rules(route, before_login=False), *rewrite_rules(route, before_login=False)]
    rules += _body_limit(route)
    has_own_answers = bool(rules) or route.HasField("redirect")
    if has_own_answers:
        rules += OWN_FILTER
    rules += _path_changes(route)
    if route.HasField("redirect"):
        rules += _redirect(route.redirect)
    else:
        rules += [*_headers("http-request", route.request_headers), *_server_name(route), CLOSE_AFTER_UPLOAD]
        rules += [*route_timeouts(route), *_cookie(route, cookie_key), *ANSWER_RULES, *error_page_rules(route)]
    rules += _headers("http-after-response", route.response_headers)
    rules += cors_response_rules(route)
    if route.compress:
        rules += ["filter compression", "compression algo gzip", f"compression type {_COMPRESSED_TYPES}"]
    return Backend(section(f"backend {name}", rules), users, has_own_answers)


def _allowed_addresses(route: Route) -> Iterator[str]:
    if route.allowed_addresses:
        yield from (f"acl allowed src {syntax.network(address)}" for address in route.allowed_addresses)
        yield f"http-request deny deny_status 403 if !allowed || {{ src {UNKNOWN_CLIENT} }}"


def _rate_limit(route: Route) -> Iterator[str]:
    """Count only admitted requests, so that a client that is too fast still gets its share."""
    if not route.rate_limit.requests:
        return
    period = min(milliseconds(route.rate_limit.period, 1000), 10**9)
    yield f"stick-table type ipv6 size 100k expire {2 * period} peers {PEERS} store gpc0_rate({period})"
    yield "http-request track-sc0 src"
    yield (
        r'http-request deny deny_status 429 content-type text/plain string "429 Too many requests.\n" '
        f"hdr retry-after {(period + 999) // 1000} if {{ sc0_gpc0_rate ge {route.rate_limit.requests} }}"
    )
    yield "http-request sc-inc-gpc0(0)"


def _body_limit(route: Route) -> Iterator[str]:
    """HAProxy cannot count a body while it passes, so one that does not fit into a buffer must state its length."""
    if not route.max_body_bytes:
        return
    limit = min(route.max_body_bytes, 10**18)
    yield f"acl too_large req.hdr_val(content-length) gt {limit}"
    # curl drops an answer by HTTP/2 that overtakes the body.
    yield "http-request wait-for-body time 10s if too_large { fc_http_major ge 2 } { req.hdr_cnt(expect) eq 0 }"
    yield "http-request deny deny_status 413 if too_large"
    yield "http-request deny deny_status 413 if { req.hdr(content-length),length gt 18 }"  # the number overflows
    if route.protocol == Route.PROTOCOL_GRPC:  # its calls never state one
        return
    refuse = r'http-request return status 411 content-type text/plain string "411 The body needs a Content-Length.\n"'
    yield "acl chunked req.hdr_cnt(transfer-encoding) gt 0"
    # From HTTP/2 on, no header announces a body.
    unknown = "chunked || { req.hdr_cnt(content-length) eq 0 } { req.hdr_cnt(upgrade) eq 0 }"
    yield f"http-request set-var(req.unmeasured) bool(1) if {unknown}"
    is_unmeasured, enough = "{ var(req.unmeasured) -m found }", min(limit + 1, HEADER_BYTES)
    yield f"http-request wait-for-body time {HEADERS_TIMEOUT_MS} at-least {enough} if {is_unmeasured}"
    yield f"http-request deny deny_status 413 if {is_unmeasured} {{ req.body_len gt {limit} }}"
    yield f"{refuse} if {is_unmeasured} !{{ internal.htx.has_eom }}"  # its end has not arrived


def _path_changes(route: Route) -> Iterator[str]:
    if route.strip_prefixes:
        prefixes = "|".join(
            syntax.regex_literal(checked(prefix, syntax.PATH, "a prefix")) for prefix in route.strip_prefixes
        )
        if route.bare_prefix:
            yield f"http-request set-var(req.bare) bool(1) if {{ path -m reg '^(?>{prefixes})$' }}"
        yield f"acl prefixed path -m reg '^({prefixes})'"
        yield "http-request set-header x-forwarded-prefix %[path] if prefixed"
        yield rf"http-request replace-header x-forwarded-prefix '^({prefixes}).*' '\1' if prefixed"
        yield rf"http-request replace-path '^(?:{prefixes})/?(.*)' '/\1'"
        yield REFUSE_PARENT_SEGMENTS  # /api../x has just become /../x
    if prefix := route.add_prefix.rstrip("/"):
        yield f"http-request set-path {constant(checked(prefix, syntax.PATH, 'a prefix'), 'a prefix')}%[path]"
        if route.bare_prefix:
            yield f"http-request set-path {constant(route.add_prefix, 'a prefix')} if {{ var(req.bare) -m found }}"


def _redirect(redirect: RouteRedirect) -> Iterable[str]:
    if not redirect.url:
        return ["http-request deny deny_status 404"]
    url, path = (redirect.url.rstrip("/"), "%[pathq]") if redirect.keep_path else (redirect.url, "")
    location = constant(url, "the URL of its redirect") + path
    return redirect_rules(location, "TRUE", is_permanent=redirect.permanent, by_method=redirect.by_method)


def _headers(directive: str, headers: Mapping[str, str]) -> Iterator[str]:
    for name, value in sorted(headers.items()):
        if checked(name, syntax.TOKEN, "a header's name").lower() in _FRAMING_HEADERS:
            raise UnusableError(f"the header {name} cannot be changed")
        if value:
            yield f"{directive} set-header {word(name)} {constant(value, f'the header {name}')}"
        else:
            yield f"{directive} del-header {word(name)}"


def _server_name(route: Route) -> Iterator[str]:
    """Name the host that the task will see in the handshake, too. TLS allows no address there."""
    if route.protocol == Route.PROTOCOL_HTTPS:
        name = "req.fhdr(host),field(1,:),lower,rtrim(.)"
        yield rf"http-request set-var(txn.sni) {name} unless {{ {name} -m reg '^(\[|[0-9.]*$)' }}"


def _cookie(route: Route, cookie_key: str) -> Iterator[str]:
    """A dynamic cookie is a hash of the key and the task's address, so every node gives the same."""
    if route.sticky_cookie:
        name = word(checked(route.sticky_cookie, syntax.TOKEN, "the cookie's name"))
        secure = " secure" if route.schemes == Route.SCHEMES_REDIRECT else ""
        yield f"cookie {name} insert indirect nocache dynamic httponly{secure}"
        yield f"dynamic-cookie-key {hashlib.sha256(cookie_key.encode()).hexdigest()}"

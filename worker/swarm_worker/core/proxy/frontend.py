"""The sections that all routes share: the process's settings, the defaults and the public ports."""

from collections.abc import Iterable, Iterator, Sequence

from swarm_api.routing._precedence import NO_ROUTE, TO_HTTPS
from swarm_api.routing_pb2 import ProxyAssignment, Route, RoutingConfig

from swarm_worker.core.proxy import limits
from swarm_worker.core.proxy.access_log import LINE_BYTES, LOG_FORMAT, RING_BYTES
from swarm_worker.core.proxy.challenges import challenge_rules
from swarm_worker.core.proxy.clients import client_rules, connection_rules
from swarm_worker.core.proxy.handover import (
    LOCAL_PEER,
    dispatch_rules,
    handover_socket,
    hold_rules,
    peers_section,
    successor_backend,
    takeover_rules,
)
from swarm_worker.core.proxy.plan import CERTIFICATE_LIST, SCRIPT_FILE, Machine
from swarm_worker.core.proxy.repeats import BAD_ANSWER, LATE_ANSWER, REQUEST_RULES
from swarm_worker.core.proxy.syntax import section, word
from swarm_worker.core.proxy.uploads import USE_UPLOAD_BACKEND, upload_backend, upload_rules

HEALTH_PATH = "/.well-known/raftswarm/health"
_MAX_THREADS = 16
_ERRORS = {
    400: "The request is malformed or its path is ambiguous.",
    403: "Access is denied.",
    404: "No route has this host and path.",
    408: "The request did not arrive in time.",
    413: "The body is too large.",
    429: "Too many requests.",
    500: "The proxy could not handle the request.",
    502: BAD_ANSWER,
    503: "The service is not available.",
    504: LATE_ANSWER,
}


def checker_thread(machine: Machine) -> int:
    """Return the number of the extra thread that checks passwords. Those before it carry requests."""
    return min(machine.cores, _MAX_THREADS) + 1


def shared_sections(
    proxy: ProxyAssignment,
    machine: Machine,
    routes: Sequence[Route],
    matching: Iterable[str],
    *,
    is_withdrawn: bool = False,
) -> str:
    """Write all that comes before the routes' backends."""
    config = proxy.config
    has_passwords = any(route.HasField("basic_auth") for route in routes)
    has_rates = any(route.rate_limit.requests for route in routes)
    threads = checker_thread(machine) if has_passwords else checker_thread(machine) - 1
    settings = [
        f"maxconn {limits.max_connections(machine)}",
        f"timeout client {limits.client_timeout(routes)}ms",
        f"log ring@access len {LINE_BYTES} local0",
        f"log-format '{LOG_FORMAT}'",
        "capture request header host len 253",
    ]
    routing = [*REQUEST_RULES, *matching]
    listeners = list(_listeners(config, machine))
    answers = _own_answers(proxy, is_withdrawn=is_withdrawn)
    public = [*listeners, *settings, *connection_rules(config), *answers, *client_rules(config), *routing]
    public += [*upload_rules(machine), *hold_rules(), USE_UPLOAD_BACKEND, *dispatch_rules()]
    private = [f"bind {handover_socket(machine)} mode 600 {_threads(machine)}", *settings, *takeover_rules(), *routing]
    private += [*hold_rules(), *dispatch_rules()]
    port = "" if _https_port(config) == 443 else f":{_https_port(config)}"
    redirect = f"http-request redirect location https://%[req.fhdr(host),field(1,:)]{port}%[pathq] code 308"
    return (
        section("global", [f"nbthread {threads}", *_process(config, machine)])
        + section("ring access", ["format raw", f"maxlen {LINE_BYTES}", f"size {RING_BYTES}"])
        + (peers_section(machine, _threads(machine)) if has_rates else "")
        + section("defaults", [*_defaults(), *limits.default_timeouts(config, machine)])
        + (section("frontend public.ports", public) if listeners else "")
        + section("frontend older.processes", private)
        + successor_backend(machine)
        + upload_backend(machine)
        + section(f"backend {NO_ROUTE}", ["http-request deny deny_status 404"])
        + section(f"backend {TO_HTTPS}", [redirect])
    )


def _process(config: RoutingConfig, machine: Machine) -> Iterator[str]:
    yield "default-path config"
    yield f"crt-base {word(machine.directory)}"
    yield f"stats socket {word(machine.admin_socket)} mode 600 level admin expose-fd listeners {_threads(machine)}"
    yield f"maxconn {limits.max_connections(machine) + 50}"  # the rest is for the checker of passwords
    yield "stats maxconn 64"
    yield f"localpeer {LOCAL_PEER}"
    yield "noreuseport"  # or another HAProxy on the same port would silently get half of the connections
    yield "hard-stop-after 24h"  # each old process that a WebSocket keeps alive takes memory
    yield from limits.size_settings()
    yield "tune.pattern.cache-size 0"  # the cache costs more than our few short expressions
    yield "ssl-default-bind-options ssl-min-ver TLSv1.2"
    yield "ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20"
    yield "ssl-load-extra-files none"
    yield "httpclient.ssl.verify none"  # that client is never used, but would load all of the system's CAs
    if _has_http3(config, machine):
        yield from limits.http3_settings(machine)
    if _has_http3(config, machine) and "QUIC_OPENSSL_COMPAT" in machine.features:
        yield "limited-quic"
    if machine.version >= (3, 1):
        yield "tune.lua.bool-sample-conversion normal"
        yield "warn-blocked-traffic-after 1000"  # or each check of a password would log a dump of its thread
    # The filters of 2.6 do not lock a shared Lua state properly, and a stream can use only one state.
    yield f"lua-load-per-thread {word(machine.directory)}/{SCRIPT_FILE}"  # threads ignore default-path


def _defaults() -> Iterator[str]:
    yield "mode http"
    yield "balance roundrobin"
    yield "option dontlognull"
    yield "option http-ignore-probes"
    yield "option idle-close-on-response"  # a reload does not close a connection that the client may just be using
    yield "option redispatch 1"
    # Another task is tried at once, and the only one once a second, which gives it time to open its port.
    yield "retries 10"
    yield "retry-on conn-failure empty-response"
    for status, sentence in _ERRORS.items():
        yield rf'http-error status {status} content-type text/plain string "{status} {sentence}\n"'


def _listeners(config: RoutingConfig, machine: Machine) -> Iterator[str]:
    addresses = [machine.bind_address or "0.0.0.0"]  # noqa: S104 (routes are public)
    if machine.ipv6 and not machine.bind_address:
        addresses.append("::")
    port = _https_port(config)
    tls = f"ssl crt-list {word(machine.directory)}/{CERTIFICATE_LIST}"
    http, https, quic = [], [], []
    for address in addresses:
        http.append(f"{address}:{config.http_port or 80}")
        https.append(f"{address}:{port}")
        quic.append(f"quic{6 if ':' in address else 4}@{address}:{port}")
    if (config.http_port or 80) not in machine.taken_ports:
        yield f"bind {','.join(http)} v6only {_threads(machine)}"
    if port in machine.taken_ports:
        return
    # Each line with TLS loads all certificates again, so the address families share one.
    yield f"bind {','.join(https)} v6only {_threads(machine)} {tls} alpn h2,http/1.1"
    if _has_http3(config, machine):
        yield f"bind {','.join(quic)} v6only {_threads(machine)} {tls} alpn h3"
        if limits.has_http3_windows(machine):  # or browsers would change to it, and their uploads would crawl
            yield f"""http-response set-header alt-svc 'h3=":{port}"; ma=3600' if {{ ssl_fc }}"""


def _own_answers(proxy: ProxyAssignment, *, is_withdrawn: bool) -> Iterator[str]:
    answer = "http-request return status 200 content-type text/plain hdr cache-control no-store"
    yield f"acl health path {HEALTH_PATH}"
    yield "http-request set-log-level silent if health"
    if is_withdrawn:
        yield "option httpclose"  # a balancer that passes TCP on moves a client only with its next connection
        yield r'http-request return status 503 content-type text/plain string "503 This node reboots.\n" if health'
    yield f"{answer} string {word(proxy.cluster_id or '-')} if health"
    yield from challenge_rules(proxy, answer)


def _has_http3(config: RoutingConfig, machine: Machine) -> bool:
    """QUIC was experimental before 2.8, and cannot carry the PROXY protocol."""
    return "QUIC" in machine.features and machine.version >= (2, 8) and not config.proxy_protocol


def _https_port(config: RoutingConfig) -> int:
    return config.https_port or 443


def _threads(machine: Machine) -> str:
    return f"thread 1-{checker_thread(machine) - 1}"

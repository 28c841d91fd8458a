"""The proxy's sizes and timeouts. docs/reference/routes.md#limits-of-requests states them."""

from collections.abc import Iterable, Iterator

from swarm_api.routing_pb2 import Route, RoutingConfig

from swarm_worker.core.proxy.plan import Machine
from swarm_worker.core.proxy.syntax import milliseconds

# A request takes whole buffers, and one that may be repeated copies its own. So more costs memory and speed.
HEADER_BYTES, _ADDED_HEADER_BYTES = 32 * 1024, 8 * 1024
HEADER_LINES = 500
WINDOW_BYTES = 2 * 2**20  # what may be under way in one round trip: 330 Mbit/s at 50 ms
HTTP2_STREAMS, HTTP3_STREAMS = 250, 100
MAX_CONNECTIONS = 50_000
CONNECTION_BYTES = 128 * 1024  # two buffers and TLS
_SPARE_FILES = 400

HEADERS_TIMEOUT_MS = 30_000
CLIENT_TIMEOUT_MS = 300_000
CLOSING_TIMEOUT_MS = 30_000
KEEP_ALIVE_MS = 75_000
# A balancer that sends a request just as we close the connection answers 502. Some keep theirs for 15 minutes.
BALANCER_KEEP_ALIVE_MS = 960_000
# Short, because a request for a node that has just died waits this long. The second includes the TLS handshake.
CONNECT_TIMEOUT_MS, HTTPS_CONNECT_TIMEOUT_MS = 1000, 3000
RESPONSE_TIMEOUT_MS, IDLE_TIMEOUT_MS = 60_000, 3_600_000


def size_settings() -> Iterator[str]:
    """Yield the global settings for headers and HTTP/2."""
    yield f"tune.bufsize {HEADER_BYTES + _ADDED_HEADER_BYTES}"
    yield f"tune.maxrewrite {_ADDED_HEADER_BYTES}"
    yield f"tune.http.maxhdr {HEADER_LINES}"
    yield f"tune.h2.max-concurrent-streams {HTTP2_STREAMS}"
    yield f"tune.h2.initial-window-size {WINDOW_BYTES}"  # for uploads, and for the answers of gRPC tasks


def http3_settings(machine: Machine) -> Iterator[str]:
    """Yield the global settings for QUIC."""
    yield f"tune.quic.frontend.max-streams-bidi {HTTP3_STREAMS}"
    yield f"tune.quic.frontend.max-idle-timeout {KEEP_ALIVE_MS}ms"
    if has_http3_windows(machine):
        yield f"tune.quic.frontend.max-data-size {WINDOW_BYTES}"
        yield f"tune.quic.frontend.default-max-window-size {WINDOW_BYTES}"


def has_http3_windows(machine: Machine) -> bool:
    """Tell whether an upload by HTTP/3 can send more than one buffer in a round trip."""
    return machine.version >= (3, 2)


def max_connections(machine: Machine) -> int:
    """Return how many clients the machine has memory and files for."""
    limits = [MAX_CONNECTIONS, machine.memory_bytes // CONNECTION_BYTES]
    if machine.max_open_files >= 0:  # or there is no limit
        limits.append((machine.max_open_files - _SPARE_FILES) // 2)
    return min(limits)


def default_timeouts(config: RoutingConfig, machine: Machine) -> Iterator[str]:
    """Yield the timeouts of the defaults section."""
    yield f"timeout connect {CONNECT_TIMEOUT_MS}ms"
    yield f"timeout server {RESPONSE_TIMEOUT_MS}ms"
    # These find the open connections to a node that has died, and to a client that has vanished.
    yield from ("option srvtcpka", "srvtcpka-idle 5s", "srvtcpka-intvl 2s", "srvtcpka-cnt 3")
    yield from ("option clitcpka", "clitcpka-idle 180s", "clitcpka-intvl 30s", "clitcpka-cnt 4")
    yield f"timeout http-request {HEADERS_TIMEOUT_MS}ms"
    if machine.version >= (2, 9):
        yield f"timeout client-hs {HEADERS_TIMEOUT_MS}ms"
    yield f"timeout http-keep-alive {BALANCER_KEEP_ALIVE_MS if config.trusted_proxies else KEEP_ALIVE_MS}ms"
    yield f"timeout client {CLIENT_TIMEOUT_MS}ms"
    yield f"timeout client-fin {CLOSING_TIMEOUT_MS}ms"


def client_timeout(routes: Iterable[Route]) -> int:
    """HAProxy 2.6 has one timeout for all clients, and that of a gRPC stream may be silent for long."""
    streams = [route for route in routes if route.protocol == Route.PROTOCOL_GRPC]
    return max([CLIENT_TIMEOUT_MS, *(milliseconds(route.idle_timeout, IDLE_TIMEOUT_MS) for route in streams)])


def route_timeouts(route: Route) -> Iterator[str]:
    """Yield the timeouts of a route's backend."""
    idle = milliseconds(route.idle_timeout, IDLE_TIMEOUT_MS)
    usual_silence = idle if route.protocol == Route.PROTOCOL_GRPC else RESPONSE_TIMEOUT_MS
    silence = milliseconds(route.response_timeout, usual_silence)
    yield f"timeout server {silence}ms"
    yield f"timeout tunnel {idle}ms"
    if silence > IDLE_TIMEOUT_MS:
        yield "option abortonclose"  # or a task that hangs would collect the connections of clients that gave up
    if route.protocol == Route.PROTOCOL_HTTPS:
        yield f"timeout connect {HTTPS_CONNECT_TIMEOUT_MS}ms"

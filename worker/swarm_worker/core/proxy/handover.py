"""Holding requests while a route has no task, and passing requests from an old process to the current one.

After a reload the old process keeps its connections, but its servers can no longer be changed. So it sends each
further request, and each one that it holds, to a private socket on which the current process listens.
"""

from collections.abc import Iterable, Iterator

from swarm_api.routing_pb2 import Route, RouteAssignment

from swarm_worker.core.proxy.clients import request_id_rules
from swarm_worker.core.proxy.early_answers import CLOSE_AFTER_UPLOAD
from swarm_worker.core.proxy.plan import Machine
from swarm_worker.core.proxy.repeats import ANSWER_RULES
from swarm_worker.core.proxy.syntax import milliseconds, section, word

DEADLINE_HEADER = "raftswarm-held-until"  # keeps reloads from prolonging a hold
_RELAYED_HEADER = "raftswarm-relayed"
_HOLD_MS = 30_000
PEERS, LOCAL_PEER = "reloads", "proxy"
_SUCCESSOR = "next.process"


def hold_ms(route: Route) -> int:
    """Return for how long the route's requests wait while no task is ready."""
    return milliseconds(route.hold, 0) if route.HasField("hold") else _HOLD_MS


def hold_files(routes: Iterable[RouteAssignment]) -> dict[str, str]:
    """Return the map that says for how many milliseconds each route holds a request."""
    lines = []
    for assigned in routes:
        route = assigned.route
        hold = hold_ms(route)
        if hold and not assigned.closed and not route.HasField("redirect"):
            lines.append(f"{assigned.id} {hold}\n")
    return {"holds.map": "".join(lines)}


def hold_rules() -> Iterator[str]:
    """Yield the rules that let a request wait for a task of the backend in the variable req.route."""
    is_empty = "{ var(req.route),nbsrv eq 0 }"
    yield f"http-request lua.hold if {is_empty} {{ var(req.route),map_str_int(holds.map),set-var(req.hold) -m found }}"


def dispatch_rules() -> Iterator[str]:
    """Yield a frontend's last rules, which send the request to the backend in the variable req.route."""
    yield f"use_backend {_SUCCESSOR} if {{ stopping }}"
    yield "use_backend %[var(req.route)]"


def handover_socket(machine: Machine) -> str:
    """Return the address at which the current process takes requests from older ones."""
    return f"unix@{word(machine.directory)}/next.sock"


def peers_section(machine: Machine, threads: str) -> str:
    """Write the section by which an old process gives its counts of requests to the next one."""
    address = f"unix@{word(machine.directory)}/peers.sock"
    return section(f"peers {PEERS}", [f"bind {address} mode 600 {threads}", f"server {LOCAL_PEER}"])


def takeover_rules() -> Iterator[str]:
    """Yield the rules that restore what the old process knew about a request."""
    yield "http-request set-src req.hdr_ip(x-real-ip)"
    yield from request_id_rules()
    yield "http-request set-var(req.scheme) req.hdr(x-forwarded-proto)"
    yield f"http-request set-var(req.relayed) req.hdr_val({_RELAYED_HEADER})"
    yield f"http-request del-header {_RELAYED_HEADER}"
    yield f"http-request set-var(req.deadline) req.hdr({DEADLINE_HEADER})"
    yield f"http-request del-header {DEADLINE_HEADER}"


def successor_backend(machine: Machine) -> str:
    """Write the backend that leads to the current process, which logs and times the request."""
    return section(f"backend {_SUCCESSOR}", [*ANSWER_RULES, *handover_directives(machine)])


def handover_directives(machine: Machine) -> list[str]:
    """Return the settings and servers of a backend that leads to the private socket."""
    return [
        "http-request set-log-level silent",
        f"http-request set-header {_RELAYED_HEADER} %[var(req.relayed,0)]",
        CLOSE_AFTER_UPLOAD,
        "http-reuse never",
        "retries 2",
        "retry-on conn-failure",
        "timeout server 24d",
        "timeout tunnel 24d",
        "use-server grpc if { req.hdr(content-type) -m beg application/grpc }",
        f"server http {handover_socket(machine)}",
        f"server grpc {handover_socket(machine)} proto h2 weight 0",
    ]

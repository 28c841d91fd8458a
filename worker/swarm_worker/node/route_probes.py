"""The node's side of the leader's probes of routes.

A probe opens a connection from where the proxy does. It has no say in where requests go.
"""

import asyncio
import ssl
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from functools import cache
from typing import TypeAlias

from swarm_api.addresses import join_address, split_address
from swarm_api.node_readings_pb2 import ProbeRoutesRequest, ProbeRoutesResponse
from swarm_api.routing._auth_address import parse_auth_address
from swarm_api.routing_pb2 import Route, RouteAssignment

from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.proxy.counters import RouteCounters
from swarm_worker.core.proxy.forward_auth import question_of
from swarm_worker.core.proxy.plan import Server, UnusableError
from swarm_worker.core.record import TaskRecord
from swarm_worker.node.listener_watch import listeners_of

_CONNECT_S = 1.5  # TCP repeats its first packet after a second
_HANDSHAKE_S = 3.0
_Outcome: TypeAlias = ProbeRoutesResponse.Outcome.ValueType


class RouteProbes:
    """Answers ProbeRoutes."""

    def __init__(
        self,
        assignments: AssignmentSet,
        servers: Callable[[], Mapping[str, Mapping[str, Server]]],
        counters: RouteCounters,
        record_of: Callable[[str], TaskRecord | None],
    ) -> None:
        """`servers` returns what HAProxy has loaded, by route."""
        self._assignments = assignments
        self._servers = servers
        self._counters = counters
        self._record_of = record_of
        self._told_requests: Counter[str] = Counter()
        self._told_errors: Counter[str] = Counter()

    async def ProbeRoutes(self, request: ProbeRoutesRequest) -> ProbeRoutesResponse:  # noqa: N802
        """Try the targets side by side."""
        answer = ProbeRoutesResponse(outcomes=await asyncio.gather(*map(self._probe, request.targets)))
        for record in filter(None, map(self._record_of, request.task_ids)):
            if record.container and (listeners := await listeners_of(record.container)) is not None:
                answer.listeners[record.task.id].addresses.extend(join_address(*listener) for listener in listeners)
        self._add_counts(answer)
        return answer

    async def _probe(self, target: ProbeRoutesRequest.Target) -> _Outcome:
        item = self._assignments.items.get(f"route/{target.route_id}")
        for backend in _backends(item.route) if item is not None else ():
            if any(server.address == target.address for server in self._servers().get(backend.id, {}).values()):
                return await _outcome(target.address, backend.route)
        return ProbeRoutesResponse.OUTCOME_NOT_LOADED

    def _add_counts(self, answer: ProbeRoutesResponse) -> None:
        totals = self._counters.totals.items()
        # HAProxy counts the answer to a WebSocket only when it closes, but a refusal at once.
        requests = Counter({route_id: max(total.arrivals, total.by_status.total()) for route_id, total in totals})
        errors = Counter({route_id: total.by_status["5xx"] for route_id, total in totals})
        answer.errors.update(errors - self._told_errors)
        answer.requests.update(dict.fromkeys(answer.errors, 0))  # a request may fail long after it came
        answer.requests.update(requests - self._told_requests)
        self._told_requests = requests
        self._told_errors = errors


def _backends(assigned: RouteAssignment) -> Iterator[RouteAssignment]:
    """Yield the route, and the one to its authentication service."""
    yield assigned
    with suppress(UnusableError):  # it asks none
        service = question_of(assigned).service
        service.route.hosts.append(parse_auth_address(assigned.route.forward_auth.address).host)
        yield service


async def _outcome(address: str, route: Route) -> _Outcome:
    # A handshake leaves a complaint in the log of a plain server, so it is tried only where TLS is usual.
    may_need_tls = route.protocol == Route.PROTOCOL_HTTP and route.port % 1000 == 443
    if not may_need_tls:
        return await _connect(address, route, with_tls=route.protocol == Route.PROTOCOL_HTTPS)
    outcome = await _connect(address, route, with_tls=True)
    if outcome == ProbeRoutesResponse.OUTCOME_NO_TLS:
        return ProbeRoutesResponse.OUTCOME_REACHED
    if outcome == ProbeRoutesResponse.OUTCOME_REACHED and await _refuses_plain_http(address, route):
        return ProbeRoutesResponse.OUTCOME_ONLY_TLS
    return outcome


async def _refuses_plain_http(address: str, route: Route) -> bool:
    """Ask a port that takes TLS, because some take both. The others answer 400, or not in HTTP."""
    try:
        async with asyncio.timeout(_HANDSHAKE_S):
            reader, writer = await asyncio.open_connection(*split_address(address))
            with closing(writer):
                writer.write(f"HEAD / HTTP/1.0\r\nhost: {_host(route)}\r\n\r\n".encode())
                start = await reader.readexactly(len("HTTP/1.1 400"))
    except (asyncio.IncompleteReadError, ConnectionResetError):
        return True
    except OSError:
        return False
    return not start.startswith(b"HTTP/") or start.endswith(b" 400")


async def _connect(address: str, route: Route, *, with_tls: bool) -> _Outcome:
    try:
        async with asyncio.timeout(_CONNECT_S):
            _, writer = await asyncio.open_connection(*split_address(address))
    except ConnectionRefusedError:
        return ProbeRoutesResponse.OUTCOME_REFUSED
    except OSError:
        return ProbeRoutesResponse.OUTCOME_UNANSWERED
    try:
        if with_tls:
            await writer.start_tls(_tls_context(), server_hostname=_host(route), ssl_handshake_timeout=_HANDSHAKE_S)
    except (OSError, ValueError):
        return ProbeRoutesResponse.OUTCOME_NO_TLS
    finally:
        writer.close()
    return ProbeRoutesResponse.OUTCOME_REACHED


def _host(route: Route) -> str:
    """Return a host name that the proxy would send to the route's tasks."""
    replaced = (value for header, value in route.request_headers.items() if header.lower() == "host")
    return next(replaced, route.hosts[0]).partition(":")[0].replace("*", "any")


@cache
def _tls_context() -> ssl.SSLContext:
    """Accept what the proxy accepts: any certificate, and OpenSSL's ciphers."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_ciphers("DEFAULT")
    return context

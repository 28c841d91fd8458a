"""Problems of routes, of their certificates and of proxies. A route without tasks is its service's problem."""

from collections.abc import Iterator

from swarm_api.kinds import NODE, SERVICE
from swarm_api.overview_pb2 import SEVERITY_ERROR, SEVERITY_WARNING, Problem
from swarm_api.routes_pb2 import CertificateStatus, RouteStatus
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.certificates.status import certificate_statuses
from swarm_manager.core.overview.problems import Finding, Scope, found
from swarm_manager.core.overview.route_status import proxy_status, route_statuses
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.state.snapshot import View


def route_problems(view: View, now_ns: int) -> Iterator[Finding]:
    """Yield what needs a person."""
    table = route_table(view)
    closed = (route for route in table.routes.values() if route.closed)
    refused = {
        route.id: route for route in (*closed, *table.suspended, *(conflict.loser for conflict in table.conflicts))
    }
    for status in route_statuses(view, now_ns, lambda route: route.id in refused):
        if status.judgement.severity == SEVERITY_ERROR:
            title = f"{status.urls[0]} is not served"
            yield _finding("route_closed", title, status, refused[status.id], status.id)
    for route in table.routes.values():
        for certificate in certificate_statuses(view, route):
            if certificate.judgement.severity >= SEVERITY_WARNING:
                title = f"Certificate of {certificate.host}: {certificate.judgement.state}"
                yield _finding("route_certificate", title, certificate, route, certificate.host)
    if table.routes:
        yield from _proxy_problems(view)


def _finding(
    kind: str, title: str, status: RouteStatus | CertificateStatus, route: EffectiveRoute, cause: str
) -> Finding:
    problem = Problem(
        kind=kind,
        severity=status.judgement.severity,
        title=title,
        reason=status.judgement.reason,
        remedy=status.remedy,
        service_id=route.service_id,
    )
    return found(problem, Scope(SERVICE.noun, route.service), cause)


def _proxy_problems(view: View) -> Iterator[Finding]:
    """A node that is down has a problem of its own."""
    proxies = [proxy_status(view, node_id) for node_id in routing_nodes(view)]
    if not proxies:
        yield found(
            Problem(
                kind="proxy",
                severity=SEVERITY_ERROR,
                title="No node serves the routes",
                reason="No node meets the constraints for routing nodes.",
                remedy=Remedy(action="Label a node, or change the constraints."),
            )
        )
    for proxy in proxies:
        if proxy.judgement.severity == SEVERITY_ERROR:
            problem = Problem(
                kind="proxy",
                severity=SEVERITY_ERROR,
                title=f"The proxy on {proxy.node} is failing",
                reason=proxy.judgement.reason,
                remedy=Remedy(action="Run the doctor on the node."),
                node_id=proxy.node_id,
            )
            yield found(problem, Scope(NODE.noun, proxy.node))

"""Problems of routes, of their certificates and of proxies. A route without tasks is its service's problem."""

from collections.abc import Iterator

from swarm_api.alert_state_pb2 import RouteFault
from swarm_api.kinds import NODE, SERVICE, name_of
from swarm_api.overview_pb2 import SEVERITY_ERROR, SEVERITY_WARNING, Problem
from swarm_api.routes_pb2 import CertificateStatus, RouteStatus
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.certificates.status import certificate_statuses
from swarm_manager.core.overview.problems import Finding, Scope, found, sentence
from swarm_manager.core.overview.route_faults import DEGRADED, FAILING, SEVERITIES, UNREACHABLE, stored_faults
from swarm_manager.core.overview.route_status import proxy_status, route_statuses, why_hidden
from swarm_manager.core.routes.hidden import hidden_by
from swarm_manager.core.routes.names import urls_of
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.pauses import is_paused
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.routes.unenabled import WHAT_TO_WRITE, enabled_service, unenabled_hosts
from swarm_manager.core.state.snapshot import View

#: The kind of problem and the end of its title, by the state of a fault.
_OF_FAULTS = {
    UNREACHABLE: ("route_down", "is down"),
    FAILING: ("route_failing", "mostly answers with errors"),
    DEGRADED: ("route_degraded", "is degraded"),
}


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
    yield from _hidden_problems(view)
    yield from _unenabled_problems(view)
    for route_id, fault in sorted(stored_faults(view).items()):
        if route_id in table.routes and not is_paused(view, table.routes[route_id]):
            yield fault_finding(view, table.routes[route_id], fault)
    if table.routes:
        yield from _proxy_problems(view)


def fault_finding(view: View, route: EffectiveRoute, fault: RouteFault) -> Finding:
    """Return a route's fault as a problem. The routes of a service share its id, so they make one alert."""
    kind, what = _OF_FAULTS[fault.state]
    problem = Problem(
        kind=kind,
        severity=SEVERITIES[fault.state],
        title=f"{urls_of(route.route, route_table(view).config)[0]} {what}",
        reason=fault.reason,
        remedy=fault.remedy,
        service_id=route.service_id,
    )
    return found(problem, Scope(SERVICE.noun, route.service))


def _hidden_problems(view: View) -> Iterator[Finding]:
    table = route_table(view)
    for route_id in hidden_by(table):
        route = table.routes[route_id]
        if not route.closed:
            judgement, remedy = why_hidden(view, route)
            title = f"A route of {route.service} for {urls_of(route.route, table.config)[0]} is hidden"
            yield _finding("route_hidden", title, RouteStatus(judgement=judgement, remedy=remedy), route, route_id)


def _unenabled_problems(view: View) -> Iterator[Finding]:
    public = [(service, hosts) for service in view.route_services.values() if (hosts := unenabled_hosts(view, service))]
    if not public or enabled_service(view) is None:
        return
    for service, hosts in public:
        problem = Problem(
            kind="route_unenabled",
            severity=SEVERITY_WARNING,
            title=f"{hosts[0]} may not be meant to be public",
            reason=f"{name_of(service)} has a rule for Traefik without traefik.enable, which another service has.",
            remedy=Remedy(action=sentence(WHAT_TO_WRITE)),
            service_id=service.id,
        )
        yield found(problem, Scope(SERVICE.noun, name_of(service)))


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

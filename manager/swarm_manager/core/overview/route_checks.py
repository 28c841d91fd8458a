"""What `doctor` says of routes. A cluster without routes gets no check."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from swarm_api.doctor_pb2 import Check
from swarm_api.overview_pb2 import SEVERITY_ERROR, SEVERITY_OK
from swarm_api.routes_pb2 import CertificateStatus, RouteStatus

from swarm_manager.core.overview.problems import sentence
from swarm_manager.core.routes.nodes import is_routing, routing_nodes
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.snapshot import View


def proxy_ports(view: View, node_id: str) -> list[int]:
    """Return the ports on which the node should serve routes."""
    table = route_table(view)
    return [table.config.http_port, table.config.https_port] if table.routes and is_routing(view, node_id) else []


def proxy_checks(view: View, node_id: str) -> Iterator[Check]:
    """Yield what the node has reported about its proxy."""
    if not (ports := proxy_ports(view, node_id)):
        return
    if problem := view.nodes[node_id].description.proxy_problem:
        yield Check(subject=Check.SUBJECT_PORTS, result=Check.RESULT_FAILURE, finding=sentence(problem))
    else:
        yield _ok(Check.SUBJECT_PORTS, f"The proxy reports no problem with {ports[0]}/tcp and {ports[1]}/tcp.")


def route_checks(routes: Sequence[RouteStatus]) -> Iterator[Check]:
    """Yield whether the routes are served and have their certificates, for `check_list`."""
    for route in routes:
        is_about_certificate = any(route.judgement == certificate.judgement for certificate in route.certificates)
        if route.judgement.severity > SEVERITY_OK and not is_about_certificate:
            yield _problem(Check.SUBJECT_REACHABLE, route.urls[0], route)
    yield _ok(Check.SUBJECT_REACHABLE, "The routes of all running services are served.")
    certificates = {certificate.host: certificate for route in routes for certificate in route.certificates}
    for host, certificate in certificates.items():
        if certificate.judgement.severity > SEVERITY_OK:
            yield _problem(Check.SUBJECT_CERTIFICATE, host, certificate)
    if certificates:
        first_end = min(certificate.ends_at.ToDatetime() for certificate in certificates.values())
        yield _ok(Check.SUBJECT_CERTIFICATE, f"All are valid until {first_end:%Y-%m-%d %H:%M} UTC or later.")


def names_to_resolve(routes: Sequence[RouteStatus]) -> dict[str, str]:
    """Return the name to look up for each host. Browsers resolve names under `localhost` by themselves."""
    hosts = (host for route in routes for host in route.route.hosts if host.rpartition(".")[2] != "localhost")
    return {host: host.replace("*", "any-name") for host in hosts}


def dns_checks(view: View, resolved: Mapping[str, Collection[str] | None]) -> Iterator[Check]:
    """Yield whether the hosts lead to the cluster. None stands for a lookup that took too long.

    Nothing here is a failure, because visitors may have other name servers than the manager.
    """
    own = {view.nodes[node_id].status.address for node_id in routing_nodes(view)}
    if view.cluster is not None:
        own.update(floating.spec.address for floating in view.cluster.floating_addresses)
    for host, addresses in resolved.items():
        if addresses is None:
            finding = f"{host} was not resolved in time: check the manager's name server."
        elif not addresses:
            finding = f"{host} does not resolve: point it at the routing nodes in DNS."
        elif others := sorted(set(addresses) - own):
            finding = (
                f"{host} points to {', '.join(others)}, which the cluster does not know as a routing node: correct "
                "DNS, unless that is a node's other address or a load balancer."
            )
        else:
            continue
        yield Check(subject=Check.SUBJECT_DNS, result=Check.RESULT_WARNING, finding=finding)
    if resolved:
        yield _ok(Check.SUBJECT_DNS, "All host names point to routing nodes or floating addresses.")


def _ok(subject: Check.Subject.ValueType, finding: str) -> Check:
    return Check(subject=subject, result=Check.RESULT_OK, finding=finding)


def _problem(subject: Check.Subject.ValueType, name: str, status: RouteStatus | CertificateStatus) -> Check:
    judgement = status.judgement
    finding = f"{name}: {sentence(judgement.reason or judgement.state)} {sentence(status.remedy.cli)}".strip()
    result = Check.RESULT_FAILURE if judgement.severity == SEVERITY_ERROR else Check.RESULT_WARNING
    return Check(subject=subject, result=result, finding=finding)

"""Whether routes and proxies answer, why not, and what to do about it."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from swarm_api.addresses import join_address, split_address
from swarm_api.control_pb2 import ServiceProgress
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Task
from swarm_api.overview_pb2 import (
    SEVERITY_BUSY,
    SEVERITY_ERROR,
    SEVERITY_NONE,
    SEVERITY_OK,
    SEVERITY_WARNING,
    Judgement,
)
from swarm_api.routes_pb2 import ProxyStatus, RouteStatus, RouteTarget
from swarm_api.routing._auth_address import parse_auth_address
from swarm_api.routing.labels.options import with_hosts
from swarm_api.routing.text import without_hashes
from swarm_api.routing_pb2 import Route
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import NODE_STATE_READY, Remedy

from swarm_manager.core.certificates.status import certificate_statuses
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.overview.problems import sentence
from swarm_manager.core.overview.route_faults import SEVERITIES, Measure, probed_targets, stored_fault
from swarm_manager.core.routes.declared import EffectiveRoute, declared
from swarm_manager.core.routes.hidden import hidden_by
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.routes.names import urls_of
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.ownership import Conflict
from swarm_manager.core.routes.pauses import is_paused, pause_finding
from swarm_manager.core.routes.probes import Target
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.routes.targets import DEFAULT_WEIGHT, USUAL, host_endpoints, special_targets, tasks_of_route
from swarm_manager.core.schedule.pipeline import outgoing_task
from swarm_manager.core.state.objects import is_live, is_serving
from swarm_manager.core.state.snapshot import View

_Finding = tuple[Judgement, Remedy | None]

_AT_REST = frozenset({ServiceProgress.VERDICT_STOPPED, ServiceProgress.VERDICT_PAUSED})
_OTHER_HOST = Remedy(action="Choose another host name or path.", cli="choose another host name or path")
_OTHER_PRIORITY = Remedy(
    action="Raise its priority, or change that route.", cli="raise its priority, or change that route"
)
_OTHER_PORTS = Remedy(
    action="Remove that service's port, or serve routes on other ports.",
    cli="remove that service's port, or move the routes with 'swarm-cli route config --http-port N --https-port N'",
)
_OTHER_NODES = Remedy(
    action="Label a node, or change the constraints.",
    cli="label a node, or change them with 'swarm-cli route config --constraint'",
    rpc="UpdateCluster",
)
_DOCTOR = Remedy(action="Run the doctor on the routing nodes.", cli="'swarm-cli doctor' checks the routing nodes")
_of_proxies: Memo[list[_Finding]] = Memo()


def route_statuses(
    view: View, now_ns: int, wanted: Callable[[EffectiveRoute], bool] = lambda _: True, measure: Measure = stored_fault
) -> list[RouteStatus]:
    """Describe the wanted routes by host and path, including those that are declared but not served."""
    table = route_table(view)
    statuses = [route_status(view, route, now_ns, measure) for route in table.routes.values() if wanted(route)]
    for route in filter(wanted, table.suspended):
        reason = "A service publishes the port of the routes, so the cluster's proxy does not run."
        statuses.append(_described(view, route, (_error("not served", reason), _OTHER_PORTS)))
    for conflict in table.conflicts:
        route = replace(conflict.loser, route=with_hosts(conflict.loser.route, [conflict.host]))
        if wanted(route):
            statuses.append(_described(view, route, _of_conflict(conflict)))
    return sorted(statuses, key=lambda status: (status.route.hosts[:], status.route.path, status.id))


def route_status(view: View, route: EffectiveRoute, now_ns: int, measure: Measure = stored_fault) -> RouteStatus:
    """Describe a route of the table. Its judgement is the first of its most severe findings."""
    targets, certificates = route_targets(view, route), certificate_statuses(view, route)
    findings = list(_of_proxies.get((view.cluster, view.nodes), lambda: list(_proxy_findings(view))))
    probed = probed_targets(view, route, targets)
    is_hidden = route.id in hidden_by(route_table(view))
    fault = measure(view, route, probed + auth_targets(view, route), now_ns) if probed and not is_hidden else None
    if route.closed:
        findings.append((_error("closed", route.closed), _way_to_open(route)))
    elif is_paused(view, route):
        fault = None
    elif is_hidden:
        findings.append(why_hidden(view, route))
    elif route.service and not route.route.HasField("redirect") and not probed:
        findings.append(without_targets(view, route, now_ns))
    elif fault is not None:
        judgement = Judgement(severity=SEVERITIES[fault.state], state=fault.state, reason=fault.reason)
        findings.append((judgement, fault.remedy if fault.HasField("remedy") else None))
    findings += _auth_findings(view, route)
    findings += (
        (certificate.judgement, certificate.remedy if certificate.HasField("remedy") else None)
        for certificate in certificates
        if certificate.judgement.severity > SEVERITY_OK
    )
    serving: _Finding = Judgement(severity=SEVERITY_OK, state="serving"), None
    worst = max(findings, key=lambda finding: finding[0].severity, default=serving)
    paused = pause_finding(view, route)
    status = _described(view, route, paused if paused and worst[0].severity != SEVERITY_ERROR else worst)
    if fault is not None and status.judgement.severity != SEVERITY_ERROR:
        status.awaits_probe = SEVERITIES[fault.state] == SEVERITY_BUSY
    if route.takes_image_port and probed:
        _, status.route.port = split_address(probed[0].address)
    status.targets.extend(targets)
    status.certificates.extend(certificates)
    return status


def proxy_status(view: View, node_id: str) -> ProxyStatus:
    """Describe the proxy of a routing node."""
    node = view.nodes[node_id]
    if not route_table(view).routes:
        judgement = Judgement(severity=SEVERITY_NONE, state="off", reason="It starts with the first route.")
    elif node.status.state != NODE_STATE_READY:
        judgement = Judgement(severity=SEVERITY_WARNING, state="unknown", reason="The node is not connected.")
    elif node.description.proxy_problem:
        judgement = _error("failing", sentence(node.description.proxy_problem))
    else:
        judgement = Judgement(severity=SEVERITY_OK, state="serving")
    name = view.name_of_node(node_id)
    return ProxyStatus(node_id=node_id, node=name, address=node.status.address, judgement=judgement)


def _described(view: View, route: EffectiveRoute, finding: _Finding) -> RouteStatus:
    status = RouteStatus(
        id=route.id,
        urls=urls_of(route.route, route_table(view).config),
        service=route.service,
        stack=route.stack,
        source=route.source,
        route=without_hashes(route.route),
        judgement=finding[0],
        remedy=finding[1],
    )
    if route.route.HasField("error_page"):
        status.route.error_page.ClearField("content")
    if route.route.basic_auth.secret:  # the names in a secret are secret too
        status.route.basic_auth.ClearField("users")
    if route.is_from_label:
        status.warnings.extend(declared(view, view.services[route.service_id], with_labels=True).warnings)
    return status


def _of_conflict(conflict: Conflict) -> _Finding:
    if conflict.is_outbid:
        reason = f"Another namespace has {conflict.host}, for as long as its priority is higher."
        return Judgement(severity=SEVERITY_NONE, state="standby", reason=reason), None
    holder = "Another route has this path of" if conflict.is_about_path else "Another namespace has the host name"
    return _error("conflict", f"{holder} {conflict.host}."), _OTHER_HOST


def _error(state: str, reason: str) -> Judgement:
    return Judgement(severity=SEVERITY_ERROR, state=state, reason=reason)


def _proxy_findings(view: View) -> Iterator[_Finding]:
    proxies = [proxy_status(view, node_id).judgement for node_id in routing_nodes(view)]
    failing = [proxy.reason for proxy in proxies if proxy.severity == SEVERITY_ERROR]
    if not proxies:
        yield _error("no proxy", "No node meets the constraints for routing nodes."), _OTHER_NODES
    elif not any(proxy.severity == SEVERITY_OK for proxy in proxies):
        yield _error("no proxy", failing[0] if failing else "No routing node is connected."), _DOCTOR
    elif failing:
        connected = len(failing) + sum(proxy.severity == SEVERITY_OK for proxy in proxies)
        reason = f"The proxy has a problem on {len(failing)} of {connected} nodes that are up. {failing[0]}"
        yield Judgement(severity=SEVERITY_WARNING, state="degraded", reason=reason), _DOCTOR


def auth_targets(view: View, route: EffectiveRoute) -> list[Target]:
    """Return the tasks that get the questions of the route's forward authentication."""
    if not route.auth_service_id:
        return []
    port = parse_auth_address(route.route.forward_auth.address).port
    service = replace(route, id="", service_id=route.auth_service_id, shared_with=(), route=Route(port=port))
    return [target._replace(authenticates=True) for target in probed_targets(view, route, route_targets(view, service))]


def _auth_findings(view: View, route: EffectiveRoute) -> Iterator[_Finding]:
    if route.auth_service_id and not auth_targets(view, route):
        name = name_of(view.services[route.auth_service_id])
        reason = f"No task of its authentication service {name} is ready, so no request passes."
        remedy = Remedy(action="Look at that service's tasks.", cli=f"'swarm-cli service ps {name}' shows its tasks")
        yield _error("closed", reason), remedy


def _way_to_open(route: EffectiveRoute) -> Remedy:
    if not route.service:
        return Remedy(action="Turn the web page on.", cli="turn it on with 'swarm-cli cluster update --web on'")
    if secret := route.route.basic_auth.secret:
        cli = f"store an htpasswd file with 'swarm-cli secret update {secret} FILE'"
        return Remedy(action="Store an htpasswd file in the secret.", cli=cli, rpc="UpdateSecret", target=secret)
    return Remedy(action="Change the service, and deploy it again.", cli="change the service, and deploy it again")


def why_hidden(view: View, route: EffectiveRoute) -> tuple[Judgement, Remedy]:
    """Judge a route that no request can match."""
    table = route_table(view)
    first = table.routes[hidden_by(table)[route.id]]
    other = f"{'closed ' if first.closed else ''}route {first.route.hosts[0]}{first.route.path} of {first.service}"
    reason = f"No request can match it, because the {other} comes first."
    return Judgement(severity=SEVERITY_WARNING, state="hidden", reason=reason), _OTHER_PRIORITY


def without_targets(view: View, route: EffectiveRoute, now_ns: int) -> tuple[Judgement, Remedy]:
    """Judge a route whose service has no ready task."""
    state = progress(view, route.service_id, now_ns)
    reason = f"No task of {route.service} is ready. {sentence(state.reason)}".strip()
    remedy = Remedy(
        action="Look at the service's tasks.", cli=f"'swarm-cli service ps {route.service}' shows its tasks"
    )
    if state.verdict in _AT_REST or not state.wanted:
        return Judgement(severity=SEVERITY_NONE, state="stopped", reason=reason), remedy
    is_unready = any(is_wanted(task) and task.status.unready for task in tasks_of_route(view, route))
    severity = SEVERITY_BUSY if state.verdict == ServiceProgress.VERDICT_WAITING and not is_unready else SEVERITY_ERROR
    return Judgement(severity=severity, state="no targets", reason=reason), remedy


def _expected_to_serve(view: View, route: EffectiveRoute) -> list[Task]:
    """Return the route's tasks, without successors that wait for their turn, and lost tasks that have a stand-in."""
    tasks = [task for task in tasks_of_route(view, route) if is_wanted(task) and is_live(task)]
    stood_in_for = {task.replaces for task in tasks if task.stands_in}
    lost = {task.id for task in tasks if task.id in stood_in_for and view.node_is_gone(task.node_id)}
    return [task for task in tasks if task.id not in lost and outgoing_task(view, task) is None]


def route_targets(view: View, route: EffectiveRoute) -> list[RouteTarget]:
    """Return where the route's requests go, and the tasks that are not ready for them."""
    if route.closed or route.route.HasField("redirect"):
        return []
    special, ingress = special_targets(view).get(route.id, USUAL), view.ingress_network()
    targets = [
        RouteTarget(name="manager", node=view.name_of_node(node_id), address=address, serving=True)
        for node_id, address in sorted(special.managers.items())
    ]
    tasks = _expected_to_serve(view, route)
    on_hosts = host_endpoints(view)
    for task in sorted(tasks, key=lambda task: (task.slot, task.id)):
        node = view.name_of_node(task.node_id)
        target = RouteTarget(
            task_id=task.id, name=f"{name_of(view.services[task.service_id])}.{task.slot or node}", node=node
        )
        in_ingress = (joined.address for joined in task.networks if ingress and joined.network_id == ingress.id)
        ip = on_hosts[task.id].address if task.id in on_hosts else next(in_ingress, "")
        if ip:
            target.address = join_address(ip, special.ports.get(task.id, route.route.port))
            gets_requests = special.weights.get(task.id, DEFAULT_WEIGHT) > 0
            target.serving = gets_requests and is_serving(task) and not view.node_is_gone(task.node_id)
        targets.append(target)
    weights = [special.weights.get(target.task_id, DEFAULT_WEIGHT) if target.serving else 0 for target in targets]
    total = sum(weights) or 1
    for target, weight in zip(targets, weights, strict=True):
        target.share = weight / total
    return targets

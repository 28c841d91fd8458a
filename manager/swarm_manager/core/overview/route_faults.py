"""What the leader's probes say about a route, in words."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from math import inf

from swarm_api.addresses import split_address
from swarm_api.alert_state_pb2 import RouteFault
from swarm_api.defaults import USAGE_STEP_S
from swarm_api.kinds import name_of
from swarm_api.node_readings_pb2 import ProbeRoutesResponse
from swarm_api.overview_pb2 import SEVERITY_BUSY, SEVERITY_ERROR, SEVERITY_WARNING
from swarm_api.routes_pb2 import RouteTarget
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.orchestrate.readiness.proofs import is_overdue
from swarm_manager.core.overview.lost_nodes import needed_by, supplied_since_ns
from swarm_manager.core.overview.migrations import migrated_ns
from swarm_manager.core.overview.recent_deploys import with_recent_deploy
from swarm_manager.core.routes.probes import Evidence, Probes, Target
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

CHECKING, STARTING, DEGRADED, UNREACHABLE, FAILING = "checking", "starting", "degraded", "unreachable", "failing"
SEVERITIES = {
    CHECKING: SEVERITY_BUSY,
    STARTING: SEVERITY_BUSY,
    DEGRADED: SEVERITY_WARNING,
    UNREACHABLE: SEVERITY_ERROR,
    FAILING: SEVERITY_ERROR,
}
#: For how long a task that was never reached counts as starting: while it listens nowhere, and otherwise.
SLOW_START_NS, _START_NS = 300 * SECOND_NS, 60 * SECOND_NS
_REPORT_DELAY_S = 2 * USAGE_STEP_S  # a node counts for one step, and is asked within another
_NAMED = 5
_MAX_STORED = 100
_ALL_ADDRESSES = Remedy(action="Make the program listen on 0.0.0.0.", cli="make the program listen on 0.0.0.0")
_PROTOCOL = Remedy(action="Correct the route's protocol or port.", cli="correct the route's protocol or port")
_NETWORK = Remedy(
    action="Check the network between the nodes with the doctor.",
    cli="'swarm-cli doctor' checks the network between the nodes",
)

#: Says why a route with these targets does not count as serving, at a time of the cluster clock.
Measure = Callable[[View, EffectiveRoute, Sequence[Target], int], RouteFault | None]


def stored_faults(view: View) -> Mapping[str, RouteFault]:
    """Return the faults that a leader has committed, by route."""
    for alerting in view.alertings.values():
        return alerting.route_faults
    return {}


def stored_fault(view: View, route: EffectiveRoute, *_: object) -> RouteFault | None:
    """Measure a route by the state alone, as any manager can. That finds problems, but proves no success."""
    return stored_faults(view).get(route.id)


def forget_past_outages(probes: Probes, view: View, now_ns: int, now_s: float) -> None:
    """Drop the errors of all routes that are past. `now_s` is the clock of the probes."""
    routes = route_table(view).routes
    for route_id in probes.error_rates.keys() & routes.keys():
        forget_past_outage(probes, view, routes[route_id], now_ns, now_s)


def forget_past_outage(probes: Probes, view: View, route: EffectiveRoute, now_ns: int, now_s: float) -> None:
    """Drop a route's errors from before a service that it needs came back, or an update or a migration finished.

    A quiet site would stay `failing` until enough new requests had come.
    """
    if (rate := probes.error_rates.get(route.id)) and rate.is_high:
        since_ns = max((_mended_ns(view, key) for key in route.service_ids), default=0)
        rate.judge(now_s - (now_ns - since_ns) / SECOND_NS + _REPORT_DELAY_S, now_s)


def _mended_ns(view: View, service_id: str) -> int:
    if (service := view.services.get(service_id)) is None:
        return 0
    updates = (view.services[key].update_status for key in {service_id, *needed_by(view, service_id)})
    updated_ns = max(ns(update.completed_at) for update in updates)
    return max(supplied_since_ns(view, service_id), migrated_ns(view, service), updated_ns)


def faults_to_store(
    probes: Probes, view: View, targets: Mapping[str, Sequence[Target]], now_ns: int
) -> dict[str, RouteFault]:
    """Return the worst faults, given the targets by route. Without evidence, as after a failover, a fault stays."""
    faults, routes = {}, route_table(view).routes
    for route_id in filter(targets.get, targets):
        route = routes[route_id]
        fault = measured_fault(probes, view, route, targets[route_id], now_ns)
        if fault is not None and fault.state == CHECKING:
            fault = stored_fault(view, route)
        if fault is not None and fault.state != STARTING:
            faults[route_id] = fault
    worst_first = sorted(faults, key=lambda route_id: (-SEVERITIES[faults[route_id].state], route_id))
    return {route_id: faults[route_id] for route_id in worst_first[:_MAX_STORED]}


def probed_targets(view: View, route: EffectiveRoute, targets: Iterable[RouteTarget]) -> list[Target]:
    """Return those of the route's targets that get requests."""
    found = []
    for target in targets:
        if target.serving:
            node_id = view.tasks[target.task_id].node_id if target.task_id else ""
            found.append(Target(route.id, target.address, f"{target.name} on {target.node}", target.task_id, node_id))
    return found


def measured_fault(
    probes: Probes, view: View, route: EffectiveRoute, targets: Sequence[Target], now_ns: int
) -> RouteFault | None:
    """Return why a route with these targets does not count as serving, or None if it does."""
    own = [target for target in targets if not target.authenticates]
    asked = [target for target in targets if target.authenticates]
    faults = [_fault_of(probes, view, route, own, now_ns)]
    if asked:
        service = replace(route, id="", service=name_of(view.services[route.auth_service_id]))
        if fault := _fault_of(probes, view, service, asked, now_ns):
            fault.reason = f"It asks {service.service} for authentication. {fault.reason}"
            is_cause = fault.state == UNREACHABLE  # of the route's 5xx
            faults.insert(0 if is_cause else 1, fault)
    return max(filter(None, faults), key=lambda fault: SEVERITIES[fault.state], default=None)


def _fault_of(
    probes: Probes, view: View, route: EffectiveRoute, targets: Sequence[Target], now_ns: int
) -> RouteFault | None:
    known = {target: probes.evidence[target] for target in targets if target in probes.evidence}
    failed = [target for target, evidence in known.items() if evidence.repeated_failures]
    broken = [target for target in failed if not _is_starting(view, target, known[target], now_ns)]
    if any(map(_accepts_connections, known.values())):
        if route.id in probes.error_rates and probes.error_rates[route.id].is_high:
            fault = RouteFault(state=FAILING, reason="Many of its recent answers were 5xx.", remedy=_read_logs(route))
            return with_recent_deploy(view, route.service_id, fault, stored_fault(view, route), now_ns)
        return _explained(DEGRADED, view, route, broken[0], known[broken[0]]) if broken else None
    if broken and len(failed) == len(targets):
        return _explained(UNREACHABLE, view, route, broken[0], known[broken[0]])
    if failed and not broken:
        return _explained(STARTING, view, route, failed[0], known[failed[0]])
    return RouteFault(state=CHECKING, reason="No routing node has confirmed yet that it reaches a task.")


def _accepts_connections(evidence: Evidence) -> bool:
    return evidence.is_reached or (evidence.reached_s > -inf and not evidence.repeated_failures)


def _is_starting(view: View, target: Target, evidence: Evidence, now_ns: int) -> bool:
    if not target.task_id or evidence.reached_since_s < inf or is_overdue(view.tasks[target.task_id]):
        return False
    running_ns = now_ns - ns(view.tasks[target.task_id].status.running_since)
    return running_ns < (SLOW_START_NS if evidence.listeners == [] else _START_NS)


def _explained(state: str, view: View, route: EffectiveRoute, target: Target, evidence: Evidence) -> RouteFault:
    failures = evidence.repeated_failures
    outcomes = {failure.outcome for failure in failures.values()}
    _, port = split_address(target.address)
    if evidence.is_reached or outcomes == {ProbeRoutesResponse.OUTCOME_UNANSWERED}:
        nodes = _some(sorted(map(view.name_of_node, failures)))
        reason = f"Port {port} of {target.name} cannot be reached from {nodes}."
        return RouteFault(state=state, reason=reason, remedy=_NETWORK)
    if ProbeRoutesResponse.OUTCOME_NO_TLS in outcomes:
        reason = f"The TLS handshake with port {port} of {target.name} fails."
        return RouteFault(state=state, reason=reason, remedy=_PROTOCOL)
    if ProbeRoutesResponse.OUTCOME_ONLY_TLS in outcomes:
        reason = f"Port {port} of {target.name} takes only HTTPS, but gets plain HTTP."
        return RouteFault(state=state, reason=reason, remedy=_PROTOCOL)
    cause, remedy = _why_refused(route, target, port, evidence.listeners)
    refuses = "accepts no connections yet" if state == STARTING else "refuses connections"
    reason = f"Port {port} of {target.name} {refuses}. {cause}".strip()
    return RouteFault(state=state, reason=reason, remedy=remedy)


def _why_refused(
    route: EffectiveRoute, target: Target, port: int, listeners: Sequence[str] | None
) -> tuple[str, Remedy]:
    bound = []
    for listener in listeners or ():
        with suppress(ValueError):  # whatever a node says
            host, number = split_address(listener)
            bound.append((ip_address(host), number))
    at_port = [address for address, number in bound if number == port]
    if listeners is None or any(address.version == 4 and address.is_unspecified for address in at_port):
        return "", _read_logs(route)
    if at_port:
        return f"The task listens there only on {_some([str(address) for address in at_port])}.", _ALL_ADDRESSES
    if ports := sorted({number for address, number in bound if not address.is_loopback}):
        which = f"port {ports[0]}" if len(ports) == 1 else "one of these ports"
        advice = f"{which} in {'the labels or variables of ' if route.is_from_label else ''}the route"
        if target.authenticates:
            advice = f"{which} in the address of the forward authentication"
        cause = f"The task listens on {_some([str(number) for number in ports])}."
        return cause, Remedy(action=f"Name {advice}.", cli=f"name {advice}")
    if bound:
        return f"The task listens only on port {bound[0][1]} of {bound[0][0]}.", _ALL_ADDRESSES
    return "The task listens on no port.", _read_logs(route)


def _read_logs(route: EffectiveRoute) -> Remedy:
    if not route.service:
        return Remedy(action="Run the doctor on the managers.", cli="'swarm-cli doctor' checks the managers")
    return Remedy(action="Read the service's log.", cli=f"'swarm-cli service logs {route.service}' shows its log")


def _some(names: Sequence[str]) -> str:
    return ", ".join(names[:_NAMED]) + (" and others" if len(names) > _NAMED else "")

"""Conclusions about a trace's destination, from the state and from what the source's node found."""

from collections.abc import Collection, Sequence

from swarm_api.addresses import join_address
from swarm_api.naming import MTU_OPTION
from swarm_api.objects_pb2 import Network, Service, Task
from swarm_api.spec.networks import is_network, shared_service
from swarm_api.states import is_wanted, message_of
from swarm_api.text.enums import label
from swarm_api.text.similar_names import did_you_mean
from swarm_api.trace_pb2 import NameLookup, Probe, TraceStep, VirtualIpState
from swarm_api.types_pb2 import TaskState

from swarm_manager.relay.trace.scope import Scope
from swarm_manager.store.lookup import first_few

NAME, NETWORK, VIP = TraceStep.STAGE_NAME, TraceStep.STAGE_NETWORK, TraceStep.STAGE_VIP
ENDPOINT, TUNNEL, ADDRESS = TraceStep.STAGE_ENDPOINT, TraceStep.STAGE_TUNNEL, TraceStep.STAGE_ADDRESS
RULES, PORT = TraceStep.STAGE_RULES, TraceStep.STAGE_PORT


def ok(stage: TraceStep.Stage.ValueType, finding: str) -> TraceStep:
    """A stage that is in order."""
    return TraceStep(stage=stage, result=TraceStep.RESULT_OK, finding=finding)


def warning(stage: TraceStep.Stage.ValueType, finding: str, remedy: str = "") -> TraceStep:
    """A stage that traffic passes, though something is wrong or was not checked."""
    return TraceStep(stage=stage, result=TraceStep.RESULT_WARNING, finding=finding, remedy=remedy)


def broken(stage: TraceStep.Stage.ValueType, finding: str, remedy: str) -> TraceStep:
    """A stage at which traffic fails."""
    return TraceStep(stage=stage, result=TraceStep.RESULT_BROKEN, finding=finding, remedy=remedy)


def is_broken(step: TraceStep) -> bool:
    """Whether traffic fails at this step."""
    return step.result == TraceStep.RESULT_BROKEN


def self_repair(node: str) -> str:
    """The remedy for what a node's worker maintains."""
    return f"The node repairs this within a minute; if it does not, 'swarm-cli node logs {node}' says why."


def lower_mtu(probe: Probe) -> str:
    """The remedy for large packets that an overlay network loses."""
    option = f"--opt {MTU_OPTION}={probe.largest_ping_bytes}"
    return f"Raise the MTU of the path between the nodes, or create the network with '{option}'."


def is_answered(probe: Probe) -> bool:
    """Whether any packet got there and back."""
    return bool(probe.largest_ping_bytes) or probe.connection in (Probe.CONNECTION_ACCEPTED, Probe.CONNECTION_REFUSED)


def loses_large_packets(probe: Probe) -> bool:
    """Whether small packets arrive, and the largest that the container sends do not."""
    return 0 < probe.largest_ping_bytes < probe.mtu


def works(probe: Probe) -> bool:
    """Whether the probe found nothing wrong."""
    connects = probe.connection in (Probe.CONNECTION_NOT_TRIED, Probe.CONNECTION_ACCEPTED)
    return connects and is_answered(probe) and not loses_large_packets(probe)


def of_name(scope: Scope, name: str, found: NameLookup) -> TraceStep:
    """What a name means; without an address, why."""
    silent = f"no answer comes from the name server {' or '.join(found.silent_servers)}"
    open_dns = f"Let containers reach port 53 of their name servers in the firewall of {scope.node(scope.source)}."
    if found.addresses:
        meaning = f"{name} is {first_few(sorted(found.addresses))} (answer from {found.source})"
        return warning(NAME, f"{meaning}, but {silent}.", open_dns) if found.silent_servers else ok(NAME, f"{meaning}.")
    meant = scope.services_meant(name)
    near = [service for service in meant if any(map(scope.is_joined, scope.networks(service)))]
    if meant and not near:
        if host := shared_service(meant[0].spec.task):
            return broken(NAME, f"{name} has no name of its own: it shares the network of {host}.", f"Use {host}.")
        return not_shared(scope, f"service {meant[0].spec.annotations.name}", scope.networks(meant[0]))
    if not found.source:
        return broken(NAME, f"{name} cannot be looked up: {silent}.", open_dns)
    if near:
        return _of_unanswered_service(scope, name, near)
    outside = "no name server outside answers for it" if found.server_failed else "it has no address outside"
    return broken(
        NAME,
        f"{name} has no address in the networks of {scope.task(scope.source)}, and {outside}.",
        f"Check the name{did_you_mean(name, scope.service_names()) or ', and the name servers of the node or --dns.'}",
    )


def _of_unanswered_service(scope: Scope, name: str, services: Sequence[Service]) -> TraceStep:
    names = sorted(service.spec.annotations.name for service in services)
    if len(services) > 1:
        return broken(NAME, f"{name} could mean {first_few(names)}, and has no address.", "Use the full name.")
    shared = list(filter(scope.is_joined, scope.networks(services[0])))
    if scope.ipv6 and not any(network.ipv6_subnet for network in shared):
        remedy = "Use IPv4, or a network that was created with --ipv6."
        return broken(NETWORK, f"{name} is in {scope.network(shared[0])}, which has no IPv6.", remedy)
    if is_broken(endpoints := of_endpoints(scope, names[0], scope.tasks(services[0]))):
        return endpoints
    return broken(
        NAME,
        f"{name} has no address, though tasks of {names[0]} serve.",
        f"Use the name {names[0]}, or a slot that runs: see 'swarm-cli service ps {names[0]}'.",
    )


def not_shared(scope: Scope, what: str, networks: list[Network]) -> TraceStep:
    """The source is in none of the networks that would lead to `what`."""
    own, names = scope.source.service_annotations.name, scope.nameable(networks)
    remedy = "Add both services to one network, with 'swarm-cli service update --network-add'."
    if modes := [one.target for one in scope.source.spec.networks if not is_network(one.target)]:
        remedy = f"Give service {own} a network that leads there, in place of '{modes[0]}'."
    elif names:
        remedy = f"Run 'swarm-cli service update --network-add {names[0]} {own}'."
    return broken(NETWORK, f"{scope.task(scope.source)} shares no network with {what}.", remedy)


def of_virtual_ip(scope: Scope, address: str, wanted: Collection[str], state: VirtualIpState) -> TraceStep:
    """Whether the source's node balances a virtual IP over exactly the `wanted` addresses."""
    node = scope.node(scope.source)
    if state.missing:
        return broken(VIP, f"Node {node} lacks {' and '.join(state.missing)}.", self_repair(node))
    finding = f"Node {node} sends connections for {address} to {first_few(list(state.targets)) or 'no task'}"
    if set(state.targets) == set(wanted):
        return ok(VIP, f"{finding}.")
    verdict = warning if state.targets else broken  # the node may be a moment behind or ahead of the state
    return verdict(VIP, f"{finding}, but those that serve are {first_few(sorted(wanted))}.", self_repair(node))


def of_failing_virtual_ip(scope: Scope, address: str, probe: Probe) -> TraceStep:
    """All endpoints passed their probes, and their virtual IP did not."""
    if loses_large_packets(probe):
        finding = f"Packets of {probe.largest_ping_bytes} bytes pass {address}, but those of {probe.mtu} are lost."
        return broken(VIP, finding, lower_mtu(probe))
    remedy = f"Look for rules of other programs that match it, in the container and on {scope.node(scope.source)}."
    return broken(VIP, f"The tasks answer at their own addresses, but not at {address}.", remedy)


def of_endpoints(scope: Scope, service: str, tasks: Sequence[Task]) -> TraceStep:
    """Which of these tasks of a service receive traffic, and why the others do not."""
    if not tasks:
        return broken(ENDPOINT, f"Service {service} has no tasks.", f"Run 'swarm-cli service scale {service}=1'.")
    serving = [scope.task(task) for task in tasks if scope.serves(task)]
    waiting = [task for task in tasks if is_wanted(task) and not scope.serves(task)]
    advice = f"See 'swarm-cli service ps {service}' and 'swarm-cli service logs {service}'."
    if serving:
        finding = f"Running and healthy: {first_few(serving)}"
        return (
            warning(ENDPOINT, f"{finding}; {_state(scope, waiting[0])}.", advice)
            if waiting
            else ok(ENDPOINT, f"{finding}.")
        )
    latest = max(tasks, key=lambda task: (bool(task.node_id), is_wanted(task), task.meta.version.index))
    if scope.is_down(latest):
        advice = f"Bring the node back, or let the service run elsewhere: see 'swarm-cli service ps {service}'."
    return broken(ENDPOINT, f"No healthy task is there: {_state(scope, latest)}.", advice)


def _state(scope: Scope, task: Task) -> str:
    if scope.is_down(task):
        return f"the node of {scope.task(task)} is down"
    why = (task.status.err or message_of(task.status)).rstrip(".")
    return f"{scope.task(task)} is {label(TaskState, task.status.state)}" + (f" ({why})" if why else "")


def of_other_address(scope: Scope, address: str, port: int, probe: Probe) -> TraceStep:
    """How an address answers of which nothing else is known."""
    if not probe.mtu:
        remedy = "Add the service to a network that leads there; internal networks lead nowhere else."
        return broken(NETWORK, f"{scope.task(scope.source)} has no route to {address}.", remedy)
    if not is_answered(probe) and scope.is_own_node_by_macvlan(address):
        finding = f"{address} is the task's own node, which the kernel lets no container reach by macvlan."
        return broken(ADDRESS, finding, "Use another node, or reach services by name in an overlay network.")
    if not is_answered(probe):
        remedy = "Check the address, the firewalls on the way, and that the task is not only in internal networks"
        return broken(
            ADDRESS, f"{address} does not answer.", remedy + ("." if port else "; if it ignores pings, give a port.")
        )
    target = join_address(address, port)
    if probe.connection == Probe.CONNECTION_REFUSED:
        return broken(PORT, f"{target} refuses connections.", "Check the port, and that the program there runs.")
    if probe.connection == Probe.CONNECTION_UNANSWERED:
        return broken(
            RULES, f"{target} answers pings, but no connection.", "Open the port in the firewalls on the way."
        )
    stage, finding = (PORT, f"{target} accepts connections") if port else (ADDRESS, f"{address} answers pings")
    if loses_large_packets(probe):  # many hosts ignore large pings
        return warning(
            stage, f"{finding}, but ignores pings of {probe.mtu} bytes.", "If transfers hang, lower the MTU."
        )
    return ok(stage, f"{finding}.")

"""Warnings about what needs a person's attention: certificates, clocks, ports, managers that do not answer."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from swarm_api.defaults import CERTIFICATE_VALIDITY_S
from swarm_api.kinds import NETWORK
from swarm_api.naming import node_name
from swarm_api.node_claims import own_hostname, unaccepted
from swarm_api.objects_pb2 import Cluster, Node, Service
from swarm_api.releases import RELEASE
from swarm_api.security.renewal import overdue_warning
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.spec.validation_network import is_encrypted
from swarm_api.states import has_left, quorum_of
from swarm_api.text.durations import duration
from swarm_api.types_pb2 import NodeRole, NodeState, PortConfig

from swarm_manager.core.certificates.web_page import about_web_certificate
from swarm_manager.core.cluster.api_ports import FailedCalls, closed_successors, failed_calls
from swarm_manager.core.cluster.hidden_clients import about_return_path
from swarm_manager.core.cluster.lost_quorum import OWN_DATA_COMMAND, certificate_has_ended, locked_out, names_of
from swarm_manager.core.cluster.machine_copies import about_copy
from swarm_manager.core.cluster.mass_silence import about_held_nodes
from swarm_manager.core.cluster.quorum import Health, dead_to_remove
from swarm_manager.core.cluster.upgrade import is_finalized, nodes_behind
from swarm_manager.core.port_ledger import cluster_ports, listening_node, purpose
from swarm_manager.core.quotas import about_state_size
from swarm_manager.core.rehearsal import (
    REHEARSAL,
    is_rehearsal,
)
from swarm_manager.core.state.derived import Excerpts
from swarm_manager.core.state.objects import port_key, port_text, published_ports
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import duration_ns, ns

LONG_ROTATION_S = 600.0  # it takes seconds when all nodes are up
MIN_SILENCE_S = 10.0  # a manager that restarts needs no warning


@dataclass(frozen=True, slots=True)
class Clocks:
    """What the leader knows of wall clocks that are not right."""

    nodes_ahead_s: Mapping[str, float] = field(default_factory=dict)  # of the leader's; only those that differ
    step_s: float = 0.0  # by which the leader's own was set forward lately
    step_ago_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Problem:
    """One thing that needs a person's attention."""

    kind: str  # for metrics: the same word whatever the sentence says
    text: str
    node_id: str = ""  # empty: it is about the cluster


def port_warnings(view: View, services: Iterable[Service]) -> Iterator[str]:
    """The sentences of `port_conflicts`."""
    return (text for _, text in port_conflicts(view, services))


def port_conflicts(view: View, services: Iterable[Service]) -> Iterator[tuple[Service, str]]:
    """A sentence for each port of these services that the cluster or a program on a node needs.

    New ports of this kind are refused; services keep those that they had.
    """
    of_cluster = cluster_ports(view)
    for service in services:
        ports = published_ports(service)
        ports |= {port_key(port): port for port in ports_to_publish(service.spec.endpoint) if port.published_port}
        for _, port in sorted(ports.items()):
            if service.pending_delete:
                continue
            name = service.spec.annotations.name
            target = port_text(port, target=True)
            command = f"swarm-cli service update --publish-rm {target} --publish-add PORT:{target} {name}"
            remedy = f"publish another port with '{command}'"
            if use := purpose(view, port, of_cluster):
                yield service, f"Service {name} publishes port {port_text(port)}, which is {use}: {remedy}."
            elif (
                port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS
                and not port.force
                and (node := listening_node(view, port)) is not None
            ):
                yield (
                    service,
                    (
                        f"Service {name} publishes port {port_text(port)}, so a program on node {node_name(node)} that "
                        f"listens on it gets no connections: stop the program, or {remedy}."
                    ),
                )


def node_warnings(view: View, members: Iterable[Health], now_ns: int, clocks: Clocks = Clocks()) -> dict[str, str]:
    """The warnings about single nodes, by node id; `now_ns` is the wall clock."""
    found: dict[str, str] = {}
    for problem in _of_nodes(view, list(members), now_ns, clocks):
        found[problem.node_id] = " ".join(filter(None, (found.get(problem.node_id), problem.text)))
    return found


def cluster_warnings(view: View, members: Iterable[Health], now_ns: int, clocks: Clocks = Clocks()) -> list[str]:
    """All warnings, those about nodes with the node's name."""
    known = list(members)
    about = node_warnings(view, known, now_ns, clocks)
    texts = [f"Node {view.name_of_node(node_id)}: {text}" for node_id, text in sorted(about.items())]
    return [*texts, *(problem.text for problem in _of_cluster(view, known, now_ns, clocks))]


def problems(view: View, members: Iterable[Health], now_ns: int, clocks: Clocks = Clocks()) -> Iterator[Problem]:
    """What all warnings are about, one by one."""
    known = list(members)
    yield from _of_nodes(view, known, now_ns, clocks)
    yield from _of_cluster(view, known, now_ns, clocks)


_always_encrypted = Excerpts(NETWORK, lambda network: is_encrypted(None, network) or None)


def _encrypts(view: View) -> bool:
    if view.cluster is not None and view.cluster.spec.encrypted_overlays:
        return any(is_encrypted(view.cluster, network) for network in view.networks.values())
    return bool(_always_encrypted.of(view))


def _of_nodes(view: View, members: list[Health], now_ns: int, clocks: Clocks) -> Iterator[Problem]:
    locked_out_ids = locked_out(view, (member.node_id for member in members if member.voter), now_ns)
    missing = [member for member in members if member.unreachable_s > MIN_SILENCE_S]
    silent = {member.node_id: member.unreachable_s for member in missing if not is_linked(member)}
    behind = {member.node_id: member.unreachable_s for member in missing if is_linked(member)}
    expired = {member.node_id for member in members if certificate_has_ended(view, member.node_id, now_ns)}
    # Their calls fail whatever the firewalls do.
    calls = failed_calls([replace(member, report=None) if member.node_id in expired else member for member in members])
    voters = [member for member in members if member.voter]
    has_quorum = sum(member.is_reachable for member in voters) >= quorum_of(len(voters))
    encrypts = _encrypts(view)
    managers = filter(None, (view.nodes.get(member.node_id) for member in voters))
    demoted = {node.id for node in managers if node.spec.role == NodeRole.NODE_ROLE_WORKER}
    for node in view.nodes.values():
        is_ready = node.status.state == NodeState.NODE_STATE_READY
        texts = [
            ("certificate", _about_certificate(view, node, now_ns, locked_out_ids)),
            ("machine_changed", _about_claims(node)),
            ("machine_copied", about_copy(node, now_ns)),
            ("clock", _about_clock(clocks.nodes_ahead_s.get(node.id, 0.0))),
            ("encryption", encryption_error(node) if encrypts else ""),
            *(("network", text) for text in node.description.network_problems if is_ready),
            ("return_path", about_return_path(view, node) if is_ready else ""),
            ("log_drain", _about_log_drain(node) if is_ready else ""),
            ("manager_stopped", _about_stopped_manager(node) if is_ready else ""),
            ("web_port", node.description.web_problem if is_ready and node.manager_address else ""),
            ("manager_unreachable", _about_silence(silent.get(node.id, 0.0), has_quorum=has_quorum)),
            ("manager_behind", _about_lag(node, behind[node.id]) if node.id in behind else ""),
            ("manager_port", _about_calls(view, node, calls)),
            ("manager_demoted", _about_demotion(view, members, demoted) if node.id in demoted else ""),
        ]
        for kind, text in texts:
            if text:
                yield Problem(kind, text, node.id)


def _of_cluster(view: View, members: list[Health], now_ns: int, clocks: Clocks) -> Iterator[Problem]:
    if is_rehearsal(view):
        yield Problem("rehearsal", REHEARSAL)
    yield from (Problem("quorum", text) for text in _about_quorum(members))
    yield from (Problem("manager_dead", text) for text in _about_autopilot(view, members))
    yield from (Problem("mass_silence", text) for text in about_held_nodes(view))
    yield from (Problem("clock", text) for text in _about_step(clocks))
    yield from (Problem("ca_rotation", text) for text in _about_ca(view, now_ns))
    yield from (Problem("web_certificate", text) for text in about_web_certificate(view, now_ns / 1e9))
    yield from (Problem("state_size", text) for text in about_state_size(view))
    if view.nodes and not is_finalized(view) and not nodes_behind(view):
        text = f"All nodes run Raftswarm {RELEASE}: 'swarm-cli cluster finalize' turns on its features permanently."
        yield Problem("upgrade", text)


def _about_stopped_manager(node: Node) -> str:
    problem = node.description.manager_problem
    return problem and f"Its manager does not run. {problem}"


def _about_log_drain(node: Node) -> str:
    problem = node.description.log_drain_problem.removesuffix(".")
    return problem and f"{problem}: see 'swarm-cli cluster log-drain status'."


def _about_silence(unreachable_s: float, *, has_quorum: bool) -> str:
    if not unreachable_s:
        return ""
    remedy = "bring it back"
    if has_quorum:
        remedy += ", or replace it (promote another node, then demote this one)"
    return f"Its manager has been unreachable for {duration(unreachable_s)}: {remedy}."


def is_linked(member: Health) -> bool:
    """Return whether the member has had its link for longer than it needs to catch up after a restart."""
    return member.linked_s > MIN_SILENCE_S


def _about_lag(node: Node, behind_s: float) -> str:
    name = node_name(node)
    return (
        f"Its manager runs, but has not followed the leader for {duration(behind_s)} and does not count: "
        f"if 'swarm-cli doctor --node {name}' finds no cause, run 'swarm-cli node demote {name}' and then 'swarm-cli "
        f"node promote {name}'."
    )


def _about_calls(view: View, node: Node, calls: FailedCalls) -> str:
    if node.id in calls.closed_to:
        callers = names_of(view, calls.closed_to[node.id])
        cause = f"Its manager takes part in Raft, but {callers} cannot call its API at {node.manager_address}"
    elif node.id in calls.cut_off_from:
        called = names_of(view, calls.cut_off_from[node.id])
        cause = f"Its manager takes part in Raft, but cannot call the API of {called}"
    else:
        return ""
    return f"{cause}: 'swarm-cli doctor' checks the firewalls and the MTU between them."


def _about_demotion(view: View, members: Sequence[Health], demoted: Collection[str]) -> str:
    closed = closed_successors(members, demoted)
    if not closed:
        return ""
    return (
        f"A demoted leader goes on leading while the API port of {names_of(view, closed)} is closed: "
        "open it, or promote another node."
    )


def _about_ca(view: View, now_ns: int) -> Iterator[str]:
    if view.cluster is None or not view.cluster.root_ca.HasField("rotation"):
        return
    since_s = (now_ns - ns(view.cluster.root_ca.rotation.started_at)) / 1e9
    if since_s > LONG_ROTATION_S:
        yield (
            f"The CA has been in replacement for {duration(since_s)}, and the old one is still trusted: 'swarm-cli ca "
            "status' shows which nodes that waits for."
        )


def remove_dead_after_s(cluster: Cluster | None) -> float:
    """How long a manager must be dead before the leader removes it; 0: it is never removed."""
    return duration_ns(cluster.spec.remove_dead_managers_after) / 1e9 if cluster is not None else 0.0


def _about_certificate(view: View, node: Node, now_ns: int, locked_out_ids: list[str]) -> str:
    if not node.HasField("certificate_ends"):
        return ""
    left_s = (ns(node.certificate_ends) - now_ns) / 1e9
    if node.id in locked_out_ids:
        return f"Its certificate has ended: run '{OWN_DATA_COMMAND}' on it."
    if left_s <= 0:
        when = ", once the managers have new ones" if locked_out_ids else ""
        return f"Its certificate has ended: run 'swarm-cli rejoin --token TOKEN' on it{when}."
    configured_ns = duration_ns(view.cluster.spec.certificate_validity) if view.cluster is not None else 0
    return overdue_warning("Its", left_s, configured_ns / 1e9 or CERTIFICATE_VALIDITY_S)


def _about_claims(node: Node) -> str:
    """What the machine says of itself and placement does not believe."""
    if has_left(node) or node.HasField("former_spec"):
        return ""
    name = node_name(node)
    if changes := ", ".join(unaccepted(node)):
        return (
            f"Its machine reports {changes}, which placement does not use: if you changed the machine, run 'swarm-cli "
            f"node update --accept {name}'."
        )
    if node.spec.hostname and node.spec.hostname == own_hostname(node):
        return (
            f"Another node has the host name {node.accepted.hostname}, too: choose one with 'swarm-cli node update "
            f"--hostname NAME {name}'."
        )
    return ""


def encryption_error(node: Node) -> str:
    """Why a node that is ready cannot take part in encrypted networks; empty: it can."""
    if node.status.state != NodeState.NODE_STATE_READY or node.description.overlay_key:
        return ""
    reason = node.description.overlay_key_error or "Its Raftswarm is too old: update it."
    return f"It cannot take part in encrypted networks. {reason}"


def _about_clock(ahead_s: float) -> str:
    if not ahead_s:
        return ""
    direction = "ahead of" if ahead_s > 0 else "behind"
    return (
        f"Its clock is {duration(abs(ahead_s))} {direction} the leading manager's: check the time synchronization of "
        "both (chrony, systemd-timesyncd)."
    )


def _about_step(clocks: Clocks) -> Iterator[str]:
    if clocks.step_s:
        direction = "forward" if clocks.step_s > 0 else "back"
        yield (
            f"The leading manager's clock went {direction} by {duration(abs(clocks.step_s))} "
            f"{duration(clocks.step_ago_s)} ago: it was set, or differs from the last leader's. Scheduled jobs follow "
            "it, everything else continues as before; check the time synchronization of the managers."
        )


def _about_quorum(members: list[Health]) -> Iterator[str]:
    voters = [member for member in members if member.voter]
    reachable = sum(member.is_reachable for member in voters)
    if len(voters) == 2:
        yield "There are two managers, and both must live: promote a third, or demote one."
    elif len(voters) > 2 and reachable == quorum_of(len(voters)):
        yield f"No other manager may fail: {reachable} of {len(voters)} are reachable, and that is just a quorum."


def _about_autopilot(view: View, members: list[Health]) -> Iterator[str]:
    after_s = remove_dead_after_s(view.cluster)
    if after_s:
        for node_id, reason in dead_to_remove(members, after_s).kept:
            yield f"Manager {view.name_of_node(node_id)} is dead and is not removed: {reason}."

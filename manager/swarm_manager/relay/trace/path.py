"""Conclusions about the path from a trace's source to one task, from a probe and from the kernels at both ends."""

from collections.abc import Iterator
from dataclasses import dataclass

from swarm_api.addresses import join_address, split_address
from swarm_api.objects_pb2 import Network, Task
from swarm_api.trace_pb2 import PathEndState, Probe, TraceStep

from swarm_manager.relay.trace.scope import Scope
from swarm_manager.relay.trace.steps import (
    ADDRESS,
    PORT,
    RULES,
    TUNNEL,
    broken,
    is_answered,
    is_broken,
    loses_large_packets,
    lower_mtu,
    ok,
    self_repair,
)
from swarm_manager.store.lookup import first_few

_ENGINES_RESOLVER = "127.0.0.11"  # listens in every container
_ANY_IPV4, _ANY_IPV6 = "0.0.0.0", "::"  # noqa: S104 - compared, not bound


@dataclass(frozen=True)
class Path:
    """All that was found between the source (`near`) and the task `target` (`far`)."""

    scope: Scope
    network: Network
    target: Task
    port: int
    probe: Probe
    near: PathEndState
    far: PathEndState

    def steps(self) -> Iterator[TraceStep]:
        """A step for each stage, up to the first that is broken."""
        for stage in (self._tunnel, self._address, self._rules, *([self._port] if self.port else [])):
            yield (step := stage())
            if is_broken(step):
                return

    @property
    def _ends(self) -> tuple[tuple[Task, PathEndState], ...]:
        return (self.scope.source, self.near), (self.target, self.far)

    def _tunnel(self) -> TraceStep:
        scope, probe = self.scope, self.probe
        here, there = scope.node(scope.source), scope.node(self.target)
        if scope.source.node_id == self.target.node_id:
            return ok(TUNNEL, f"None is needed: both tasks are on {here}.")
        for node, state in ((here, self.near), (there, self.far)):
            if state.missing_in_tunnel:
                return broken(TUNNEL, f"Node {node} lacks {' and '.join(state.missing_in_tunnel)}.", self_repair(node))
        udp = f"{scope.tunnel_port(self.network)}/udp"
        tunnel = f"{'WireGuard' if scope.is_encrypted(self.network) else 'VXLAN'} ({udp}) between {here} and {there}"
        if not is_answered(probe) and not self.near.gateway_answers:
            nodes = "though the nodes reach each other" if self.near.node_answers else "and pings between them fail too"
            return self._missing_rules() or broken(
                TUNNEL,
                f"{tunnel} carries nothing, {nodes}.",
                f"Let {udp} pass in both directions, on the nodes and between them{self._suspects()}.",
            )
        if loses_large_packets(probe):
            return broken(
                TUNNEL,
                f"{tunnel} carries packets of {probe.largest_ping_bytes} bytes, but loses those of {probe.mtu}.",
                lower_mtu(probe),
            )
        sizes = f" of up to {probe.mtu} bytes" if probe.largest_ping_bytes else ""
        return ok(TUNNEL, f"{tunnel} carries packets{sizes}.")

    def _address(self) -> TraceStep:
        for task, state in self._ends:
            restart = f"Replace the container: 'swarm-cli service restart {task.service_annotations.name}'."
            if missing := state.missing_in_container:
                return broken(ADDRESS, f"{self.scope.task(task)} lacks {' and '.join(missing)}.", restart)
            if not self.probe.mtu:
                return broken(ADDRESS, f"{self.scope.task(task)} has lost its route into the network.", restart)
        address = self.scope.address(self.target, self.network)
        return ok(ADDRESS, f"{self.scope.task(self.target)} has {address}, and the MAC address that belongs to it.")

    def _rules(self) -> TraceStep:
        if missing := self._missing_rules():
            return missing
        target = self.scope.task(self.target)
        remedy = f"Look for a firewall in the containers, or in the forward chains of their nodes{self._suspects()}."
        if not is_answered(self.probe):
            return broken(RULES, f"Packets to or from {target} are dropped.", remedy)
        if loses_large_packets(self.probe):
            return broken(RULES, f"Packets of {self.probe.mtu} bytes to or from {target} are dropped.", remedy)
        if self.probe.connection == Probe.CONNECTION_UNANSWERED:
            finding = f"{target} answers pings, but packets to port {self.port} are dropped, or its backlog is full."
            return broken(RULES, finding, remedy)
        return ok(RULES, "The cluster's rules are in place, and packets pass in both directions.")

    def _port(self) -> TraceStep:
        target, port = self.scope.task(self.target), self.port
        if self.probe.connection == Probe.CONNECTION_ACCEPTED:
            return ok(PORT, f"{target} accepts connections on port {port}.")
        listeners = [one for one in map(split_address, self.far.listeners) if one[0] != _ENGINES_RESOLVER]
        hosts = sorted(host for host, number in listeners if number == port)
        if not hosts:
            others = first_few([str(number) for number in sorted({number for _, number in listeners})])
            return broken(
                PORT,
                f"Nothing listens on port {port} in {target}" + (f", only on {others}." if others else "."),
                "Use the container's port, not a published one; if that is it, see "
                f"'swarm-cli service logs {self.target.service_annotations.name}'.",
            )
        everywhere = _ANY_IPV6 if self.scope.ipv6 else _ANY_IPV4
        if everywhere in hosts or self.scope.address(self.target, self.network) in hosts:
            remedy = f"Look for a firewall that rejects them, in the containers or on their nodes{self._suspects()}."
            return broken(PORT, f"{target} listens on port {port}, but connections are refused.", remedy)
        finding = f"{target} listens only on {first_few([join_address(host, port) for host in hosts])}."
        return broken(PORT, finding, f"Have the program listen on {join_address(everywhere, port)}.")

    def _missing_rules(self) -> TraceStep | None:
        for task, state in self._ends:
            if state.missing_in_rules:
                node = self.scope.node(task)
                return broken(RULES, f"Node {node} lacks {' and '.join(state.missing_in_rules)}.", self_repair(node))
        return None

    def _suspects(self) -> str:
        """The end of a remedy, for those who operate the nodes: where other programs drop packets."""
        ends = [(task, state) for task, state in self._ends if self.scope.operates_node(task)]
        chains = {f"'{chain}' on {self.scope.node(task)}" for task, state in ends for chain in state.dropping_chains}
        return f"; these nftables chains drop packets: {first_few(sorted(chains))}" if chains else ""

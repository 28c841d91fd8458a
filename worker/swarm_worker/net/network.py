"""The node's networking as a whole: NodeNetwork makes kernel, nftables and DNS equal to the node's assignments.

It is level-triggered.  Every apply() gets the complete current set, derives a plan from it (plan.py) and carries out
what differs from the last one; it may be called at any time, any number of times, and be killed anywhere.  The order
keeps the network working at each intermediate step:

    guard  ->  tunnels, bridges, devices, entries for new peers  ->  virtual IPs, published ports  ->  DNS
    ->  connections, entries and networks of what was removed

so that no name resolves to an address that cannot be reached yet, or any more.

At start, every RECONCILE_INTERVAL_S, after failures and after invalidate(), the actual state is read back instead of
assumed.  Containers keep their networks while the worker is stopped: nothing is taken down when it ends.
"""

import contextlib
import socket
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from itertools import islice
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING

from swarm_api import naming
from swarm_api.defaults import API_PORT, MAX_PLAIN_CONTAINER_NAMES, MAX_PLAIN_CONTAINERS, MIN_IPV6_MTU, RAFT_PORT_OFFSET
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.node_paths import RESOLV_CONF, NodePaths
from swarm_api.objects_pb2 import NetworkFaults, NodeDescription, PlainContainer, Task
from swarm_api.spec.networks import PARENT_OPTION
from swarm_api.tunnel_addresses import tunnel_address

from swarm_worker.core.rehearsal import CLOSED_BRIDGE, CLOSED_OVERLAYS
from swarm_worker.net.dns.names import zones_of
from swarm_worker.net.dns.process import ResolverProcess
from swarm_worker.net.encryption.keys import OverlayKeys
from swarm_worker.net.encryption.support import missing_support
from swarm_worker.net.encryption.tunnels import tunnels_of
from swarm_worker.net.engine_networks import Attachment, EngineNetwork, EngineNetworks, NetworkDriver
from swarm_worker.net.errors import KeyFileError, NetworkError, Problem
from swarm_worker.net.families import FAMILIES, family_of
from swarm_worker.net.faults import LastingFaults
from swarm_worker.net.firewall import ingress
from swarm_worker.net.firewall.ipv6_transit import Ipv6Transit
from swarm_worker.net.firewall.rehearsal import DEFAULT_BRIDGE, RehearsalWall
from swarm_worker.net.firewall.return_path import ReturnPath
from swarm_worker.net.firewall.tables import Firewall
from swarm_worker.net.firewall.watch import FirewallWatch
from swarm_worker.net.kernel import sysctl
from swarm_worker.net.kernel.host import has_overlay_devices, path_mtu
from swarm_worker.net.kernel.port_watch import PortWatch
from swarm_worker.net.kernel.verdict import KernelVerdict
from swarm_worker.net.plan import MacvlanView, NetworkPlan, NetworkView, is_plain_name, mac_of, make_plan
from swarm_worker.net.stale_connections import StaleConnections
from swarm_worker.net.steps import Steps
from swarm_worker.net.task_routes import TaskRoutes
from swarm_worker.net.timeout_driver import TimeoutDriver

if TYPE_CHECKING:
    from swarm_worker.net.encryption.wireguard import WireGuard
    from swarm_worker.net.overlay import Overlays, OverlaySpec, Underlay

RECONCILE_INTERVAL_S = 60.0
MIN_RETRY_DELAY_S = 2.0  # after a failure; doubled up to RECONCILE_INTERVAL_S


class NodeNetwork:
    """This node's part in the cluster's networks. Thread-safe; apply() blocks, all other methods return at once."""

    def __init__(
        self,
        driver: NetworkDriver,
        node_id: str,
        node_address: str,
        state_dir: Path,
        run_dir: Path,
        *,
        cluster_ports: frozenset[int] = frozenset({API_PORT, API_PORT + RAFT_PORT_OFFSET}),
        resolv_conf: Path = RESOLV_CONF,
        clock: Callable[[], float] = time.monotonic,
        kernel_trial: Callable[[], str] = lambda: "",
    ) -> None:
        """`node_address` is the IP address that other nodes send overlay traffic to.

        `cluster_ports` are the TCP ports of this node's transfers, and of its manager if it has or gets one.
        `kernel_trial` returns what the kernel refuses that every network needs.
        """
        paths = NodePaths(state_dir, run_dir)
        self._node_id = node_id
        self._clock = clock
        self._node_address = node_address
        self._underlay = family_of(node_address)
        self._cluster_ports = cluster_ports
        self._driver = TimeoutDriver(driver, self.invalidate)
        self._firewall = Firewall(self._driver, cluster_ports, self._underlay, run_dir)
        self._rehearsal_wall = RehearsalWall()
        self._return_path = ReturnPath()
        self._task_routes = TaskRoutes()
        self.firewall_watch = FirewallWatch()
        self.port_watch = PortWatch()
        self._overlays: Overlays | None = None
        self._keys = OverlayKeys(paths.overlay_key_file)
        self._wireguard: WireGuard | None = None
        self._wireguard_log = paths.log_dir / "wireguard.log"
        self._engine_networks = EngineNetworks(self._driver)
        self._settings = sysctl.MachineSettings(run_dir / "sysctls.json")
        self._ipv6_transit = Ipv6Transit(paths.no_router_mark)
        self._resolver = ResolverProcess(run_dir, paths.log_dir / "resolver.log", resolv_conf)
        self._stale_connections = [StaleConnections(family) for family in FAMILIES]
        self._confirmed = False
        self._lock = threading.Lock()
        self._plan: NetworkPlan | None = None
        self._ready: frozenset[str] = frozenset()
        self._problems: list[Problem] = []
        self._port_conflicts: list[str] = []
        self._leaving: frozenset[str] = frozenset()
        self._lasting_faults = LastingFaults()
        self._faults = NetworkFaults()
        self._kernel = KernelVerdict(kernel_trial)
        self._path_mtu = path_mtu(())
        self._is_invalid = True
        self._reconcile_at = -inf
        self._retry_delay_s = MIN_RETRY_DELAY_S

    def apply(self, assignments: Iterable[Assignment], *, confirmed: bool) -> list[Problem]:
        """Make the node's networking equal to the complete set of assignments; return what failed.

        Never raises for failures of the system.  Call it after every change, and every few seconds without one: then it
        only compares, retries what failed, and sometimes reads everything back.  An empty set removes all networks
        except those that containers are still attached to.  `confirmed`: the set is a leader's, not a saved one.
        """
        with self._lock:
            plan = make_plan(assignments, self._node_id, self._cluster_ports, self._underlay, self._plan)
            was_invalid, self._is_invalid = self._is_invalid, False
            if was_invalid:
                for stale in self._stale_connections:
                    stale.invalidate()
            full = was_invalid or self._clock() >= self._reconcile_at
            full |= self._overlays is not None and self._overlays.is_damaged
            if self._wireguard is not None:  # what fails here is tried again, and reported, with everything else
                full |= self._wireguard.is_lost or not Steps().run(self._wireguard.reopen_stuck, self._clock())
            is_news, self._confirmed = plan != self._plan or confirmed != self._confirmed, confirmed
            if full or is_news or self._leaving or not self._firewall.is_current(plan):
                self._problems = self._carry_out(plan, full=full)
            self._plan = plan  # an equal one may stem from other assignments
            self._faults = self._lasting_faults.update(
                self._clock(), plan.network_ids, self._ready, engine_rules_lost=self._firewall.engine_rules_lost
            )
            return list(self._problems)

    def invalidate(self) -> None:
        """Read everything back at the next apply(): the engine restarted, or another program changed the networking."""
        self._is_invalid = True  # without the lock, which apply() holds for long

    def set_timeouts(self, retry: Callable[[], object] | None) -> None:
        """See `TimeoutDriver.set_timeouts`."""
        self._driver.set_timeouts(retry)

    def ready(self, network_id: str) -> bool:
        """Whether containers may be attached to a network now; or whether a rehearsal has closed that kind of them."""
        if network_id == CLOSED_OVERLAYS:
            return self._rehearsal_wall.stands
        if network_id == CLOSED_BRIDGE:
            return self._rehearsal_wall.stands and any(name == DEFAULT_BRIDGE for _, name in socket.if_nameindex())
        return network_id in self._ready

    @property
    def condition(self) -> NodeDescription:
        """See `reconciler.Network.condition`."""
        return NodeDescription(
            leaving_networks=sorted(self._leaving),
            network_faults=self._faults,
            path_mtu=self._path_mtu,
            return_path_error=self._return_path.lacks or None,
            plain_containers=islice(_plain_containers(self._firewall.containers), MAX_PLAIN_CONTAINERS),
        )

    def container_dns(self, task: Task) -> list[str]:
        """The name servers of a task's container: this node's resolver, then another node's; none outside overlays.

        The first one knows all of the task's networks.  The second is only asked while the first does not answer.
        """
        networks = self._plan.networks if self._plan else {}
        joined = [networks[attachment.network_id] for attachment in task.networks if attachment.network_id in networks]
        if not joined:
            return []
        others = joined[0].gateways
        following = [gateway for gateway in others if gateway.node_id > self._node_id]  # spreads the nodes' choices
        return [joined[0].gateway, *(gateway.address for gateway in (following or others)[:1])]

    def describe(self) -> NodeDescription:
        """What the managers must know of this node's networking: what its kernel refuses, and its key. May block."""
        description = self._describe_key()
        description.kernel_error = self._kernel.error(
            has_working_network=self._plan is not None and not self._ready.isdisjoint(self._plan.networks),
            has_failing_network=bool(self._faults.network_ids),
        )
        return description

    def _describe_key(self) -> NodeDescription:
        """Its key for encrypted networks, or why it has none."""
        error = missing_support()
        if not error:
            try:
                return NodeDescription(overlay_key=self._keys.newest())
            except KeyFileError as problem:
                error = str(problem)
        return NodeDescription(overlay_key_error=error)

    @staticmethod
    def mac_of(address: str) -> str:
        """The MAC address that the container with an overlay address must have."""
        return mac_of(address)

    def leave(self) -> list[Problem]:
        """Remove what a node has without any assignment, after apply() of none; return what failed."""
        steps = Steps()
        with self._lock:
            if self._leaving:  # plain containers are in them, and nothing would remove them later
                for network_id in sorted(self._leaving):
                    steps.run(self._driver.disconnect_all, network_id)
                steps.problems += self._carry_out(NetworkPlan(self._node_id), full=True)
            if not has_overlay_devices():
                steps.run(self._firewall.leave)
                steps.run(self._settings.restore)
        return steps.problems

    def close(self) -> None:
        """Release resources. The networking stays in place: containers keep their connections without a worker."""
        self.firewall_watch.close()
        self.port_watch.close()
        self._resolver.close()

    # -- carrying out a plan

    def _carry_out(self, plan: NetworkPlan, *, full: bool) -> list[Problem]:
        steps = Steps()
        steps.run(partial(self._rehearsal_wall.apply, plan, confirmed=self._confirmed, full=full))
        with self._open_overlays(plan) as overlays:
            if full:
                self._forget_applied(overlays)
                steps.run(self._ipv6_transit.restore)
            guarded = steps.run(partial(self._firewall.close_overlays, plan, full=full))
            connected = self._connect(plan, overlays, steps) if overlays and guarded else []
            for macvlan in plan.macvlans:
                steps.run(self._ensure_macvlan, macvlan, network_id=macvlan.network_id)
            made = {network.network_id for network in plan.macvlans} | {spec.network_id for spec, _ in connected}
            if plan.ingress is None or plan.ingress.network_id in made:
                steps.run(partial(self._return_path.apply, plan.ingress, full=full))
            routed = self._firewall.apply(plan, steps, full=full)
            if not self._return_path.lacks:
                steps.run(partial(self._task_routes.apply, plan, self._firewall.containers, full=full))
            for family in FAMILIES:
                networks = made.intersection(plan.of_family(family).networks)
                if networks and not (steps.run(self._settings.ensure, family) and self._firewall.protects(family)):
                    made -= networks
            ready = frozenset(filter(self._engine_networks.is_current, made))
            if connected and (full or ready != self._ready):
                steps.run(self._settings.tune)
            self._ready = ready
            steps.run(self._publish_names, plan)
            for stale in self._stale_connections:
                steps.run(partial(stale.drop, plan, confirmed=self._confirmed, routed=routed))
            if overlays:
                for spec, underlay in connected:
                    steps.run(overlays.prune, spec, underlay, network_id=spec.network_id)
            self._remove_networks(plan, overlays, steps, full=full)
            if not self._leaving:
                self._firewall.remove_unused(steps)
            if self._wireguard and tunnels_of(plan) is None:
                steps.run(self._wireguard.remove)
        if full or self._plan is None or plan.other_nodes != self._plan.other_nodes:
            self._path_mtu = path_mtu(plan.other_nodes)
        if full or self._plan is None or plan.port_keys != self._plan.port_keys:  # the kernel walks all its sockets
            self._port_conflicts = ingress.port_conflicts(plan.port_keys)
        self._plan = plan
        self._schedule(steps, full=full)
        warnings = [*plan.refused, *_without_range(plan), *self._port_conflicts]
        return [*steps.problems, *(Problem(sentence) for sentence in warnings)]

    def _open_overlays(self, plan: NetworkPlan) -> "AbstractContextManager[Overlays | None]":
        """The kernel's side; None when there is no overlay network and none is wanted.

        The daemon then runs without pyroute2, whose import takes as long as almost all other imports together.
        """
        if self._overlays is None:
            if not plan.networks and not has_overlay_devices():
                return contextlib.nullcontext()
            from swarm_worker.net.encryption.wireguard import WireGuard
            from swarm_worker.net.overlay import Overlays

            self._overlays = Overlays(self._node_address)
            self._wireguard = WireGuard(self._keys, self._wireguard_log)
        return self._overlays.open()

    def _schedule(self, steps: Steps, *, full: bool) -> None:
        """Set when everything is read back next: soon after a failure, later each time that it persists."""
        now = self._clock()
        if steps.problems:
            self._reconcile_at = min(now + self._retry_delay_s, inf if full else self._reconcile_at)
            self._retry_delay_s = min(self._retry_delay_s * 2, RECONCILE_INTERVAL_S)
        elif full:
            self._reconcile_at = now + RECONCILE_INTERVAL_S
            self._retry_delay_s = MIN_RETRY_DELAY_S

    def _forget_applied(self, overlays: "Overlays | None") -> None:
        """Assume nothing about the engine's networks and the kernel's devices."""
        if overlays:
            overlays.forget()
        if self._wireguard:
            self._wireguard.forget()
        self._engine_networks.forget()

    def _connect(self, plan: NetworkPlan, overlays: "Overlays", steps: Steps) -> "list[tuple[OverlaySpec, Underlay]]":
        """Create or update bridges, devices and entries; return the networks for which all of that succeeded."""
        if not plan.networks:
            return []
        from swarm_worker.net.kernel.netlink import exists
        from swarm_worker.net.overlay import OverlaySpec

        underlay = steps.get(overlays.underlay)
        if underlay is None:
            return []
        tunnels_error = self._open_tunnels(plan, underlay)
        connected = []
        for network in plan.networks.values():
            if network.encrypted and tunnels_error:
                steps.note(tunnels_error, network.network_id)
                continue
            carrier = underlay.tunnel(tunnel_address(network.gateway)) if network.encrypted else underlay
            spec = OverlaySpec.of(network, carrier)
            bridged = steps.run(self._ensure_bridge, network, spec.mtu, network_id=network.network_id)
            if not bridged and not exists(spec.bridge):
                continue  # while the engine is down, a bridge that exists is connected all the same
            if steps.run(overlays.ensure, spec, carrier, network_id=network.network_id):
                connected.append((spec, carrier))
                if network.ingress:
                    steps.run(sysctl.ensure_localhost_routing, network.bridge)
                if plan.answering_tasks:
                    steps.run(sysctl.ensure_answers_by_any_bridge, network.bridge)
        return connected

    def _ensure_bridge(self, network: NetworkView, mtu: int) -> None:
        if network.ipv6_subnet:
            if mtu < MIN_IPV6_MTU:
                raise NetworkError(
                    f"The network {network.name} has IPv6, which needs packets of {MIN_IPV6_MTU} bytes, and only {mtu} "
                    "fit: raise the MTU of the nodes' network, or create the network without IPv6."
                )
            sysctl.prepare_ipv6()
            self._ipv6_transit.close()
        self._engine_networks.ensure(EngineNetwork.of_overlay(network, mtu))
        if network.ipv6_subnet:
            sysctl.ensure_ipv6_bridge(network.bridge)

    def _ensure_macvlan(self, network: MacvlanView) -> None:
        parent = network.options.get(PARENT_OPTION, "")
        interface = parent.partition(".")[0]  # the engine makes VLAN interfaces, such as eth0.10
        if not any(name in (parent, interface) for _, name in socket.if_nameindex()):
            raise NetworkError(
                f"This node has no interface {interface} for the network {network.name}: correct its option "
                f"{PARENT_OPTION}, or add a constraint that keeps its services on nodes that have one."
            )
        self._engine_networks.ensure(EngineNetwork.of_macvlan(network))

    def _open_tunnels(self, plan: NetworkPlan, underlay: "Underlay") -> NetworkError | None:
        """Open the tunnels for encrypted networks; why that is impossible, or None."""
        tunnels = tunnels_of(plan)
        if tunnels is not None and self._wireguard is not None:
            try:
                self._wireguard.ensure(tunnels, underlay.tunnel_mtu)
            except NetworkError as error:
                return error
        return None

    def _publish_names(self, plan: NetworkPlan) -> None:
        if not plan.networks:
            self._resolver.stop()
            return
        errors = self._resolver.publish(zones_of(plan))
        if errors:
            gateway, reason = min(errors.items())
            raise NetworkError(f"The resolver cannot listen on {gateway}:53: {reason}.")

    def _remove_networks(self, plan: NetworkPlan, overlays: "Overlays | None", steps: Steps, *, full: bool) -> None:
        """Remove the networks that are no longer assigned; one with containers stays until these are gone."""
        before = self._plan.network_ids if self._plan else frozenset()
        gone = (before | self._leaving) - plan.network_ids
        existing = steps.get(self._engine_networks.network_ids) if full or gone else []
        if existing is None:  # the engine does not answer
            self._leaving = frozenset(gone)
            return
        self._leaving = frozenset()
        if not (full or gone):
            return
        kept = {network.device for network in plan.networks.values()}
        for network_id in existing:
            if network_id in plan.network_ids:
                continue
            if not steps.run(self._engine_networks.remove, network_id, network_id=network_id):
                kept.add(naming.vxlan_name(network_id))
                self._leaving |= {network_id}
        if overlays is None:
            return
        for device in sorted((steps.get(overlays.devices) or set()) - kept):
            steps.run(overlays.remove, device)
        for network_id in before - plan.network_ids:
            overlays.forget(network_id)


def _plain_containers(containers: Iterable[Attachment]) -> Iterator[PlainContainer]:
    for container in containers:
        for network_id, interface in container.interfaces.items():
            if names := list(filter(is_plain_name, interface.names))[:MAX_PLAIN_CONTAINER_NAMES]:
                yield PlainContainer(network_id=network_id, address=interface.address, names=names)


def _without_range(plan: NetworkPlan) -> Iterator[str]:
    for network in plan.networks.values():
        if network.attachable and not network.attachable_range:
            yield (
                f"Plain containers of this node cannot join the network {network.name}, because its subnet "
                f"{network.subnet} has no part left for them: create it with a larger one."
            )

"""All of the node's firewall rules. Each table has its module:

    sw_guard    guard.py          who may send packets to the overlays and the loopback, and connect to the manager
    sw_ports    port_rules.py     under which addresses a container may send
    sw_proxy    proxy_targets.py  where the proxy may connect to
    sw_forward  forwarding.py     what the node forwards from and to containers
    sw_vip      virtual_ips.py    virtual IP -> endpoint
    sw_ing      ingress.py        published port -> endpoint
    sw_return   return_path.py    answer -> the node that has taken the connection

The last four exist once for each IP version that a network of the node has, sw_guard for each that its kernel has.
All work without the engine's own rules, which an operator or another program may remove.
The nodes of a rehearsal also have sw_rehearsal (rehearsal.py).
"""

import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from swarm_api.defaults import VXLAN_PORT

from swarm_worker.net.engine_networks import Attachment
from swarm_worker.net.errors import CommandError
from swarm_worker.net.families import FAMILIES, IPV4, IPV6, Family
from swarm_worker.net.firewall import forwarding, guard, ingress, proxy_targets, virtual_ips
from swarm_worker.net.firewall.nftables import Table
from swarm_worker.net.firewall.port_guard import PortGuard
from swarm_worker.net.kernel.host import overlay_bridges
from swarm_worker.net.kernel.sysctl import has_ipv6
from swarm_worker.net.plan import NetworkPlan
from swarm_worker.net.steps import Steps
from swarm_worker.net.timeout_driver import TimeoutDriver


class Firewall:
    """Keeps the tables equal to the plan. For one thread at a time."""

    def __init__(self, driver: TimeoutDriver, cluster_ports: frozenset[int], underlay: Family, run_dir: Path) -> None:
        self._underlay = underlay
        self._cluster_ports = cluster_ports
        self._overlay_port = VXLAN_PORT
        self._guards = {family: Table(guard.TABLE, family.nft) for family in FAMILIES}
        self._port_guard = PortGuard(driver)
        self._proxy_table = Table(proxy_targets.TABLE, "inet")
        self._recent_targets = proxy_targets.RecentTargets()
        self._may_have_proxy_table = True  # from an earlier worker
        self._routing = {family: _Routing(family, run_dir / f"engine-uses-{family.iptables}") for family in FAMILIES}

    @property
    def engine_rules_lost(self) -> bool:
        """Whether the engine had rules of its own, and has none now."""
        return any(routing.engine_rules_lost for routing in self._routing.values())

    @property
    def containers(self) -> Sequence[Attachment]:
        """The containers that ran in overlay networks at the last apply(). May be read from any thread."""
        return list(self._port_guard.containers.values())

    def is_current(self, plan: NetworkPlan) -> bool:
        """Whether no container came or went since the last apply(), and no rule has expired. Costs little."""
        if self._recent_targets.has_expired(time.monotonic()):
            return False
        return not plan.networks or self._port_guard.is_current()

    def protects(self, family: Family) -> bool:
        """Whether the last apply() wrote all rules that new containers with addresses of this IP version need."""
        return self._routing[family].is_written and self._port_guard.is_written

    def close_overlays(self, plan: NetworkPlan, *, full: bool) -> None:
        """Write the guard, without which no VXLAN device may exist. Raises CommandError."""
        for network in plan.networks.values():  # all have the same; a device may outlive its network
            self._overlay_port = network.vxlan_port
        for family in {IPV4, self._underlay}:
            self._guards[family].apply(guard.guard(plan, self._overlay_port, self._cluster_ports, family), verify=full)

    def apply(self, plan: NetworkPlan, steps: Steps, *, full: bool) -> bool:
        """Write all other rules; with `full`, also those that another program changed.

        Returns whether new connections now go where the plan says.
        """
        if self._underlay is IPV4 and has_ipv6():
            steps.run(partial(self._guards[IPV6].apply, guard.Ipv6Guard(self._cluster_ports), verify=full))
        routed = [routing.apply(plan.of_family(family), steps, full=full) for family, routing in self._routing.items()]
        steps.run(partial(self._port_guard.update, plan, full=full) if plan.networks else self._port_guard.remove)
        steps.run(partial(self._confine_proxy, plan, full=full))
        return all(routed)

    def _confine_proxy(self, plan: NetworkPlan, *, full: bool) -> None:
        targets = self._recent_targets.allowed(plan.proxy_targets or frozenset(), time.monotonic())
        if plan.proxy_targets is not None:
            self._may_have_proxy_table = True
            self._proxy_table.apply(proxy_targets.ProxyTargets(targets, self._overlay_port), verify=full)
        elif self._may_have_proxy_table:
            self._proxy_table.remove()
            self._may_have_proxy_table = False

    def remove_unused(self, steps: Steps) -> None:
        """Remove the rules that protected the last network of an IP version. Call it when no container is in that."""
        for routing in self._routing.values():
            steps.run(routing.remove_unused)

    def leave(self) -> None:
        """Remove the guard, when the node has no VXLAN device any more. Raises CommandError."""
        for table in self._guards.values():
            table.remove()


class _Routing:
    """The rules that forward and redirect the packets of one IP version."""

    def __init__(self, family: Family, mark: Path) -> None:
        """`mark` records until a reboot that the engine had rules: after a flush it looks like one that writes none."""
        self._family = family
        self._mark = mark
        self._forwarding = Table(forwarding.TABLE, family.nft)
        self._redirections = (
            (Table(virtual_ips.TABLE, family.nft), virtual_ips.virtual_ips),
            (Table(ingress.TABLE, family.nft), ingress.ports),
        )
        self._networks: frozenset[str] | None = None  # None: those of an earlier worker, perhaps
        self._has_unused_rules = False
        self.is_written = False
        self.engine_rules_lost = False

    def apply(self, plan: NetworkPlan, steps: Steps, *, full: bool) -> bool:
        """Whether all tables were written."""
        networks = frozenset(plan.networks)
        if not networks:
            return networks == self._networks or steps.run(self._remove_redirections)
        self._has_unused_rules = False
        self.is_written = steps.run(
            partial(self._forwarding.apply, forwarding.forwarding(plan, overlay_bridges()), verify=full)
        )
        for table, rules_of in self._redirections:
            self.is_written &= steps.run(partial(table.apply, rules_of(plan), verify=full))
        if full or networks != self._networks:  # the engine sorts its chains again when it creates a network
            steps.run(self._pass_other_firewalls)
            self._networks = networks
        return self.is_written

    def remove_unused(self) -> None:
        if self._has_unused_rules:
            self._forwarding.remove()
            forwarding.leave_other_firewalls(self._family)
            self._mark.unlink(missing_ok=True)
            self._has_unused_rules = self.engine_rules_lost = False

    def _pass_other_firewalls(self) -> None:
        engine_has_rules = forwarding.pass_other_firewalls(self._family)
        self.engine_rules_lost = not engine_has_rules and self._mark.exists()
        if self.engine_rules_lost:
            raise CommandError(
                "Another program removed Docker's firewall rules, so ports in host mode do not answer and new networks "
                "may fail: restart the engine (systemctl restart docker)."
            )
        if engine_has_rules:
            self._mark.parent.mkdir(parents=True, exist_ok=True)
            self._mark.touch(0o600)

    def _remove_redirections(self) -> None:
        for table, _ in self._redirections:
            table.remove()
        self._networks = frozenset()
        self._has_unused_rules = True

"""Decides which tracked connections lead nowhere after a change; kernel/conntrack.py deletes them."""

from ipaddress import ip_network

from swarm_worker.net.dns.zones import is_in
from swarm_worker.net.families import Family
from swarm_worker.net.kernel import conntrack
from swarm_worker.net.plan import NetworkPlan, NetworkView, kept_with_view


class StaleConnections:
    """The connections of one IP version. What cannot be dropped for good is dropped again with the next plan."""

    def __init__(self, family: Family) -> None:
        self._family = family
        self._endpoints: dict[str, frozenset[str]] = {}  # by network: the addresses that connections may lead to
        self._udp_ports: frozenset[int] = frozenset()  # published ones whose clients have an endpoint
        self._has_orphans = True  # connections to endpoints that only an earlier process knew

    def invalidate(self) -> None:
        """The rules may have been gone for a while, so that clients of all UDP ports found no endpoint."""
        self._udp_ports = frozenset()

    def drop(self, whole: NetworkPlan, *, confirmed: bool, routed: bool) -> None:
        """Drop connections to endpoints that are gone, and to UDP ports that had no endpoint until now.

        `confirmed`: the plan is a leader's, not a saved one, which may lack the newest endpoints.  `routed`: nftables
        has the plan; older rules would send the clients the same way again.  Raises KernelError.
        """
        plan = whole.of_family(self._family)
        endpoints = {key: _addresses(network) for key, network in plan.networks.items()}
        known = frozenset[str]().union(*endpoints.values())
        udp_ports = frozenset(port.published_port for port in plan.ports if port.protocol == "udp" and port.targets)
        self._endpoints = {key: now.union(self._endpoints.get(key, ())) for key, now in endpoints.items()}
        self._udp_ports &= udp_ports

        gone = set[str]().union(*self._endpoints.values()) - known
        if confirmed and self._has_orphans:
            gone |= self._orphans(whole, known)
        subnets = {ip_network(network.subnet): network.gateway for network in plan.networks.values()} if gone else {}
        conntrack.cut(self._family, {one: own for one in gone for net, own in subnets.items() if is_in(one, [net])})
        conntrack.forget_udp_ports(self._family, udp_ports - self._udp_ports, known)
        if routed:
            self._endpoints, self._udp_ports = endpoints, udp_ports
            self._has_orphans &= not confirmed

    def _orphans(self, plan: NetworkPlan, known: frozenset[str]) -> set[str]:
        """Addresses that connections lead to, and that no endpoint, gateway or plain container has."""
        parts = (part for n in plan.networks.values() for part in (n.attachable_range, n.ipv6(n.attachable_range)))
        plain = [ip_network(part) for part in parts if part]
        networks = plan.of_family(self._family).networks.values()
        subnets = (network.subnet for network in networks)
        known |= {network.gateway for network in networks}  # plain containers' lookups are redirected there
        return {orphan for orphan in conntrack.orphans(self._family, subnets, known) if not is_in(orphan, plain)}


@kept_with_view
def _addresses(network: NetworkView) -> frozenset[str]:
    return frozenset(endpoint.address for endpoint in network.endpoints)

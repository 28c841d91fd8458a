"""Virtual IPs: one for each service and network. nftables on the client's node spreads connections over the endpoints.

    prerouting   bridge . virtual IP -> the service's chain, which rewrites the destination of a new connection to the
                 next endpoint. Bound to the bridge, so that no network reaches another network's services. (Packets
                 between ports of one bridge arrive here because of br_netfilter, see kernel/sysctl.py.)
    postrouting  a client that is its own endpoint would see its own address as the source: it sees the gateway's
    input        refuses connections to a service without endpoints. They would otherwise reach the node's own programs

Otherwise endpoints see the client's address.  Established connections follow conntrack, not the chains: an endpoint
that stops serving finishes its open connections.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial

from swarm_worker.net.families import IPV4, IPV6, Family
from swarm_worker.net.firewall.nftables import (
    Rules,
    Targets,
    changed_items,
    element_command,
    elements,
    nat_chains,
    stale_keys,
)
from swarm_worker.net.plan import NetworkPlan, NetworkView, kept_with_view

TABLE = "sw_vip"


@dataclass(frozen=True)
class VirtualIps(Rules):
    """The contents of the table."""

    addresses: frozenset[str]
    services: Mapping[tuple[str, str], Targets]  # (bridge, virtual IP) -> serving endpoints
    hairpins: Mapping[str, str]  # endpoint on this node -> this node's gateway address
    family: Family = IPV4

    def full(self) -> str:
        ip, address_type = self.family.nft, self.family.address_type
        hairpins = {_pair(address): gateway for address, gateway in self.hairpins.items()}
        services = {_key(key): f"jump {_chain(key[1])}" for key in self.services}
        return "\n".join(
            [
                f"table {ip} {TABLE}",  # so that the next line succeeds if there is no table yet
                f"delete table {ip} {TABLE}",
                f"table {ip} {TABLE} {{",
                f"  set addresses {{ type {address_type};{elements(self.addresses)} }}",
                f"  map hairpins {{ type {address_type} . {address_type} : {address_type};{elements(hairpins)} }}",
                *(
                    f"  chain {_chain(vip)} {{ dnat to {targets.choice(self.family)}; }}"
                    for (_, vip), targets in sorted(self.services.items())
                ),
                f"  map services {{ type ifname . {address_type} : verdict;{elements(services)} }}",
                *nat_chains("prerouting", -110, f"iifname . {ip} daddr vmap @services"),
                *nat_chains("postrouting", 90, f"ct status dnat snat {ip} to {ip} saddr . {ip} daddr map @hairpins"),
                "  chain input {",
                "    type filter hook input priority -10;",
                *(
                    ["    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"]
                    if self.family is IPV6
                    else []
                ),
                f"    {ip} daddr @addresses meta l4proto tcp reject with tcp reset",
                f"    {ip} daddr @addresses reject",
                "  }",
                "}",
                "",
            ]
        )

    def change(self, old: Rules) -> str:
        assert isinstance(old, VirtualIps)
        ip = self.family.nft
        element = partial(element_command, f"{ip} {TABLE}")
        removed = [key for key in old.services if key not in self.services]
        added = [key for key in self.services if key not in old.services]
        new_hairpins = changed_items(old.hairpins, self.hairpins).items()
        lines = [element("delete", "services", _key(key)) for key in removed]  # before the chains that they refer to
        lines += [f"flush chain {ip} {TABLE} {_chain(key[1])}" for key in removed]
        lines += [f"delete chain {ip} {TABLE} {_chain(key[1])}" for key in removed]
        lines += [element("delete", "addresses", address) for address in sorted(old.addresses - self.addresses)]
        lines += [element("delete", "hairpins", _pair(key)) for key in stale_keys(old.hairpins, self.hairpins)]
        for key, targets in changed_items(old.services, self.services).items():
            lines.append(f"{'flush' if key in old.services else 'add'} chain {ip} {TABLE} {_chain(key[1])}")
            lines.append(f"add rule {ip} {TABLE} {_chain(key[1])} dnat to {targets.choice(self.family)}")
        lines += [element("add", "addresses", address) for address in sorted(self.addresses - old.addresses)]
        lines += [element("add", "hairpins", f"{_pair(address)} : {gateway}") for address, gateway in new_hairpins]
        lines += [element("add", "services", f"{_key(key)} : jump {_chain(key[1])}") for key in added]
        return "".join(f"{line}\n" for line in lines)


def virtual_ips(plan: NetworkPlan) -> VirtualIps:
    """The virtual IPs in all networks of a node."""
    addresses: set[str] = set()
    services: dict[tuple[str, str], Targets] = {}
    hairpins: dict[str, str] = {}
    for part in map(_of_network, plan.networks.values()):
        addresses |= part.addresses
        services |= part.services
        hairpins |= part.hairpins
    return VirtualIps(frozenset(addresses), services, hairpins, plan.family)


@kept_with_view
def _of_network(network: NetworkView) -> VirtualIps:
    services, bridge = {}, network.bridge
    for service in network.services:
        targets = network.serving(service.service_id)
        if service.virtual_ip and targets:
            services[bridge, service.virtual_ip] = Targets(targets, service.affinity)
    # Also those that drain: a packet may get its endpoint before a change of the table, and its source after it.
    local = (endpoint.address for endpoint in network.endpoints if endpoint.node_id == network.node_id)
    return VirtualIps(network.virtual_ips(), services, dict.fromkeys(local, network.gateway))


def _chain(virtual_ip: str) -> str:
    return f"vip_{virtual_ip.replace('.', '_').replace(':', '_')}"


def _key(key: tuple[str, str]) -> str:
    return f'"{key[0]}" . {key[1]}'


def _pair(address: str) -> str:
    return f"{address} . {address}"

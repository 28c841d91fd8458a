"""Keeps other hosts and containers out of the overlay networks, and from using up the managers' memory.

Every node has this table, also without networks; it is written before any VXLAN device exists.

A VXLAN device delivers every packet that reaches its UDP port, from anyone, into a network that the sender chooses.
So packets to this port are accepted only from nodes that share a network with this one:

    prerouting   drops what a container sends under an address that does not belong to its bridge, such as a node's.
                 Packets from nodes skip connection tracking, and with it NAT: no port published on this node takes them
                 Drops what comes through a WireGuard tunnel, but for overlay packets to this node: else tunnels would
                 lead containers and stolen nodes past the firewalls between the nodes
                 Drops what containers send to 127.0.0.0/8, which a bridge routes for published ports (kernel/sysctl.py)
    input        drops what others send, except probes, which no device takes
    postrouting  drops what containers send through this node, whose address NAT would give them

A server's answer comes from its node, too, and goes to the port that the client chose.  So no request passes between
nodes with the overlays' port as its source, and no container's answer goes to it.

Packets of an encrypted network are accepted only from the tunnel addresses of its nodes, and these only from the
WireGuard device, which knows who may use them.  They leave by no other device, also while that one cannot be set up.

The port is filtered in IPv6 only where the nodes use that: otherwise the devices have no IPv6 socket.

A manager keeps memory for each connection, also before anyone authenticates: `input` refuses more than MAX_CONNECTIONS
at a time from one address. Nodes may open more: `forward` limits their containers, which arrive with their address.
The same holds for the port on which a worker sends images and volumes.
Both listen on IPv6, too; a second table limits the connections from each address there.
"""

from dataclasses import dataclass, replace
from functools import partial
from ipaddress import IPv4Network

from swarm_api.naming import BRIDGE_PREFIX, WIREGUARD_DEVICE
from swarm_api.tunnel_addresses import ALL_TUNNELS, tunnel_subnet

from swarm_worker.net.families import IPV4, Family, family_of
from swarm_worker.net.firewall.nftables import Rules, element_command, elements
from swarm_worker.net.plan import NetworkPlan, NetworkView, kept_with_view

TABLE = "sw_guard"
_VXLAN_ID = "@th,96,24"  # in a packet: 24 bits after the UDP header and the first half of VXLAN's
#: A bridge hands these frames to the node as if their port belonged to no bridge, so they pass all rules for bridges.
_FOR_THE_BRIDGE = "meta pkttype multicast ether daddr 01:80:c2:00:00:00-01:80:c2:00:00:0f"
_FORGED_BY_A_CONTAINER = 'meta iifkind "bridge" fib saddr . iif oif missing'
PROBE_BYTES = 12  # of a datagram of `swarm-cli doctor`, with its UDP header: too short for VXLAN's
MAX_CONNECTIONS = 200  # to a node's manager and worker, from one address


@dataclass(frozen=True)
class Guard(Rules):
    """The contents of the table."""

    nodes: frozenset[str]  # the addresses that overlay traffic comes from, and those of the nodes
    overlay_port: int
    cluster_ports: frozenset[int]
    encrypted: tuple[tuple[int, str], ...] = ()  # the VXLAN id and the tunnel addresses of each encrypted network
    family: Family = IPV4

    def full(self) -> str:
        ip, address_type = self.family.nft, self.family.address_type
        to_cluster = _to_cluster(self.cluster_ports)
        return "\n".join(
            [
                f"table {ip} {TABLE}",
                f"delete table {ip} {TABLE}",
                f"table {ip} {TABLE} {{",
                f"  set nodes {{ type {address_type};{elements(self.nodes)} }}",
                f"  set clients {{ type {address_type}; size 65535; flags dynamic; }}",
                f"  set containers {{ type {address_type}; size 65535; flags dynamic; }}",
                "  chain tunnels {",
                f"    udp dport {self.overlay_port} fib daddr type local return",
                "    drop",
                "  }",
                "  chain prerouting {",
                "    type filter hook prerouting priority -310;",
                f'    iifname "{WIREGUARD_DEVICE}" jump tunnels',
                f'    {ip} daddr {self.family.loopback} iifname "{BRIDGE_PREFIX}*" drop',
                "    meta l4proto tcp accept",
                f"    {_FOR_THE_BRIDGE} drop",
                *(f"    udp {port} {self.overlay_port} {_FORGED_BY_A_CONTAINER} drop" for port in ("sport", "dport")),
                f"    udp dport {self.overlay_port} {ip} saddr @nodes fib daddr type local notrack",
                f"    udp sport {self.overlay_port} udp dport != {self.overlay_port} {ip} saddr @nodes drop",
                "  }",
                "  chain input {",
                "    type filter hook input priority -10;",
                f"    udp dport {self.overlay_port} {ip} saddr != @nodes udp length != {PROBE_BYTES} drop",
                *(f"    udp dport {self.overlay_port} {match} drop" for match in self._outside_of_tunnels()),
                f'    {to_cluster} iifname != "lo" {ip} saddr != @nodes {_refuse_more("clients", ip)}',
                "  }",
                "  chain forward {",
                "    type filter hook forward priority -10;",
                f"    {to_cluster} {ip} saddr != @nodes {ip} daddr @nodes {_refuse_more('containers', ip)}",
                "  }",
                "  chain postrouting {",
                "    type filter hook postrouting priority 110;",
                f"    udp dport {self.overlay_port} ct status & (snat | dnat) == snat drop",
                f"    udp dport {self.overlay_port} {ip} daddr @nodes ct direction reply ct status dnat drop",
                f"    udp sport {self.overlay_port} {ip} daddr @nodes ct direction original ct status snat drop",
                *(
                    f'    udp dport {self.overlay_port} {_VXLAN_ID} {vni} oifname != "{WIREGUARD_DEVICE}" drop'
                    for vni, _ in self.encrypted
                ),
                "  }",
                "}",
                "",
            ]
        )

    def _outside_of_tunnels(self) -> list[str]:
        """Matches for packets that should have come through a tunnel, which carries IPv4 only, and did not."""
        if self.family is not IPV4:
            return [f"{_VXLAN_ID} {vni}" for vni, _ in self.encrypted]
        return [
            f'ip saddr {ALL_TUNNELS} iifname != "{WIREGUARD_DEVICE}"',
            *(f"{_VXLAN_ID} {vni} ip saddr != {addresses}" for vni, addresses in self.encrypted),
        ]

    def change(self, old: Rules) -> str:
        assert isinstance(old, Guard)
        if replace(self, nodes=old.nodes) != old:
            return self.full()
        element = partial(element_command, f"{self.family.nft} {TABLE}")
        lines = [element("delete", "nodes", address) for address in sorted(old.nodes - self.nodes)]
        lines += [element("add", "nodes", address) for address in sorted(self.nodes - old.nodes)]
        return "".join(f"{line}\n" for line in lines)


@dataclass(frozen=True)
class Ipv6Guard(Rules):
    """The contents of the table in the family ip6, where the nodes use IPv4."""

    cluster_ports: frozenset[int]

    def full(self) -> str:
        limit = _refuse_more("clients", "ip6")
        return "\n".join(
            [
                f"table ip6 {TABLE}",
                f"delete table ip6 {TABLE}",
                f"table ip6 {TABLE} {{",
                "  set clients { type ipv6_addr; size 65535; flags dynamic; }",
                "  chain input {",
                "    type filter hook input priority -10;",
                f"    {_FOR_THE_BRIDGE} drop",
                f'    iifname != "lo" {_to_cluster(self.cluster_ports)} {limit}',
                "  }",
                "}",
                "",
            ]
        )

    def change(self, old: Rules) -> str:
        return "" if self == old else self.full()


def guard(plan: NetworkPlan, overlay_port: int, cluster_ports: frozenset[int], family: Family = IPV4) -> Guard:
    """The guard of a node with this plan."""
    networks = plan.networks.values()
    nodes = plan.other_nodes.union(*map(_nodes_of_peers, networks))
    encrypted = tuple(sorted((n.vni, str(tunnel_subnet(IPv4Network(n.subnet)))) for n in networks if n.encrypted))
    return Guard(
        frozenset(one for one in nodes if family_of(one) is family), overlay_port, cluster_ports, encrypted, family
    )


@kept_with_view
def _nodes_of_peers(network: NetworkView) -> tuple[str, ...]:
    return tuple(set(network.peers.values()))


def _to_cluster(ports: frozenset[int]) -> str:
    return f"ct state new tcp dport {{ {', '.join(map(str, sorted(ports)))} }}"


def _refuse_more(counters: str, ip: str) -> str:
    return f"add @{counters} {{ {ip} saddr ct count over {MAX_CONNECTIONS} }} reject with tcp reset"

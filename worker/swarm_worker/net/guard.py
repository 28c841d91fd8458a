"""Keeps strangers and containers out of the overlay networks, and from using up the managers' memory.

Every node has this table, also without networks; it is written before any VXLAN device exists.

A VXLAN device delivers every packet that reaches its UDP port, from anyone, into a network that the sender chooses.
So packets to this port are accepted only from nodes that share a network with this one:

    prerouting   drops what a container sends under an address that does not belong to its bridge, such as a node's.
                 Packets from nodes skip connection tracking, and with it NAT: no port published on this node takes them
                 Drops what comes through a WireGuard tunnel, but for overlay packets to this node: else tunnels would
                 lead containers and stolen nodes past the firewalls between the nodes
    input        drops what others send
    postrouting  drops what containers send through this node, whose address NAT would give them

Packets of an encrypted network are accepted only from the tunnel addresses of its nodes, and these only from the
WireGuard device, which knows who may use them.

The port is filtered in IPv4 only, because the devices have no IPv6 socket.

A manager keeps memory for each connection, also before anyone authenticates: `input` refuses more than MAX_CONNECTIONS
at a time from one address. Nodes may open more: `forward` limits their containers, which arrive with their address.
Managers listen on IPv6, too; a second table limits the connections from each address there.
"""

from dataclasses import dataclass, replace
from functools import partial
from ipaddress import IPv4Network

from swarm_api.naming import WIREGUARD_DEVICE
from swarm_api.tunnel_addresses import ALL_TUNNELS, tunnel_subnet

from swarm_worker.net.nftables import Rules, element_command, elements
from swarm_worker.net.plan import NetworkPlan

TABLE = "sw_guard"
_element = partial(element_command, f"ip {TABLE}")
_VXLAN_ID = "@th,96,24"  # in a packet: 24 bits after the UDP header and the first half of VXLAN's
MAX_CONNECTIONS = 200  # to a node's manager, from one address


@dataclass(frozen=True)
class Guard(Rules):
    """The contents of the table."""

    nodes: frozenset[str]  # the addresses that overlay traffic comes from, and those of the nodes
    overlay_port: int
    manager_ports: frozenset[int]
    encrypted: tuple[tuple[int, str], ...] = ()  # the VXLAN id and the tunnel addresses of each encrypted network

    def full(self) -> str:
        to_manager = _to_manager(self.manager_ports)
        return "\n".join(
            [
                f"table ip {TABLE}",
                f"delete table ip {TABLE}",
                f"table ip {TABLE} {{",
                f"  set nodes {{ type ipv4_addr;{elements(self.nodes)} }}",
                "  set clients { type ipv4_addr; size 65535; flags dynamic; }",
                "  set containers { type ipv4_addr; size 65535; flags dynamic; }",
                "  chain tunnels {",
                f"    udp dport {self.overlay_port} fib daddr type local return",
                "    drop",
                "  }",
                "  chain prerouting {",
                "    type filter hook prerouting priority -310;",
                f'    iifname "{WIREGUARD_DEVICE}" jump tunnels',
                "    meta l4proto tcp accept",
                f'    udp dport {self.overlay_port} meta iifkind "bridge" fib saddr . iif oif missing drop',
                f"    udp dport {self.overlay_port} ip saddr @nodes fib daddr type local notrack",
                "  }",
                "  chain input {",
                "    type filter hook input priority -10;",
                f"    udp dport {self.overlay_port} ip saddr != @nodes drop",
                f'    udp dport {self.overlay_port} ip saddr {ALL_TUNNELS} iifname != "{WIREGUARD_DEVICE}" drop',
                *(
                    f"    udp dport {self.overlay_port} {_VXLAN_ID} {vni} ip saddr != {addresses} drop"
                    for vni, addresses in self.encrypted
                ),
                f'    iifname != "lo" {to_manager} ip saddr != @nodes {_refuse_more("clients")}',
                "  }",
                "  chain forward {",
                "    type filter hook forward priority -10;",
                f"    {to_manager} ip saddr != @nodes ip daddr @nodes {_refuse_more('containers')}",
                "  }",
                "  chain postrouting {",
                "    type filter hook postrouting priority 110;",
                f"    udp dport {self.overlay_port} ct status & (snat | dnat) == snat drop",
                "  }",
                "}",
                "",
            ]
        )

    def change(self, old: Rules) -> str:
        assert isinstance(old, Guard)
        if replace(self, nodes=old.nodes) != old:
            return self.full()
        lines = [_element("delete", "nodes", address) for address in sorted(old.nodes - self.nodes)]
        lines += [_element("add", "nodes", address) for address in sorted(self.nodes - old.nodes)]
        return "".join(f"{line}\n" for line in lines)


@dataclass(frozen=True)
class Ipv6Guard(Rules):
    """The contents of the table in the family ip6."""

    manager_ports: frozenset[int]

    def full(self) -> str:
        limit = _refuse_more("clients", "ip6 saddr")
        return "\n".join(
            [
                f"table ip6 {TABLE}",
                f"delete table ip6 {TABLE}",
                f"table ip6 {TABLE} {{",
                "  set clients { type ipv6_addr; size 65535; flags dynamic; }",
                "  chain input {",
                "    type filter hook input priority -10;",
                f'    iifname != "lo" {_to_manager(self.manager_ports)} {limit}',
                "  }",
                "}",
                "",
            ]
        )

    def change(self, old: Rules) -> str:
        return "" if self == old else self.full()


def guard(plan: NetworkPlan, overlay_port: int, manager_ports: frozenset[int]) -> Guard:
    """The guard of a node with this plan."""
    networks = plan.networks.values()
    nodes = {address for network in networks for address in network.peers.values()}
    nodes |= plan.other_nodes
    encrypted = tuple(sorted((n.vni, str(tunnel_subnet(IPv4Network(n.subnet)))) for n in networks if n.encrypted))
    return Guard(frozenset(nodes), overlay_port, manager_ports, encrypted)


def _to_manager(ports: frozenset[int]) -> str:
    return f"ct state new tcp dport {{ {', '.join(map(str, sorted(ports)))} }}"


def _refuse_more(counters: str, client: str = "ip saddr") -> str:
    return f"add @{counters} {{ {client} ct count over {MAX_CONNECTIONS} }} reject with tcp reset"

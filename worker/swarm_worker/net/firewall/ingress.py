"""Published ports: every node accepts connections on them and forwards these to the service's endpoints on any node.

    prerouting, output  protocol . port, to an address of this node -> the port's chain, which marks the connection and
                        rewrites its destination to the next endpoint in the ingress network
    postrouting         a connection keeps the client's address; return_path.py brings the answers back to this node.
                        It gets this node's gateway address if it comes from the loopback or from an overlay network,
                        if the endpoint's node has no return path, or if its port still hides addresses
    a port published at 127.0.0.1 leaves connections to other addresses alone: nothing listens there
    port 53 leaves addresses such as 127.0.0.53 to the machine's resolver (engine/dns_port.py)

forwarding.py lets marked connections pass Docker's firewall.  Addresses in overlay networks are left to virtual_ips.py
and the containers.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from swarm_worker.net.families import IPV4, IPV6, Family
from swarm_worker.net.firewall.nftables import Rules, Targets, changed_items, element_command, elements, nat_chains
from swarm_worker.net.kernel.host import DNS_PORT, LOCALHOST, PROC_NET, PortKey, listening_ports
from swarm_worker.net.plan import NetworkPlan, NetworkView

TABLE = "sw_ing"
MARK = "0x7377"  # of connections to published ports
_KEEPS_MARK = "0x17377"  # of those whose port keeps the client's address


@dataclass(frozen=True)
class Ports(Rules):
    """The contents of the table."""

    targets: Mapping[PortKey, Targets]  # -> "address . port" of each endpoint
    keeping: frozenset[PortKey]  # ports that keep the client's address
    loopback: frozenset[PortKey]  # ports that only programs on this node reach
    subnets: frozenset[str]  # of all overlay networks
    family: Family = IPV4
    without_return_path: frozenset[str] = frozenset()  # the endpoints on such nodes

    def full(self) -> str:
        ip, address_type = self.family.nft, self.family.address_type
        ports = {_key(key): f"goto {_chain(key)}" for key in self.targets}
        keeps = f"ct mark {_KEEPS_MARK} ct status dnat"
        return "\n".join(
            [
                f"table {ip} {TABLE}",
                f"delete table {ip} {TABLE}",
                f"table {ip} {TABLE} {{",
                f"  set overlays {{ type {address_type}; flags interval;{elements(self.subnets)} }}",
                f"  set without_return_path {{ type {address_type};{elements(self.without_return_path)} }}",
                *(f"  chain {_chain(key)} {{ {'; '.join(self._rules(key))}; }}" for key in sorted(self.targets)),
                f"  map ports {{ type inet_proto . inet_service : verdict;{elements(ports)} }}",
                "  chain select {",
                # The kernel cannot route these to a container. A refusal makes clients of `localhost` try IPv4.
                *(["    ip6 daddr { ::1, fe80::/10 } return"] if self.family is IPV6 else []),
                f"    {ip} daddr != @overlays meta l4proto . th dport vmap @ports",
                "  }",
                # The kernel refuses a neighbour's packet to 127.0.0.1 only later, if it still has that destination.
                *nat_chains(
                    "prerouting", -105, f"{ip} daddr != {self.family.loopback} fib daddr type local jump select"
                ),
                *nat_chains("output", -105, "fib daddr type local jump select"),
                *nat_chains(
                    "postrouting",
                    90,
                    f"ct mark {MARK} ct status dnat masquerade",
                    f"{keeps} {ip} saddr {self.family.loopback} masquerade",
                    f"{keeps} {ip} saddr @overlays masquerade",
                    f"{keeps} {ip} daddr @without_return_path masquerade",
                    f"{keeps} fib saddr type local snat to {ip} saddr",  # or the engine may masquerade it
                ),
                "}",
                "",
            ]
        )

    def change(self, old: Rules) -> str:
        assert isinstance(old, Ports)
        ip = self.family.nft
        element = partial(element_command, f"{ip} {TABLE}")
        closed = [key for key in old.targets if key not in self.targets]
        opened = [key for key in self.targets if key not in old.targets]
        lines = [element("delete", "ports", _key(key)) for key in closed]  # before the chains that they refer to
        lines += [f"flush chain {ip} {TABLE} {_chain(key)}" for key in closed]
        lines += [f"delete chain {ip} {TABLE} {_chain(key)}" for key in closed]
        lines += [element("delete", "overlays", subnet) for subnet in sorted(old.subnets - self.subnets)]
        for verb, first, second in (("delete", old, self), ("add", self, old)):
            addresses = sorted(first.without_return_path - second.without_return_path)
            lines += [element(verb, "without_return_path", address) for address in addresses]
        changed = changed_items(old.targets, self.targets)
        other_rules = (self.keeping ^ old.keeping) | (self.loopback ^ old.loopback)
        changed |= {key: self.targets[key] for key in other_rules if key in self.targets}
        for key in changed:
            lines.append(f"{'flush' if key in old.targets else 'add'} chain {ip} {TABLE} {_chain(key)}")
            lines += [f"add rule {ip} {TABLE} {_chain(key)} {rule}" for rule in self._rules(key)]
        lines += [element("add", "overlays", subnet) for subnet in sorted(self.subnets - old.subnets)]
        lines += [element("add", "ports", f"{_key(key)} : goto {_chain(key)}") for key in opened]
        return "".join(f"{line}\n" for line in lines)

    def _rules(self, key: PortKey) -> list[str]:
        """The rules of a port's chain."""
        ip = self.family.nft
        exceptions = [f"{ip} daddr != {self.family.loopback} return"] if key in self.loopback else []
        if key[1] == DNS_PORT and self.family is IPV4:
            exceptions.append(f"ip daddr {IPV4.loopback} ip daddr != {LOCALHOST} return")
        mark = _KEEPS_MARK if key in self.keeping else MARK
        dnat = f"meta l4proto {key[0]} dnat {ip} to {self.targets[key].choice(self.family)}"
        return [*exceptions, f"ct mark set {mark}", dnat]


def ports(plan: NetworkPlan) -> Ports:
    """The published ports that have endpoints. The kernel refuses connections to the others by itself."""
    targets = {
        (port.protocol, port.published_port): Targets(
            tuple(f"{address} . {target_port}" for address, target_port in port.destinations()), port.affinity
        )
        for port in plan.ports
        if port.targets
    }
    subnets = frozenset(network.subnet for network in plan.networks.values())
    keeping = frozenset((port.protocol, port.published_port) for port in plan.ports if port.keeps_client_address)
    loopback = frozenset((port.protocol, port.published_port) for port in plan.ports if port.loopback)
    stranded = _without_return_path(plan.ingress) if plan.ingress else frozenset()
    return Ports(targets, keeping & targets.keys(), loopback & targets.keys(), subnets, plan.family, stranded)


def _without_return_path(ingress: NetworkView) -> frozenset[str]:
    nodes = {gateway.node_id for gateway in ingress.gateways if gateway.lacks_return_path}
    return frozenset(one.address for one in ingress.endpoints if one.node_id in nodes) if nodes else frozenset()


def port_conflicts(published: Collection[PortKey], proc_net: Path = PROC_NET) -> list[str]:
    """A warning for each published port that a program on the node listens on: the program gets no connections."""
    if not published:
        return []
    open_ports = listening_ports(proc_net)
    return [
        f"Port {port}/{protocol} is published by a service, but a program on this node listens on it and gets no "
        "connections: publish another port or stop the program."
        for protocol, port in sorted(published)
        if (protocol, port) in open_ports
    ]


def _chain(key: PortKey) -> str:
    return f"port_{key[0]}_{key[1]}"


def _key(key: PortKey) -> str:
    return f"{key[0]} . {key[1]}"

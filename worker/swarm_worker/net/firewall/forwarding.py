"""What this node forwards from and to containers in overlay networks, also where Docker's own rules are gone.

    prerouting   what plain containers ask of name servers, by Docker's 127.0.0.11, goes to the node's resolver
    forward      within a network everything; into it only what a port redirects; nothing out of internal ones.
                 The ingress network holds the tasks of all stacks, so there containers talk to gateways only.
                 A task that has only internal networks besides is there for its routes, and only answers
    input        such tasks, and containers in internal or removed networks, get only names and pings from a node
    output       the node sends no redirects to containers
    postrouting  containers reach other machines under this node's address

A packet must pass every firewall of the node, so acceptance here is not enough: iptables' chain FORWARD, which Docker
and operators fill, gets three rules at the top, and two at its end, where only its policy follows.
"""

from dataclasses import dataclass

from swarm_api.defaults import MIN_IPV6_MTU
from swarm_api.naming import BRIDGE_PREFIX

from swarm_worker.net.families import IPV4, IPV6, Family
from swarm_worker.net.firewall import return_path
from swarm_worker.net.firewall.ingress import MARK
from swarm_worker.net.firewall.nftables import Rules, elements
from swarm_worker.net.kernel.commands import is_installed, run
from swarm_worker.net.plan import NetworkPlan

TABLE = "sw_forward"
_FIRST = (
    f"-m connmark --mark {MARK}/0xffff -j ACCEPT",  # published ports
    f"-m connmark --mark {return_path.MARK}/{return_path.MASK} -j ACCEPT",  # those of other nodes
    # Without this, every packet between two containers passes five rules of Docker for each network of the node.
    f"-i {BRIDGE_PREFIX}+ -o {BRIDGE_PREFIX}+ -m conntrack --ctstate ESTABLISHED -j ACCEPT",
)
_LAST = (f"-i {BRIDGE_PREFIX}+ -j ACCEPT", f"-o {BRIDGE_PREFIX}+ -j ACCEPT")
_ENGINES_DROPS = ("-j DOCKER-ISOLATION", "-j DOCKER-FORWARD")
#: They would name a plain container, which other nodes reach only through its gateway, or the return path's hop.
_REDIRECTS = {IPV4: "icmp type redirect", IPV6: "icmpv6 type nd-redirect"}
#: Every node has an address in the network, its gateway, and programs that listen on all addresses would answer there.
_NO_PROGRAMS_OF_NODES = (
    "    meta l4proto { icmp, ipv6-icmp } accept",
    "    meta l4proto { tcp, udp } th dport 53 fib daddr . iif type local accept",
    "    ct state new reject",
)
#: A VXLAN device answers a packet that is too large for the path to the other node, but the kernel does not undo NAT
#: for that answer. So clients of virtual IPs and published ports send TCP segments that fit every path: the smallest
#: MTU of IPv6, less 60 bytes of headers.
_SMALL_SEGMENTS = (
    f'tcp flags syn iifname "{BRIDGE_PREFIX}*" ct status dnat ct direction reply '
    f"tcp option maxseg size set {MIN_IPV6_MTU - 60}"
)
#: So do tasks, to the clients of other nodes. That answer comes under the client's address, which may be this node's.
_SMALL_ANSWERS = (
    f"tcp flags syn ct mark & {return_path.MASK} == {return_path.MARK} tcp option maxseg size set {MIN_IPV6_MTU - 60}"
)
#: What is left of new connections between two networks goes to published ports. Without its userland proxy, Docker
#: drops those to ports in host mode, unless they have the mark.
_TO_HOST_PORTS = f'ct state new iifname "{BRIDGE_PREFIX}*" oifname "{BRIDGE_PREFIX}*"'
_ANY_RESULT = range(256)


@dataclass(frozen=True)
class Forwarding(Rules):
    """The contents of the table."""

    bridges: frozenset[str]
    internal: frozenset[str]  # those of them that lead nowhere else
    subnets: frozenset[str]  # of the others
    lookups: tuple[tuple[str, str, str], ...] = ()  # (addresses of plain containers, their subnet, its gateway here)
    family: Family = IPV4
    ingress: str = ""  # the bridge of the ingress network
    gateways: frozenset[str] = frozenset()  # of all nodes in it
    removed: frozenset[str] = frozenset()  # bridges that wait for their last container to leave, internal or not
    inbound_only: frozenset[str] = frozenset()  # the addresses of the tasks that only answer in the ingress network

    def full(self) -> str:
        ip, address_type = self.family.nft, self.family.address_type
        within = frozenset(f'"{bridge}" . "{bridge}"' for bridge in self.bridges)
        internal = frozenset(f'"{bridge}"' for bridge in self.internal)
        removed = frozenset(f'"{bridge}"' for bridge in self.removed)
        return "\n".join(
            [
                f"table {ip} {TABLE}",
                f"delete table {ip} {TABLE}",
                f"table {ip} {TABLE} {{",
                f"  set within {{ type ifname . ifname;{elements(within)} }}",
                f"  set internal {{ type ifname;{elements(internal)} }}",
                f"  set removed {{ type ifname;{elements(removed)} }}",
                f"  set subnets {{ type {address_type}; flags interval;{elements(self.subnets)} }}",
                f"  set gateways {{ type {address_type};{elements(self.gateways)} }}",
                *self._inbound_only_set(),
                "  chain prerouting {",
                "    type nat hook prerouting priority -110;",
                *(
                    f"    {ip} saddr {plain} {ip} daddr != {subnet} "
                    f"meta l4proto {{ tcp, udp }} th dport 53 dnat to {here}"
                    for plain, subnet, here in self.lookups
                ),
                "  }",
                "  chain forward {",
                "    type filter hook forward priority -10;",
                f"    {_SMALL_SEGMENTS}",
                f"    {_SMALL_ANSWERS}",
                *(["    iifname @internal iifname . oifname != @within drop"] if internal else []),
                "    ct state established accept",  # most packets, without a lookup
                *self._only_answers(),
                *([f"    {self._between_published_tasks()} drop"] if self.ingress else ()),
                "    iifname . oifname @within accept",
                *(["    iifname @removed ct status dnat drop"] if removed else []),
                f'    oifname "{BRIDGE_PREFIX}*" ct state {{ invalid, untracked }} drop',
                f'    oifname "{BRIDGE_PREFIX}*" ct state new ct status & dnat == 0 drop',
                f"    {_TO_HOST_PORTS} ct original {ip} daddr != {self.family.loopback} ct mark set {MARK}",
                "  }",
                *(self._input() if internal or removed or self.inbound_only else ()),
                "  chain output {",
                "    type filter hook output priority -10;",
                f'    oifname "{BRIDGE_PREFIX}*" {_REDIRECTS[self.family]} drop',
                "  }",
                "  chain postrouting {",
                "    type nat hook postrouting priority 95;",
                f'    {ip} saddr @subnets oifname != "{BRIDGE_PREFIX}*" masquerade',
                "  }",
                "}",
                "",
            ]
        )

    def _only_answers(self) -> list[str]:
        """A refusal, because a program without a way out fails at once on a plain engine too."""
        if not self.inbound_only:
            return []
        sent = f'    iifname "{self.ingress}" {self.family.nft} saddr @inbound_only'
        return [
            f"{sent} ct state invalid drop",
            f"{sent} ct state new meta l4proto tcp reject with tcp reset",
            f"{sent} ct state new reject",
        ]

    def _input(self) -> list[str]:
        is_free = "iifname != @internal iifname != @removed"
        free = [f"    {is_free} accept"]
        if self.inbound_only:
            free = [
                f'    {is_free} iifname != "{self.ingress}" accept',
                f'    iifname "{self.ingress}" {self.family.nft} saddr != @inbound_only accept',
            ]
        return ["  chain input {", "    type filter hook input priority -5;", *free, *_NO_PROGRAMS_OF_NODES, "  }"]

    def _inbound_only_set(self) -> list[str]:
        if not self.inbound_only:
            return []
        # A task also has a link-local address, and none needs that for more than finding its neighbours.
        addresses = self.inbound_only | {"fe80::/10"} if self.family is IPV6 else self.inbound_only
        return [f"  set inbound_only {{ type {self.family.address_type}; flags interval;{elements(addresses)} }}"]

    def _between_published_tasks(self) -> str:
        ip = self.family.nft
        return (
            f'ct state new iifname "{self.ingress}" oifname "{self.ingress}" ct status & dnat == 0 '
            f"{ip} saddr != @gateways {ip} daddr != @gateways ct mark & {return_path.MASK} != {return_path.MARK}"
        )

    def change(self, old: Rules) -> str:
        return "" if self == old else self.full()  # it holds no state, and seldom changes


def forwarding(plan: NetworkPlan, existing: frozenset[str] = frozenset()) -> Forwarding:
    """What a node with this plan and these `existing` overlay bridges forwards."""
    networks = plan.networks.values()
    ingress = plan.ingress
    only_answering = [task for task in plan.tasks if ingress and ingress.network_id in task.inbound_only]
    return Forwarding(
        bridges=frozenset(network.bridge for network in networks),
        internal=frozenset(network.bridge for network in networks if network.internal),
        subnets=frozenset(network.subnet for network in networks if not network.internal),
        lookups=tuple((n.attachable_range, n.subnet, n.gateway) for n in networks if n.attachable_range),
        family=plan.family,
        ingress=ingress.bridge if ingress else "",
        gateways=ingress.gateway_addresses if ingress else frozenset(),
        removed=existing - {network.bridge for network in networks},
        inbound_only=frozenset(address for task in only_answering for _, address in task.addresses),
    )


def pass_other_firewalls(family: Family) -> bool:
    """Have our rules in the chain FORWARD, the first ones before those by which Docker separates networks.

    Returns whether Docker has rules there.  Raises CommandError.
    """
    rules = run([family.iptables, "-w", "-S", "FORWARD"]).splitlines()
    drops = next((place for place, rule in enumerate(rules) if any(drop in rule for drop in _ENGINES_DROPS)), None)
    for first in _FIRST:
        if f"-A FORWARD {first}" not in rules[:drops]:
            if f"-A FORWARD {first}" in rules:
                run([family.iptables, "-w", "-D", "FORWARD", *first.split()])
            run([family.iptables, "-w", "-I", "FORWARD", *first.split()])
    for last in _LAST:
        if f"-A FORWARD {last}" not in rules:
            run([family.iptables, "-w", "-A", "FORWARD", *last.split()])
    return any("DOCKER" in rule for rule in rules)


def leave_other_firewalls(family: Family) -> None:
    """Remove our rules from the chain FORWARD. Raises CommandError when iptables cannot be run."""
    if not is_installed(family.iptables):  # a manager without an engine needs none
        return
    rules = run([family.iptables, "-w", "-S", "FORWARD"], accept=_ANY_RESULT).splitlines()
    for rule in (*_FIRST, *_LAST):
        if f"-A FORWARD {rule}" in rules:
            run([family.iptables, "-w", "-D", "FORWARD", *rule.split()], accept=_ANY_RESULT)

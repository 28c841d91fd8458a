"""Sends a task's answers back through the node that has taken the connection at a published port.

That node keeps the client's address (ingress.py), so only the MAC address of its gateway tells where the answers have
to go.  Each gateway has a number, which becomes part of the connection's mark:

    prerouting   a packet from another node's gateway, under an address from outside, gets that gateway's mark.  It also
                 gets a conntrack zone of that number: a client may call two nodes from one port, and NAT then gives one
                 of the two connections another
    marks        the connection keeps the mark, and the answers get it
    postrouting  no other program's rule masquerades the connection
    one route    sends marked packets into the ingress network, to an address that nobody has (`return_hop`).  Its rule
                 precedes the machine's own addresses, because the client may be this very machine
    output       the bridge gives them the MAC address of their gateway, and takes off the mark, which the VXLAN packet
                 would inherit

So any number of nodes needs one routing rule.  net/task_routes.py has the part in the task's own namespace.
"""

import socket
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address

from swarm_worker.net.errors import CommandError, KernelError
from swarm_worker.net.families import FAMILIES, IPV4, IPV6, Family
from swarm_worker.net.firewall.nftables import Rules, Table, is_taken
from swarm_worker.net.kernel import policy_routes
from swarm_worker.net.kernel.sysctl import has_ipv6
from swarm_worker.net.plan import NetworkView, mac_of

TABLE = "sw_return"
MARK, MASK = "0x7378", "0xffff"  # the bits above the mask are the gateway's number
_MAX_NUMBER = 0xFFFF
_RULE = policy_routes.Rule(priority=0, mark=(int(MARK, 16), int(MASK, 16)))

_Numbers = tuple[tuple[str, int], ...]  # the MAC address and the number of each other node's gateway


@dataclass(frozen=True)
class Arrivals(Rules):
    """The contents of the table of one IP version."""

    bridge: str  # of the ingress network
    subnet: str
    numbers: _Numbers
    family: Family = IPV4

    def full(self) -> str:
        ip = self.family.nft
        zones = ", ".join(f"{mac} : {number}" for mac, number in self.numbers)
        marks = ", ".join(f"{mac} : {_mark(number)}" for mac, number in self.numbers)
        arrives = (
            f'iifname "{self.bridge}" {ip} saddr != {self.subnet} '
            f"meta mark set ether saddr map {{ {marks} }} ct original zone set ether saddr map {{ {zones} }}"
        )
        return "\n".join(
            [
                f"table {ip} {TABLE}",
                f"delete table {ip} {TABLE}",
                f"table {ip} {TABLE} {{",
                "  chain prerouting {",
                "    type filter hook prerouting priority -305;",
                *([f"    {arrives}"] if self.numbers else []),
                "  }",
                "  chain marks {",
                "    type filter hook prerouting priority -160;",
                f"    ct mark & {MASK} == {MARK} meta mark set ct mark accept",
                f'    meta mark & {MASK} == {MARK} iifname "{self.bridge}" ct state new ct mark set meta mark',
                "  }",
                "  chain postrouting {",
                "    type nat hook postrouting priority 85;",
                f"    ct mark & {MASK} == {MARK} snat to {ip} saddr",
                "  }",
                "}",
                "",
            ]
        )

    def change(self, old: Rules) -> str:
        return "" if self == old else self.full()  # it holds no state, and changes only with the nodes


@dataclass(frozen=True)
class Departures(Rules):
    """The contents of the table in the family bridge."""

    hop: str  # `NetworkView.return_hop`
    numbers: _Numbers

    def full(self) -> str:
        macs = ", ".join(f"{_mark(number)} : {mac}" for mac, number in self.numbers)
        departs = f"ether daddr {mac_of(self.hop)} ether daddr set meta mark map {{ {macs} }} meta mark set 0"
        return "\n".join(
            [
                f"table bridge {TABLE}",
                f"delete table bridge {TABLE}",
                f"table bridge {TABLE} {{",
                "  chain output {",
                "    type filter hook output priority -300;",
                *([f"    {departs}"] if self.numbers else []),
                "  }",
                "}",
                "",
            ]
        )

    def change(self, old: Rules) -> str:
        return "" if self == old else self.full()


class ReturnPath:
    """Keeps the tables and the route equal to the ingress network."""

    def __init__(self) -> None:
        self._arrivals = {family: Table(TABLE, family.nft) for family in FAMILIES}
        self._departures = Table(TABLE, "bridge")
        self._applied: object = None  # all that the last successful apply() depended on
        self._may_exist = True  # from an earlier worker
        self.lacks = ""  # as `missing_support`, once the kernel has refused the path

    def apply(self, ingress: NetworkView | None, *, full: bool) -> None:
        """Write what has changed; with `full`, also what another program changed. Raises NetworkError or OSError."""
        if ingress is None:
            self._remove()
            return
        gateways = [gateway.address for gateway in ingress.gateways]
        wanted = (ingress.subnet, ingress.ipv6_subnet, gateways, socket.if_nametoindex(ingress.bridge))
        if not full and (self.lacks or wanted == self._applied):
            return
        self._applied, self._may_exist = None, True
        try:
            self._write(ingress, numbered(gateways), full=full)
        except (CommandError, KernelError):
            # Other nodes then hide their clients' addresses, which a failure that passes must not cause.
            self.lacks = self.lacks or missing_support()
            if not self.lacks:
                raise
        else:
            self._applied, self.lacks = wanted, ""

    def _write(self, ingress: NetworkView, numbers: _Numbers, *, full: bool) -> None:
        self._departures.apply(Departures(ingress.return_hop, numbers), verify=full)
        _route(IPV4, ingress.return_hop, ingress.subnet, ingress.bridge)
        self._arrivals[IPV4].apply(Arrivals(ingress.bridge, ingress.subnet, numbers), verify=full)
        if ingress.ipv6_subnet:
            _route(IPV6, ingress.ipv6(ingress.return_hop), ingress.ipv6_subnet, ingress.bridge)
            self._arrivals[IPV6].apply(Arrivals(ingress.bridge, ingress.ipv6_subnet, numbers, IPV6), verify=full)

    def _remove(self) -> None:
        if self._may_exist:
            for family in _families():
                self._arrivals[family].remove()
                policy_routes.remove(family)
            self._departures.remove()
            self._applied, self._may_exist, self.lacks = None, False, ""


def numbered(gateways: Iterable[str]) -> _Numbers:
    """Give each gateway a number that is not 0. It comes from the address, so it outlasts the worker."""
    macs: dict[int, str] = {}
    for address in sorted(map(IPv4Address, gateways)):
        number = int(address) % _MAX_NUMBER + 1
        while number in macs:  # only in a subnet that is larger than a /16
            number = number % _MAX_NUMBER + 1
        macs[number] = mac_of(str(address))
    return tuple((mac, number) for number, mac in macs.items())


def missing_support() -> str:
    """Return what the kernel lacks for the path, such as "routing rules"; empty if nothing, or if nft cannot ask it."""
    if not policy_routes.is_supported(IPV4):
        return "routing rules (CONFIG_IP_MULTIPLE_TABLES)"
    numbers = numbered(["192.0.2.1"])
    trials = {
        "conntrack zones or marks in nftables": Arrivals("trial", "192.0.2.0/24", numbers).full(),
        "nftables for bridges": Departures("192.0.2.3", numbers).full(),
    }
    for name, rules in trials.items():
        trial = rules.replace(" sw_", " trial_sw_")  # apart from the table in use
        if not is_taken(trial) and is_taken("table ip trial") and not is_taken(trial):
            return name
    return ""


def _families() -> tuple[Family, ...]:
    return FAMILIES if has_ipv6() else (IPV4,)


def _route(family: Family, hop: str, subnet: str, bridge: str) -> None:
    try:
        policy_routes.add(family, [_RULE])
        policy_routes.move_to_front(family)
        policy_routes.set_default_route(hop)
        policy_routes.set_direct_route(subnet, bridge)  # for the VXLAN device's word that an answer was too large
    except OSError as error:
        raise KernelError(f"The kernel refused the route for answers of published ports: {error.strerror}.") from error


def _mark(number: int) -> str:
    return f"{number << 16 | int(MARK, 16):#x}"

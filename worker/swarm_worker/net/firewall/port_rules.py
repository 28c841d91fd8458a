"""The table that decides under which addresses a port of a bridge may send; port_guard.py keeps it up to date.

    port       a bound port sends under its container's addresses
    unbound    any other port of an overlay's bridge sends under unbound addresses, each with its own MAC address
    unknown    finds the frames for `unbound`.  Not every kernel can match the bridge of a frame, so these are the ones
               from or to an address of an overlay, unless their port is known to belong to another bridge

Overlay networks have nothing but IP and ARP.  Other frames are dropped, because some hold the same in a way that the
rules do not see and receivers accept, such as a VLAN tag with the id 0.  In IPv6 a container advertises only its own
addresses to its neighbours, and sends nothing that routers send.

VXLAN devices are not filtered: each node guards its own containers.  Frames for a bridge itself, such as LLDP's, pass
none of its hooks: it learns nothing from them (net/overlay.py), and the node takes no packets from them (guard.py).
"""

from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Address, IPv6Network
from typing import NamedTuple

from swarm_api import naming

from swarm_worker.net.firewall.nftables import Rules, elements
from swarm_worker.net.firewall.unbound_addresses import UnboundAddress
from swarm_worker.net.plan import mac_of

TABLE = "sw_ports"
PORT_PREFIX = "veth"  # of the engine's names
_FROM_ROUTERS = "icmpv6 type { nd-router-advert, nd-redirect, mld-listener-query }"
_SOLICITS, _ADVERTISES = "icmpv6 type nd-neighbor-solicit", "icmpv6 type nd-neighbor-advert"
_ADVERTISED_ADDRESS = "@th,64,128"  # nft has a name for it from 1.0.9 only
_ONLY_OPTION = "ip6 length 32 @th,192,64"  # of a solicitation or an advertisement: type, length, MAC address
_NOT_KNOWN = f'iifname "{PORT_PREFIX}*" iifname != @foreign'


class Sender(NamedTuple):
    """What a container may send under in one network."""

    port: str  # the bridge's interface that leads to it
    mac: str
    address: str

    @property
    def is_ipv6(self) -> bool:
        return ":" in self.address


@dataclass(frozen=True)
class Senders(Rules):
    """The contents of the table."""

    senders: frozenset[Sender]
    subnets: frozenset[str] = frozenset()  # of the overlays, in both IP versions
    unbound: frozenset[UnboundAddress] = frozenset()
    foreign: frozenset[str] = frozenset()  # the ports of other bridges

    def full(self) -> str:
        lines = [f"table bridge {TABLE}", f"delete table bridge {TABLE}", f"table bridge {TABLE} {{"]
        lines += [f"  set {name} {{ type {kind};{elements(items)} }}" for name, (kind, items) in self._sets().items()]
        for name, rules in self._chains().items():
            lines += [f"  chain {name} {{", *(f"    {rule}" for rule in rules), "  }"]
        return "\n".join([*lines, "}", ""])

    def change(self, old: Rules) -> str:
        assert isinstance(old, Senders)
        if self._chains() != old._chains():
            return self.full()
        lines, before = [], old._sets()
        for name, (_, items) in self._sets().items():
            gone, new = before[name][1] - items, items - before[name][1]
            lines += [f"delete element bridge {TABLE} {name} {{ {', '.join(sorted(gone))} }}"] if gone else []
            lines += [f"add element bridge {TABLE} {name} {{ {', '.join(sorted(new))} }}"] if new else []
        return "".join(f"{line}\n" for line in lines)

    def _sets(self) -> dict[str, tuple[str, frozenset[str]]]:
        """The type and the elements of each."""
        bound, unbound = self.senders, self.unbound
        sets = {
            "macs": ("ifname . ether_addr", {f'"{s.port}" . {s.mac}' for s in bound}),
            "senders": (
                "ifname . ether_addr . ipv4_addr",
                {f'"{s.port}" . {s.mac} . {s.address}' for s in bound if not s.is_ipv6},
            ),
            "ipv6_addresses": ("ifname . ipv6_addr", {f'"{s.port}" . {s.address}' for s in bound if s.is_ipv6}),
            "ports": ("ifname", {f'"{s.port}"' for s in bound}),
            "bound_macs": ("ether_addr", {s.mac for s in bound}),
            "unbound_senders": ("ether_addr . ipv4_addr", {f"{u.mac} . {u.address}" for u in unbound}),
            "unbound_macs": ("ether_addr", {u.mac for u in unbound}),
            "unbound_ipv6": ("ipv6_addr", {u.ipv6_address for u in unbound if u.ipv6_address}),
            "unbound_plain": ("ipv4_addr", {u.address for u in unbound if u.is_plain}),
            "foreign": ("ifname", {f'"{port}"' for port in self.foreign}),
        }
        return {name: (kind, frozenset(items)) for name, (kind, items) in sets.items()}

    def _chains(self) -> dict[str, list[str]]:
        ipv4 = [IPv4Network(subnet) for subnet in sorted(self.subnets) if ":" not in subnet]
        ipv6 = [IPv6Network(subnet) for subnet in sorted(self.subnets) if ":" in subnet]
        macs = [f"{mac_of(str(subnet[0]))}-{mac_of(str(subnet[-1]))}" for subnet in ipv4]
        advertised = sorted((sender.port, _number(sender.address)) for sender in self.senders if sender.is_ipv6)
        return {
            "prerouting": [
                "type filter hook prerouting priority -300;",
                f'iifname "{naming.VXLAN_PREFIX}*" accept',
                "ether type ip iifname . ether saddr . ip saddr @senders accept",  # most packets: one lookup
                "iifname @ports goto port",
                f"{_NOT_KNOWN} goto unknown",
            ],
            "forward": [
                "type filter hook forward priority -300;",
                "ether type ip accept",
                "oifname @ports ether type != { ip, ip6, arp } drop",
                f"oifname @ports {_FROM_ROUTERS} drop",
            ],
            "port": [
                "ether type != { ip6, arp } drop",
                "iifname . ether saddr != @macs drop",
                "ether type arp iifname . arp saddr ether != @macs drop",
                "ether type arp arp saddr ip != 0.0.0.0 iifname . ether saddr . arp saddr ip != @senders drop",
                "ether type ip6 iifname . ip6 saddr != @ipv6_addresses drop",
                f"{_FROM_ROUTERS} drop",
                f"{_ADVERTISES} goto advertisements",
            ],
            "advertisements": [
                *(f'iifname "{port}" {_ADVERTISED_ADDRESS} {address} accept' for port, address in advertised),
                "drop",
            ],
            "unknown": [
                *(f"ether type {tag} vlan id 0 drop" for tag in ("8021q", "8021ad")),
                *([f"{_FROM_ROUTERS} drop"] if ipv6 else []),
                *(f"{match} goto unbound" for match in _of_overlays(macs, ipv4, ipv6)),
            ],
            "unbound": [
                "ether saddr @bound_macs drop",
                *(f"ether saddr {span} ether saddr != @unbound_macs drop" for span in macs),
                "ether saddr . ip saddr @unbound_senders accept",
                "arp saddr ether . arp saddr ip @unbound_senders accept",
                "ip saddr @unbound_plain accept",
                "arp saddr ip @unbound_plain accept",
                *self._discovery(),
                "icmpv6 type 133-137 drop",  # the rest of neighbour discovery
                "ip6 saddr @unbound_ipv6 accept",
                "drop",
            ],
        }

    def _discovery(self) -> Iterator[str]:
        """Rules that accept what a container says of its unbound IPv6 address, as Linux does."""
        for one in sorted(one for one in self.unbound if one.ipv6_address):
            target = f"{_ADVERTISES} {_ADVERTISED_ADDRESS} {_number(one.ipv6_address)}"
            for message, option in ((_SOLICITS, "0x0101"), (target, "0x0201")):
                names_mac = "" if one.is_plain else f"{_ONLY_OPTION} {option}{one.mac.replace(':', '')} "
                yield f"ip6 saddr {one.ipv6_address} {message} {names_mac}accept"


def _of_overlays(macs: list[str], ipv4: list[IPv4Network], ipv6: list[IPv6Network]) -> Iterator[str]:
    """Matches for the frames that name an address of an overlay."""
    for end in ("saddr", "daddr"):
        yield from (f"ether {end} {span}" for span in ("@bound_macs", *macs))
        yield from (f"ip {end} {subnet}" for subnet in ipv4)
        yield from (f"arp {end} ip {subnet}" for subnet in ipv4)
        yield from (f"ip6 {end} {subnet}" for subnet in ipv6)
    yield from (f"{_ADVERTISES} {_ADVERTISED_ADDRESS} {int(one[0]):#x}-{int(one[-1]):#x}" for one in ipv6)


def _number(ipv6_address: str) -> str:
    return f"{int(IPv6Address(ipv6_address)):#x}"

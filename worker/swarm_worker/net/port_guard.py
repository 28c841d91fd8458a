"""Lets each container send only under its own address and MAC address into an overlay network, ARP included.

Otherwise a container with NET_RAW, which Docker gives by default, could answer for another one and receive its traffic.
The engine knows a container's addresses and process; the kernel knows which port of a bridge leads to the network
namespace of that process.  What a container says of itself is not used.  A port is free until it is bound, some
milliseconds after its container started, so that no first packet is lost.

Overlay networks have nothing but IP and ARP.  Other frames are dropped, because some hold the same in a way that the
rules do not see and receivers accept, such as a VLAN tag with the id 0.  In IPv6 a container advertises only its own
addresses to its neighbours, and sends nothing that routers send.  Receivers would keep such a route for hours, so
these frames do not reach a bound port from one that is still free, either.

VXLAN devices are free, too: each node guards its own containers.
"""

import socket
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv6Address
from typing import NamedTuple

from swarm_api import naming

from swarm_worker.net.engine_networks import Attachment, NetworkDriver
from swarm_worker.net.nftables import Rules, Table, elements

TABLE = "sw_ports"
_FROM_ROUTERS = "nd-router-advert, nd-redirect, mld-listener-query"
_ADVERTISED_ADDRESS = "@th,64,128"  # nft has a name for it from 1.0.9 only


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

    def full(self) -> str:
        return "\n".join(
            [
                f"table bridge {TABLE}",
                f"delete table bridge {TABLE}",
                f"table bridge {TABLE} {{",
                *(f"  set {name} {{ type {kind};{elements(self._set(name))} }}" for name, kind in _SETS.items()),
                "  chain prerouting {",
                "    type filter hook prerouting priority -300;",
                f'    iifname "{naming.VXLAN_PREFIX}*" accept',
                "    ether type ip iifname . ether saddr . ip saddr @senders accept",  # most packets: one lookup
                "    iifname @ports jump port",
                "  }",
                "  chain forward {",
                "    type filter hook forward priority -300;",
                "    ether type ip accept",
                "    oifname @ports ether type != { ip, ip6, arp } drop",
                f"    oifname @ports icmpv6 type {{ {_FROM_ROUTERS} }} drop",
                "  }",
                "  chain advertisements {",
                *(f"    {rule}" for rule in self._advertisements()),
                "  }",
                "  chain port {",
                "    ether type != { ip6, arp } drop",
                "    iifname . ether saddr != @macs drop",
                "    ether type arp iifname . arp saddr ether != @macs drop",
                "    ether type arp arp saddr ip != 0.0.0.0 iifname . ether saddr . arp saddr ip != @senders drop",
                "    ether type ip6 iifname . ip6 saddr != @ipv6_addresses drop",
                f"    icmpv6 type {{ {_FROM_ROUTERS} }} drop",
                "    icmpv6 type nd-neighbor-advert goto advertisements",
                "  }",
                "}",
                "",
            ]
        )

    def change(self, old: Rules) -> str:
        assert isinstance(old, Senders)
        if self._advertisements() != old._advertisements():
            return self.full()
        lines = []
        for name in _SETS:
            gone, new = old._set(name) - self._set(name), self._set(name) - old._set(name)
            lines += [f"delete element bridge {TABLE} {name} {{ {', '.join(sorted(gone))} }}"] if gone else []
            lines += [f"add element bridge {TABLE} {name} {{ {', '.join(sorted(new))} }}"] if new else []
        return "".join(f"{line}\n" for line in lines)

    def _advertisements(self) -> list[str]:
        own = sorted((sender.port, int(IPv6Address(sender.address))) for sender in self.senders if sender.is_ipv6)
        return [*(f'iifname "{port}" {_ADVERTISED_ADDRESS} {address:#x} accept' for port, address in own), "drop"]

    def _set(self, name: str) -> frozenset[str]:
        match name:
            case "ports":
                return frozenset(f'"{sender.port}"' for sender in self.senders)
            case "macs":
                return frozenset(f'"{sender.port}" . {sender.mac}' for sender in self.senders)
            case "senders":
                return frozenset(f'"{s.port}" . {s.mac} . {s.address}' for s in self.senders if not s.is_ipv6)
            case _:
                return frozenset(f'"{sender.port}" . {sender.address}' for sender in self.senders if sender.is_ipv6)


_SETS = {
    "macs": "ifname . ether_addr",
    "senders": "ifname . ether_addr . ipv4_addr",
    "ipv6_addresses": "ifname . ipv6_addr",
    "ports": "ifname",
}


class PortGuard:
    """Keeps the table equal to the containers that run."""

    def __init__(self, driver: NetworkDriver) -> None:
        self._driver = driver
        self._table = Table(TABLE, "bridge")
        self._senders: dict[str, frozenset[Sender]] = {}  # by container
        self.containers: Mapping[str, Attachment] = {}  # the bound ones, by id; replaced, never changed
        self._bound_interfaces: frozenset[tuple[int, str]] = frozenset()

    def is_current(self) -> bool:
        """Whether no container came or went since the last update(). Costs little."""
        return frozenset(socket.if_nameindex()) == self._bound_interfaces

    def update(self, *, full: bool) -> None:
        """Bind the ports of new containers, and forget those that are gone. Raises NetworkError."""
        interfaces = frozenset(socket.if_nameindex())
        names = {name for _, name in interfaces}
        self._senders = {key: found for key, found in self._senders.items() if names.issuperset(s.port for s in found)}
        self.containers = {key: self.containers[key] for key in self._senders}
        bound = {sender.port for found in self._senders.values() for sender in found}
        unbound = self._bind({name for name in names - bound if name.startswith("veth")})
        self._table.apply(Senders(frozenset(sender for found in self._senders.values() for sender in found)))
        if full:
            self._table.verify()
        if not unbound:  # else the engine is still starting a container: look again soon
            self._bound_interfaces = interfaces

    def _bind(self, new: set[str]) -> set[str]:
        """Find the containers behind new ports; return those ports of overlay networks that have none yet."""
        if not new:
            return new
        from swarm_worker.net.bridge_ports import by_place, namespaces_of

        # Bound again with all their ports: plain containers, which may join a further network while they run, and
        # those of which the engine had made only some ports when these were listed.
        again = {
            key
            for key, container in self.containers.items()
            if container.is_plain or len({sender.port for sender in self._senders[key]}) < len(container.interfaces)
        }
        places = by_place(new | {sender.port for key in again for sender in self._senders[key]})
        ports = {place: port for place, port in places.items() if place[0].startswith(naming.BRIDGE_PREFIX)}
        if new.intersection(ports.values()):
            containers = self._driver.attachments(self.containers.keys() - again)
            namespaces = namespaces_of(container.pid for container in containers)
            for container in containers:
                if found := _senders(container, namespaces.get(container.pid), ports):
                    self._senders[container.container_id] = found
                    self.containers = {**self.containers, container.container_id: container}
        return set(ports.values()) - {sender.port for found in self._senders.values() for sender in found}

    def remove(self) -> None:
        """Remove the table, if it exists. Raises CommandError."""
        self._senders.clear()
        self.containers = {}
        self._bound_interfaces = frozenset()
        self._table.remove()


def _senders(container: Attachment, namespace: int | None, ports: Mapping[tuple[str, int], str]) -> frozenset[Sender]:
    """Every port may send under all addresses of its container: an answer may take another way than the question."""
    if namespace is None:
        return frozenset()
    addresses = [
        address for one in container.interfaces.values() for address in (one.address, one.ipv6_address) if address
    ]
    senders: set[Sender] = set()
    for network_id, interface in container.interfaces.items():
        if port := ports.get((naming.bridge_name(network_id), namespace)):
            link_local = [_link_local(interface.mac)] if interface.ipv6_address else []
            senders.update(Sender(port, interface.mac, address) for address in (*addresses, *link_local))
    return frozenset(senders)


def _link_local(mac: str) -> str:
    """The IPv6 address that the kernel gives to an interface, and under which it probes neighbours (RFC 4291, A)."""
    octets = bytes.fromhex(mac.replace(":", ""))
    return str(IPv6Address(b"\xfe\x80" + bytes(6) + bytes([octets[0] ^ 2]) + octets[1:3] + b"\xff\xfe" + octets[3:]))

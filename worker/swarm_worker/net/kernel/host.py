"""What the machine uses for itself: the ports that programs listen on, its routes and their MTUs."""

import contextlib
import ipaddress
import itertools
import json
import socket
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple, TypeVar

from swarm_api.addresses import join_address
from swarm_api.defaults import MAX_ROUTES, PROXY_UID, VXLAN_PORT
from swarm_api.naming import BRIDGE_PREFIX, VXLAN_PREFIX, WIREGUARD_DEVICE, bridge_of

from swarm_worker.net.families import family_of
from swarm_worker.net.kernel import sockets
from swarm_worker.net.kernel.commands import run

PROC_NET = Path("/proc/thread-self/net")
DNS_PORT, LOCALHOST = 53, "127.0.0.1"

PortKey = tuple[str, int]  # protocol, port
_Subnet = TypeVar("_Subnet", ipaddress.IPv4Network, ipaddress.IPv6Network)

_TCP_LISTEN, _TCP_HALF_OPEN, _UDP_UNCONNECTED = "0A", ("03", "0C"), "07"  # states in /proc/net/tcp and udp
_ROUTE_UP, _ROUTE_GATEWAY, _ROUTE_REJECT = 0x1, 0x2, 0x200  # flags in /proc/net/route
_ROUTE_ADVERTISED = 0x40000  # RTF_ADDRCONF, in /proc/net/ipv6_route
_MTU_OPTIONS = {socket.AF_INET: (socket.IPPROTO_IP, 14), socket.AF_INET6: (socket.IPPROTO_IPV6, 24)}  # IP_MTU, IPV6_MTU
_MAX_PACKET_BYTES = 65535
_ETHERNET_MTU = 1500
_MAX_ROUTES_READ = 4096  # a router has a million
#: Routes to more than this do not claim an address: half of the Internet through a VPN, a company's 10.0.0.0/8.
_WIDEST_CONNECTED, _WIDEST_ROUTED, _WIDEST_IPV6 = 8, 16, 48


def listening_ports(proc_net: Path = PROC_NET) -> set[PortKey]:
    """The ports that programs other than our proxy and the node's resolvers listen on, on any address."""
    found = set()
    overlays = _overlay_subnets(proc_net / "route")
    for protocol in ("tcp", "udp"):
        for address, port in _listeners(proc_net, protocol, except_uid=PROXY_UID):
            if port != DNS_PORT or not _is_for_resolvers(address, overlays):
                found.add((protocol, port))
    return found


def _is_for_resolvers(address: str, overlays: Iterable[ipaddress.IPv4Network]) -> bool:
    """Return whether a published port 53 leaves this address alone (engine/dns_port.py)."""
    if address.startswith("127."):
        return address != LOCALHOST
    parsed = ipaddress.ip_address(address)
    return any(parsed in subnet for subnet in overlays)


def _overlay_subnets(routes: Path) -> list[ipaddress.IPv4Network]:
    if not routes.exists():
        return []
    with routes.open() as lines:
        rows = [line.split() for line in itertools.islice(lines, _MAX_ROUTES_READ) if line.startswith(BRIDGE_PREFIX)]
    return [ipaddress.IPv4Network(f"{_address(row[1])}/{_address(row[7])}") for row in rows]


def tcp_listeners(proc_net: Path = PROC_NET) -> list[str]:
    """Where programs accept TCP connections, as HOST:PORT."""
    return sorted({join_address(*one) for one in _listeners(proc_net, "tcp")})


def udp_listeners(limit: int) -> list[tuple[str, int]]:
    """Return the addresses and ports of the first unconnected UDP sockets."""
    tables = (_listeners_in(PROC_NET / name, None) for name in ("udp", "udp6"))
    return [found for table in tables for found in itertools.islice(table, limit)]


class TcpOpens(NamedTuple):
    """How many TCP connections a network namespace has had. One to itself counts as both."""

    begun: int
    accepted: int


def tcp_opens() -> TcpOpens:
    """Return the counts of the calling thread's namespace."""
    names, values = (line.split() for line in (PROC_NET / "snmp").read_text().splitlines() if line.startswith("Tcp:"))
    return TcpOpens(int(values[names.index("ActiveOpens")]), int(values[names.index("PassiveOpens")]))


def _listeners(proc_net: Path, protocol: str, except_uid: int | None = None) -> list[tuple[str, int]]:
    if protocol == "tcp" and proc_net == PROC_NET:
        with contextlib.suppress(OSError):  # the files are slow, but every kernel has them
            return sockets.listening(except_uid)
    return [found for name in (protocol, f"{protocol}6") for found in _listeners_in(proc_net / name, except_uid)]


def _listeners_in(table: Path, except_uid: int | None) -> Iterator[tuple[str, int]]:
    if not table.exists():  # without IPv6
        return
    with table.open() as lines:
        for line in itertools.islice(lines, 1, None):
            _, local, _, state, *rest = line.split(maxsplit=8)
            if state in (_TCP_LISTEN, _UDP_UNCONNECTED):
                address, _, port = local.partition(":")
                if rest[3:4] != [str(except_uid)]:
                    yield _address(address), int(port, 16)
            elif table.name.startswith("tcp") and state not in _TCP_HALF_OPEN:
                return  # the kernel names those that listen first; the connections may be very many


class LastingPorts:
    """Leaves out ports that are open for a moment only, such as those of DNS queries."""

    def __init__(self) -> None:
        self._before: set[PortKey] | None = None

    def update(self, now: set[PortKey]) -> set[PortKey]:
        """Those of `now` that were open at the last call, too; at the first call all."""
        before, self._before = self._before, now
        return now if before is None else now & before


def routed_subnets(proc_net: Path = PROC_NET) -> list[str]:
    """The subnets (CIDR) that the machine reaches without the cluster's networks: the largest `MAX_ROUTES`, sorted."""
    with (proc_net / "route").open() as lines:
        found = {subnet for line in itertools.islice(lines, 1, _MAX_ROUTES_READ) if (subnet := _subnet(line))}
    return _largest(found)


def _largest(subnets: Iterable[_Subnet]) -> list[str]:
    largest = sorted(subnets, key=lambda subnet: (subnet.prefixlen, subnet))[:MAX_ROUTES]
    return [str(subnet) for subnet in sorted(largest)]


def overlay_bridges() -> frozenset[str]:
    """The names of the bridges that have a VXLAN device of ours."""
    return frozenset(bridge_of(name) for _, name in socket.if_nameindex() if name.startswith(VXLAN_PREFIX))


def has_overlay_devices() -> bool:
    """Whether the machine has a VXLAN or WireGuard device of ours."""
    return any(name.startswith((VXLAN_PREFIX, WIREGUARD_DEVICE)) for _, name in socket.if_nameindex())


def interface_addresses() -> dict[str, str]:
    """The interface of each address that others may know the machine by, IPv4 first. Raises CommandError."""
    return {
        address["local"]: link["ifname"]
        for link in json.loads(run(["ip", "-json", "address", "show"]))
        for address in link["addr_info"]
        if address["scope"] == "global" and not (address.get("temporary") or _is_floating(address))
    }


def _is_floating(address: dict[str, object]) -> bool:
    """Say whether an address has the marks that floating/interfaces.py gives it."""
    return address.get("prefixlen") in (32, 128) and all(map(address.get, ("deprecated", "noprefixroute", "dynamic")))


def path_mtu(addresses: Iterable[str]) -> int:
    """The largest packet that reaches all of these addresses; Ethernet's if there is no route to any.

    The kernel knows it from interfaces, routes, and routers that refused larger packets. Nothing is sent.
    """
    return min(filter(None, map(route_mtu, addresses)), default=_ETHERNET_MTU)


def route_mtu(address: str) -> int:
    """The largest packet that reaches an address of either IP version; 0 if there is no route to it."""
    family = family_of(address).socket_family
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((address, VXLAN_PORT))
        return min(probe.getsockopt(*_MTU_OPTIONS[family]), _MAX_PACKET_BYTES)
    return 0


def routed_ipv6_subnets(proc_net: Path = PROC_NET) -> list[str]:
    """As `routed_subnets`, in IPv6."""
    found = {
        subnet
        for subnet, flags, device in _ipv6_routes(proc_net)
        if _is_own_route(device, flags) and subnet.prefixlen >= _WIDEST_IPV6 and not subnet.is_link_local
    }
    return _largest(ipaddress.collapse_addresses(found))  # without the machine's own addresses, which may change often


def autoconfigured_interfaces(proc_net: Path = PROC_NET) -> set[str]:
    """The interfaces with an IPv6 route that the kernel learned from a router's advertisement."""
    return {device for _, flags, device in _ipv6_routes(proc_net) if flags & _ROUTE_ADVERTISED}


def _ipv6_routes(proc_net: Path) -> Iterator[tuple[ipaddress.IPv6Network, int, str]]:
    """The destination, flags and device of each route."""
    table = proc_net / "ipv6_route"
    if not table.exists():  # without IPv6
        return
    with table.open() as lines:
        for line in itertools.islice(lines, _MAX_ROUTES_READ):
            destination, length, _, _, _, _, _, _, flags, *device = line.split()
            yield ipaddress.IPv6Network((int(destination, 16), int(length, 16))), int(flags, 16), "".join(device)


def _is_own_route(device: str, flags: int) -> bool:
    return not device.startswith((BRIDGE_PREFIX, VXLAN_PREFIX)) and flags & (_ROUTE_UP | _ROUTE_REJECT) == _ROUTE_UP


def _subnet(line: str) -> ipaddress.IPv4Network | None:
    device, destination, _, flags_text, _, _, _, mask, *_ = line.split()
    flags = int(flags_text, 16)
    if not _is_own_route(device, flags):
        return None
    subnet = ipaddress.IPv4Network((_address(destination), _address(mask)))
    widest = _WIDEST_ROUTED if flags & _ROUTE_GATEWAY else _WIDEST_CONNECTED
    return subnet if subnet.prefixlen >= widest else None


def _address(text: str) -> str:
    words = (int(text[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(text), 8))
    return str(ipaddress.ip_address(b"".join(words)))

"""Drops the kernel's connection tracking entries of endpoints that no longer exist.

nftables picks an endpoint once for each connection, and conntrack remembers it.  That is right while an endpoint
drains.  Once it is gone its clients would hang, so their entries are deleted: the next packet is routed again, and
refused at once if no endpoint is left.

The table is read once for any number of endpoints.  The program `conntrack` reads it again for each, which holds up the
next change for seconds on a busy node.  Everything raises KernelError.
"""

import contextlib
import errno
import re
import socket
from collections.abc import Callable, Collection, Iterable, Iterator
from ipaddress import ip_address, ip_network

from swarm_worker.net.errors import KernelError
from swarm_worker.net.families import Family
from swarm_worker.net.kernel.raw_netlink import NESTED, NETLINK_NETFILTER, RawNetlink, attribute, attributes

# From linux/netfilter/nfnetlink_conntrack.h.
_GET, _DELETE = 0x101, 0x102
_HEADER_BYTES = 4
_ORIGINAL, _REPLY, _STATUS, _ZONE = 1, 2, 3, 18  # of a connection
_ADDRESSES, _PORTS = 1, 2  # of each of its directions
_IPV4_SOURCE, _IPV6_SOURCE = 1, 3
_PROTOCOL, _DESTINATION_PORT = 1, 3
_SOURCE_NAT, _DESTINATION_NAT = 1 << 4, 1 << 5  # in its status

_Connection = dict[int, bytes]


def forget(family: Family, addresses: Collection[str]) -> None:
    """Delete the entries of connections to these endpoints."""
    if packed := {ip_address(address).packed for address in addresses}:
        _delete(family, packed, lambda connection: _endpoint(connection) in packed)


def forget_udp_ports(family: Family, ports: Collection[int], endpoints: Collection[str]) -> None:
    """Delete the entries of published ports, for clients that kept sending while these had no endpoint.

    Translated flows stay: they have an endpoint, or leave a container.  So do those to the address of an endpoint.
    """
    if not ports:
        return
    wanted, served = {port.to_bytes(2) for port in ports}, {ip_address(address).packed for address in endpoints}

    def is_stale(connection: _Connection) -> bool:
        sent = attributes(attributes(connection[_ORIGINAL])[_PORTS])
        if sent[_PROTOCOL][0] != socket.IPPROTO_UDP or sent[_DESTINATION_PORT] not in wanted:
            return False
        is_translated = int.from_bytes(connection[_STATUS]) & (_SOURCE_NAT | _DESTINATION_NAT)
        return not is_translated and _endpoint(connection) not in served

    _delete(family, wanted, is_stale)


def orphans(family: Family, subnets: Iterable[str], known: frozenset[str]) -> set[str]:
    """Addresses in these subnets that tracked connections lead to, but that no endpoint has."""
    networks = [ip_network(subnet) for subnet in subnets]
    if not networks:
        return set()
    with _table() as table:
        connections = (attributes(entry, _HEADER_BYTES) for entry in table.dump(_GET, _header(family)))
        endpoints = {_endpoint(one) for one in connections if int.from_bytes(one[_STATUS]) & _DESTINATION_NAT}
    return {str(one) for one in map(ip_address, endpoints) if any(one in network for network in networks)} - known


def _delete(family: Family, hints: Iterable[bytes], is_stale: Callable[[_Connection], bool]) -> None:
    """Each stale entry contains one of `hints`: the others, which are nearly all, are not decoded."""
    has_hint = re.compile(b"|".join(map(re.escape, hints))).search
    with _table() as table:
        connections = (attributes(one, _HEADER_BYTES) for one in filter(has_hint, table.dump(_GET, _header(family))))
        stale = [_header(family) + _key(connection) for connection in connections if is_stale(connection)]
        table.change(_DELETE, stale, ignore=[errno.ENOENT])  # some have expired since


def _key(connection: _Connection) -> bytes:
    """What names the connection by its replies, which come from its endpoint.

    Since the table was read, its client may have connected from the same port again, to another endpoint.  That
    connection has the same original direction, and often the same id: the kernel derives it from reused memory.
    """
    zone = attribute(_ZONE, connection[_ZONE]) if _ZONE in connection else b""
    return attribute(NESTED | _REPLY, connection[_REPLY]) + zone


def _endpoint(connection: _Connection) -> bytes:
    """The address that answers."""
    addresses = attributes(attributes(connection[_REPLY])[_ADDRESSES])
    return addresses.get(_IPV4_SOURCE) or addresses[_IPV6_SOURCE]


def _header(family: Family) -> bytes:
    return bytes([family.socket_family]).ljust(_HEADER_BYTES, b"\0")


@contextlib.contextmanager
def _table() -> Iterator[RawNetlink]:
    try:
        with RawNetlink(NETLINK_NETFILTER) as table:
            yield table
    except OSError as error:
        raise KernelError(
            f"Connections to removed tasks could not be cut ({error.strerror}): load the module nf_conntrack_netlink."
        ) from error

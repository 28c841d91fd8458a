"""Drops the kernel's connection tracking entries of endpoints that no longer exist.

nftables picks an endpoint once for each connection, and conntrack remembers it.  That is right while an endpoint
drains.  Once it is gone its clients would hang, so their entries are deleted: the next packet is routed again, and
refused at once if no endpoint is left.  A TCP client that waits for an answer sends none by itself: see tickle.py.

The kernel can pick out the entries of one endpoint, but walks its whole table for each.  So for many endpoints, and
where its filter does not work, all entries are read once.  Everything raises KernelError.
"""

import contextlib
import errno
import re
import socket
import sys
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cache
from ipaddress import ip_address, ip_network
from itertools import islice
from pathlib import Path

from swarm_worker.net.errors import KernelError
from swarm_worker.net.families import IPV4, IPV6, Family
from swarm_worker.net.kernel.raw_netlink import CREATE, NESTED, NETLINK_NETFILTER, RawNetlink, attribute, attributes
from swarm_worker.net.kernel.sockets import Connection
from swarm_worker.net.kernel.tickle import End, tickle

# From linux/netfilter/nfnetlink_conntrack.h.
_NEW, _GET, _DELETE = 0x100, 0x101, 0x102
_HEADER_BYTES = 4
_ORIGINAL, _REPLY, _STATUS, _PROTOCOL_INFO, _NAT_OF_SOURCE, _TIMEOUT, _ZONE = 1, 2, 3, 4, 6, 7, 18  # of a connection
_ADDRESSES, _PORTS, _OWN_ZONE = 1, 2, 3  # of each of its directions
_SOURCE, _DESTINATION = {IPV4: 1, IPV6: 3}, {IPV4: 2, IPV6: 4}
_PROTOCOL, _SOURCE_PORT, _DESTINATION_PORT = 1, 2, 3
_TCP, _TCP_STATE, _ESTABLISHED = 1, 1, b"\3"  # in its protocol info
_ANY_SEQUENCE_NUMBER = {4: b"\x08\x08", 5: b"\x08\x08"}  # IP_CT_TCP_FLAG_BE_LIBERAL and its mask, in both directions
_NAT_ADDRESS, _NAT_PORTS, _NAT_PORT = {IPV4: 1, IPV6: 4}, 3, 1
_ASSURED, _SOURCE_NAT, _DESTINATION_NAT = 1 << 2, 1 << 4, 1 << 5  # in its status
_FILTER, _REPLY_FLAGS, _BY_SOURCE = 25, 2, 1 << 0  # of a request for entries

_ENTRY_TIMEOUT_S = 5
_COUNT = Path("/proc/sys/net/netfilter/nf_conntrack_count")
# A walk with a filter visits all buckets, even empty ones, and spends about an eighth as much on an entry.
_ENTRIES_WORTH_A_WALK, _MAX_WALKS = 15_000, 4
_TRIAL_ADDRESSES = {IPV4: ("192.0.2.1", "192.0.2.2"), IPV6: ("2001:db8::1", "2001:db8::2")}  # no packet goes there

_Connection = dict[int, bytes]


def cut(family: Family, gateways: Mapping[str, str]) -> None:
    """Delete the entries of connections to endpoints, and reset the TCP clients.

    `gateways`: the address of each endpoint -> this node's own address in its network.
    """
    packed = {ip_address(endpoint).packed: ip_address(own).packed for endpoint, own in gateways.items()}
    if not packed:
        return
    tickles, entries, temporary = [], [], []
    uses = Counter[End]()
    stale = [connection for connection in _candidates(family, packed) if _endpoint(connection) in packed]
    _delete(family, stale)
    for connection in filter(_is_established, stale):
        if _OWN_ZONE in attributes(connection[_ORIGINAL]):
            continue  # the client has called another node, which resets it (firewall/return_path.py)
        client, server = _ends(family, connection[_ORIGINAL])
        if server.address in packed:  # the entry leads the client's answer to this node
            uses[client] += 1  # it may use one port for several endpoints, and any of ours resets it
            source = End(packed[server.address], (uses[client] % 2**16).to_bytes(2))
        else:  # a virtual IP or a published port: the entry only keeps Docker from masquerading the segment
            source = server
            temporary.append(_header(family) + attribute(NESTED | _ORIGINAL, _direction(family, source, client)))
        entries.append(_entry(family, source, client, seen_as=server))
        tickles.append((source, client))
    if tickles:
        with _table() as table:
            table.change(_NEW, entries, flags=CREATE, ignore=[errno.EEXIST])  # that client has sent a packet meanwhile
            tickle(family, tickles)
            table.change(_DELETE, temporary, ignore=[errno.ENOENT])  # they would block the client's port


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

    _delete(family, filter(is_stale, _containing(family, wanted)))


def orphans(family: Family, subnets: Iterable[str], known: frozenset[str]) -> set[str]:
    """Addresses in these subnets that tracked connections lead to, but that no endpoint has."""
    networks = [ip_network(subnet) for subnet in subnets]
    if not networks:
        return set()
    with _table() as table:
        connections = (attributes(entry, _HEADER_BYTES) for entry in table.dump(_GET, _header(family)))
        endpoints = {_endpoint(one) for one in connections if int.from_bytes(one[_STATUS]) & _DESTINATION_NAT}
    return {str(one) for one in map(ip_address, endpoints) if any(one in network for network in networks)} - known


def connections(ports: Collection[int], limit: int) -> set[Connection]:
    """Return the TCP connections to these ports that came about lately, among the first `limit` entries."""
    has_hint = re.compile(b"|".join(re.escape(attribute(_SOURCE_PORT, port.to_bytes(2))) for port in ports)).search
    found = set()
    with _table() as table:
        for entry in filter(has_hint, islice(table.dump(_GET, bytes(_HEADER_BYTES)), limit)):
            connection = attributes(entry, _HEADER_BYTES)
            is_tcp = _TCP in attributes(connection.get(_PROTOCOL_INFO, b""))
            if is_tcp and int.from_bytes(connection[_STATUS]) & _ASSURED:
                server, client = _ends(IPV4 if entry[0] == socket.AF_INET else IPV6, connection[_REPLY])
                if (port := int.from_bytes(server.port)) in ports:
                    found.add(Connection(str(ip_address(client.address)), str(ip_address(server.address)), port))
    return found


def _candidates(family: Family, endpoints: Collection[bytes]) -> list[_Connection]:
    """Return the connections that these addresses answer, and perhaps others."""
    with contextlib.suppress(OSError):  # the kernel may refuse the filter
        walks = min(1 + int(_COUNT.read_text()) // _ENTRIES_WORTH_A_WALK, _MAX_WALKS)
        if len(endpoints) <= walks and _filter_works(family):
            return [connection for endpoint in endpoints for connection in _answered_by(family, endpoint)]
    return _containing(family, endpoints)


def _containing(family: Family, hints: Iterable[bytes]) -> list[_Connection]:
    """Return the connections whose entries contain one of `hints`. The others, nearly all, are not decoded."""
    has_hint = re.compile(b"|".join(map(re.escape, hints))).search
    with _table() as table:
        return [attributes(entry, _HEADER_BYTES) for entry in filter(has_hint, table.dump(_GET, _header(family)))]


def _answered_by(family: Family, endpoint: bytes, limit: int | None = None) -> list[_Connection]:
    """Return what the kernel's filter finds for an address that answers. Raises OSError."""
    reply = attribute(NESTED | _ADDRESSES, attribute(_SOURCE[family], endpoint))
    flags = attribute(_REPLY_FLAGS, _BY_SOURCE.to_bytes(4, sys.byteorder))
    request = _header(family) + _encoded({NESTED | _REPLY: reply, NESTED | _FILTER: flags})
    with RawNetlink(NETLINK_NETFILTER) as table:
        return [attributes(entry, _HEADER_BYTES) for entry in islice(table.dump(_GET, request), limit)]


@cache
def _filter_works(family: Family) -> bool:
    """Try the filter on two entries of our own. Raises OSError.

    Linux before 5.8 ignores it.  For an IPv6 address, many later versions return all entries except the wanted ones.
    """
    first, second = (End(ip_address(address).packed, (9).to_bytes(2)) for address in _TRIAL_ADDRESSES[family])
    entries, keys = [], []
    for server in (first, second):
        client = End(server.address, (10).to_bytes(2))
        key = _header(family) + attribute(NESTED | _REPLY, _direction(family, server, client))
        rest = {NESTED | _ORIGINAL: _direction(family, client, server), _TIMEOUT: _ENTRY_TIMEOUT_S.to_bytes(4)}
        keys.append(key)
        entries.append(key + _encoded(rest))
    with RawNetlink(NETLINK_NETFILTER) as table:
        table.change(_NEW, entries, flags=CREATE, ignore=[errno.EEXIST])
        try:
            found = _answered_by(family, first.address, limit=2)
        finally:
            table.change(_DELETE, keys)  # this fails if they have expired, and the trial then shows nothing
    return list(map(_endpoint, found)) == [first.address]


def _delete(family: Family, connections: Iterable[_Connection]) -> None:
    keys = [_header(family) + _key(connection) for connection in connections]
    with _table() as table:
        table.change(_DELETE, keys, ignore=[errno.ENOENT])  # some have expired since


def _is_established(connection: _Connection) -> bool:
    tcp = attributes(connection.get(_PROTOCOL_INFO, b"")).get(_TCP, b"")
    return attributes(tcp).get(_TCP_STATE) == _ESTABLISHED


def _ends(family: Family, direction: bytes) -> tuple[End, End]:
    """The source and the destination."""
    parts = attributes(direction)
    addresses, ports = attributes(parts[_ADDRESSES]), attributes(parts[_PORTS])
    source = End(addresses[_SOURCE[family]], ports[_SOURCE_PORT])
    return source, End(addresses[_DESTINATION[family]], ports[_DESTINATION_PORT])


def _direction(family: Family, source: End, destination: End) -> bytes:
    addresses = {_SOURCE[family]: source.address, _DESTINATION[family]: destination.address}
    ports = {_PROTOCOL: bytes([socket.IPPROTO_TCP]), _SOURCE_PORT: source.port, _DESTINATION_PORT: destination.port}
    return _encoded({NESTED | _ADDRESSES: _encoded(addresses), NESTED | _PORTS: _encoded(ports)})


def _entry(family: Family, source: End, destination: End, *, seen_as: End) -> bytes:
    """The request that creates the entry of a TCP connection whose source is translated."""
    translation = {_NAT_ADDRESS[family]: seen_as.address, NESTED | _NAT_PORTS: attribute(_NAT_PORT, seen_as.port)}
    return _header(family) + _encoded(
        {
            NESTED | _ORIGINAL: _direction(family, source, destination),
            NESTED | _REPLY: _direction(family, destination, source),
            NESTED | _NAT_OF_SOURCE: _encoded(translation),
            NESTED | _PROTOCOL_INFO: attribute(NESTED | _TCP, _encoded(_ANY_SEQUENCE_NUMBER)),
            _TIMEOUT: _ENTRY_TIMEOUT_S.to_bytes(4),
        }
    )


def _encoded(values: Mapping[int, bytes]) -> bytes:
    return b"".join(attribute(kind, value) for kind, value in values.items())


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
    return addresses.get(_SOURCE[IPV4]) or addresses[_SOURCE[IPV6]]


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

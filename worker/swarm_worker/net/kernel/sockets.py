"""The TCP sockets and the addresses of the calling thread's network namespace: see sock_diag(7).

/proc/net/tcp has them too. But for each reader of that file the kernel walks its table of all connections, whose size
follows the machine's memory: that takes milliseconds even when it is empty.
"""

import socket
import struct
from collections.abc import Collection, Iterator
from ipaddress import ip_address
from itertools import islice
from typing import NamedTuple

from swarm_worker.net.kernel.raw_netlink import RawNetlink, attributes

_NETLINK_SOCK_DIAG, _BY_FAMILY = 4, 20
_REQUEST = struct.Struct("=BBxxI48x")  # of struct inet_diag_req_v2: family, protocol, states
_ANSWER = struct.Struct("=4x2s2x16s16s16xI4xII")  # of struct inet_diag_msg: the fields of `_Socket`
_LISTENING = 1 << 10  # TCPF_LISTEN
_CONNECTED = 0b1011_0111_0010  # ESTABLISHED, and the states of closing
_UNFINISHED = 0b1011_0001_1010  # ESTABLISHED, SYN_RECV, and the states of closing in which data may still be sent
_IPV6_ONLY = 11  # INET_DIAG_SKV6ONLY
_ADDRESS_BYTES = {socket.AF_INET: 4, socket.AF_INET6: 16}
_GET_ADDRESSES, _ADDRESS_HEADER_BYTES, _IFA_ADDRESS, _IFA_LOCAL = 22, 8, 1, 2  # see rtnetlink(7)


class Connection(NamedTuple):
    """A TCP connection to a port of `server`."""

    client: str
    server: str
    port: int


class _Socket(NamedTuple):
    port: int
    address: bytes
    peer: bytes
    queued: int  # of a listener: the connections that its program has not accepted
    uid: int
    inode: int


def listening(except_uid: int | None = None) -> list[tuple[str, int]]:
    """Return the address and port of each listener. Raises OSError, as on a kernel without the module tcp_diag."""
    return [(_text(found.address), found.port) for found in _sockets(_LISTENING) if found.uid != except_uid]


def listening_by_inode() -> dict[int, tuple[str, int]]:
    """Return the same by the number that /proc/PID/fd shows."""
    return {found.inode: (_text(found.address), found.port) for found in _sockets(_LISTENING)}


def ipv6_only_ports() -> set[int]:
    """Return the ports whose listener on `::` refuses IPv4."""
    ports = set()
    with RawNetlink(_NETLINK_SOCK_DIAG) as kernel:
        for entry in kernel.dump(_BY_FAMILY, _REQUEST.pack(socket.AF_INET6, socket.IPPROTO_TCP, _LISTENING)):
            port, address, *_ = _ANSWER.unpack_from(entry)
            if not any(address) and any(attributes(entry, _ANSWER.size).get(_IPV6_ONLY, b"")):
                ports.add(int.from_bytes(port))
    return ports


def queue_lengths() -> dict[int, int]:
    """Return how many connections wait to be accepted, for each port that has any."""
    return {found.port: found.queued for found in _sockets(_LISTENING) if found.queued}


def connections(ports: Collection[int], limit: int) -> set[Connection]:
    """Return the open and closing connections to these local ports, among the first `limit` sockets."""
    accepted = (found for found in islice(_sockets(_CONNECTED), limit) if found.port in ports)
    return {Connection(_text(found.peer), _text(found.address), found.port) for found in accepted}


def clients(ports: Collection[int]) -> Iterator[str]:
    """Yield the client's address for each connection to these local ports over which an answer may still go."""
    return (_text(found.peer) for found in _sockets(_UNFINISHED) if found.port in ports)


def own_addresses() -> set[str]:
    """Return the addresses of all interfaces."""
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        entries = kernel.dump(_GET_ADDRESSES, bytes(_ADDRESS_HEADER_BYTES))
        described = (attributes(entry, _ADDRESS_HEADER_BYTES) for entry in entries if entry[0] in _ADDRESS_BYTES)
        return {_text(values.get(_IFA_LOCAL) or values[_IFA_ADDRESS]) for values in described}


def _sockets(states: int) -> Iterator[_Socket]:
    with RawNetlink(_NETLINK_SOCK_DIAG) as kernel:
        for family, size in _ADDRESS_BYTES.items():
            for entry in kernel.dump(_BY_FAMILY, _REQUEST.pack(family, socket.IPPROTO_TCP, states)):
                port, address, peer, queued, uid, inode = _ANSWER.unpack_from(entry)
                yield _Socket(int.from_bytes(port), address[:size], peer[:size], queued, uid, inode)


def _text(address: bytes) -> str:
    return str(ip_address(address))

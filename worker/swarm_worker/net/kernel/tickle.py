"""Makes the client of a TCP connection send a packet, although it only waits for one.

A client accepts a reset only with the exact sequence number, which the node does not know.  But it answers a segment
with any other number by an acknowledgement (RFC 9293, 3.10.7.4).  If that arrives at a closed port of the node, the
kernel sends the right reset.  CTDB and Pacemaker call this a tickle ACK.
"""

import contextlib
import socket
import struct
from collections.abc import Iterable
from typing import NamedTuple

from swarm_worker.net.families import IPV4, Family

_TCP_HEADER_BYTES, _ACK, _WINDOW, _HOP_LIMIT = 20, 0x10, 1024, 64


class End(NamedTuple):
    """One end of a connection, in network byte order."""

    address: bytes
    port: bytes


def tickle(family: Family, connections: Iterable[tuple[End, End]]) -> None:
    """Send a segment for each (source, client). Raises OSError without CAP_NET_RAW."""
    with socket.socket(family.socket_family, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
        for source, client in connections:
            target = (socket.inet_ntop(family.socket_family, client.address), 0)
            with contextlib.suppress(OSError):  # a client that cannot be reached notices it with its next packet
                raw.sendto(_packet(family, source, client), socket.MSG_DONTWAIT, target)


def _packet(family: Family, source: End, client: End) -> bytes:
    addresses = source.address + client.address
    segment = source.port + client.port + struct.pack("!8xBBH", _TCP_HEADER_BYTES // 4 << 4, _ACK, _WINDOW)
    checksum = -(int.from_bytes(addresses + segment) + socket.IPPROTO_TCP + _TCP_HEADER_BYTES) % 0xFFFF  # RFC 1071
    if family is IPV4:  # the kernel fills in length and checksum
        header = struct.pack("!B7xBB2x", 0x45, _HOP_LIMIT, socket.IPPROTO_TCP)
    else:
        header = struct.pack("!B3xHBB", 0x60, _TCP_HEADER_BYTES, socket.IPPROTO_TCP, _HOP_LIMIT)
    return header + addresses + segment + struct.pack("!H2x", checksum)

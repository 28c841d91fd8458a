"""Pings and TCP connections."""

import errno
import os
import select
import socket
import struct
import time
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from swarm_api.trace_pb2 import Probe

from swarm_worker.net.families import IPV4, IPV6, family_of
from swarm_worker.net.kernel.host import route_mtu

_TIMEOUT_S = 1.5  # TCP repeats its first packet after a second
_ATTEMPTS = 3
_SMALL_BYTES = 84
_SMALLER_MTUS = range(550, 1500, 50)
_ECHO = struct.Struct("!BBH4s")  # type, code, checksum, id and sequence number


class _Icmp(NamedTuple):
    protocol: int
    request: int
    reply: int


_ICMP = {IPV4: _Icmp(socket.IPPROTO_ICMP, 8, 0), IPV6: _Icmp(socket.IPPROTO_ICMPV6, 128, 129)}


def connect(address: str, port: int) -> Probe.Connection.ValueType:
    """Open a TCP connection, and close it without sending anything."""
    try:
        socket.create_connection((address, port), _TIMEOUT_S).close()
    except ConnectionRefusedError:
        return Probe.CONNECTION_REFUSED
    except OSError:
        return Probe.CONNECTION_UNANSWERED
    return Probe.CONNECTION_ACCEPTED


def answers(address: str) -> bool:
    """Whether a small ping is answered."""
    return bool(_largest_answered(address, [_SMALL_BYTES]))


def ping(address: str) -> Probe:
    """The MTU of the route to an address, and the largest ping that is answered: that MTU, or a multiple of 50."""
    mtu = route_mtu(address)
    if not mtu or not answers(address):
        return Probe(mtu=mtu)
    smaller = [size for size in _SMALLER_MTUS if size < mtu]
    largest = _largest_answered(address, [mtu]) or _largest_answered(address, smaller) or _SMALL_BYTES
    mtu = route_mtu(address)  # the path may have reported a smaller one meanwhile
    return Probe(mtu=mtu, largest_ping_bytes=min(largest, mtu))


def _largest_answered(address: str, sizes: Sequence[int]) -> int:
    """Send a ping of each size, again if none is answered; 0 if none ever is."""
    sent = {os.urandom(4): size for size in sizes}  # each attempt has the same ids, so a far node's late answer counts
    for _ in range(_ATTEMPTS):
        try:
            if answered := _exchange(address, sent):
                return max(answered)
        except OSError as error:
            # A path that reports its smaller MTU is in order: the kernel adapts, as it does for TCP.
            if error.errno != errno.EMSGSIZE:
                break
    return 0


def _exchange(address: str, sent: Mapping[bytes, int]) -> set[int]:
    family = family_of(address)
    icmp = _ICMP[family]
    answered: set[int] = set()
    with socket.socket(family.socket_family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, icmp.protocol) as raw:
        raw.connect((address, 0))
        for identity, size in sent.items():
            raw.send(_request(icmp, identity).ljust(size - family.header_bytes, b"\0"))
        replies = select.poll()
        replies.register(raw, select.POLLIN)
        deadline = time.monotonic() + _TIMEOUT_S / _ATTEMPTS
        while len(answered) < len(sent) and (left_s := deadline - time.monotonic()) > 0 and replies.poll(left_s * 1000):
            packet = raw.recv(128)
            if family is IPV4:  # comes with its IP header
                packet = packet[(packet[0] & 0x0F) * 4 :]
            kind, _, _, identity = _ECHO.unpack_from(packet.ljust(_ECHO.size))
            if kind == icmp.reply and identity in sent:
                answered.add(sent[identity])
    return answered


def _request(icmp: _Icmp, identity: bytes) -> bytes:
    """The header of an echo request whose data are zeros.  In IPv6 the kernel replaces the checksum."""
    total = sum(struct.unpack("!4H", _ECHO.pack(icmp.request, 0, 0, identity)))
    return _ECHO.pack(icmp.request, 0, -total % 0xFFFF, identity)

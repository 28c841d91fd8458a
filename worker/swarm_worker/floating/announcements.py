"""Tells the neighbours where an address is, and hears when another machine does so.

IPv4 has the ARP announcement for that (RFC 5227, 2.3), and IPv6 the unsolicited neighbour advertisement (RFC 4861,
7.2.6).
"""

import contextlib
import socket
import struct
from ipaddress import ip_address

from swarm_api.addresses import is_ipv6

from swarm_worker.core.floating import Interface

_ARP = 0x0806
_ARP_REQUEST = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1)  # Ethernet, IPv4, the lengths of their addresses, request
_ADVERTISEMENT = struct.pack("!B3xB3x", 136, 0x20)  # with the flag "override"; the kernel fills in the checksum
_TARGET_MAC = bytes([2, 1])  # the option's type and length
_MAX_PACKETS = 1024  # that are read at a time


def announce(interface: Interface, address: str) -> None:
    """Have the neighbours send the packets for an address to this interface. Raises OSError."""
    if not interface.mac:
        return
    packet = _announcement(address, interface.mac)
    with _open(interface, address) as link:
        if is_ipv6(address):
            link.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
            link.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
            link.sendto(packet, ("ff02::1", 0, 0, interface.index))
        else:
            link.sendto(packet, (interface.name, _ARP, 0, 0, b"\xff" * 6))


class Listener:
    """Collects what the neighbours announce, from its creation until it is closed."""

    def __init__(self, interface: Interface, address: str) -> None:
        self._address = address
        self._own_mac = interface.mac
        self._link = _open(interface, address)

    def heard_another(self) -> bool:
        """Say whether another machine has announced the address since the last call."""
        with contextlib.suppress(OSError):  # there are no more packets, or the interface is down
            for _ in range(_MAX_PACKETS):
                packet = self._link.recv(64)
                if is_ipv6(self._address):
                    packet, mac = packet[:2] + bytes(2) + packet[4:], packet[26:32]  # without its checksum
                else:
                    mac = packet[8:14]
                if mac != self._own_mac and packet.startswith(_announcement(self._address, mac)):
                    return True
        return False

    def close(self) -> None:
        """Stop listening."""
        self._link.close()


def _announcement(address: str, mac: bytes) -> bytes:
    packed = ip_address(address).packed
    if is_ipv6(address):
        return _ADVERTISEMENT + packed + _TARGET_MAC + mac
    return _ARP_REQUEST + mac + packed + bytes(6) + packed


def _open(interface: Interface, address: str) -> socket.socket:
    with contextlib.ExitStack() as on_error:
        if is_ipv6(address):
            link = on_error.enter_context(socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6))
            link.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.name.encode())
        else:
            link = on_error.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM))
            link.bind((interface.name, _ARP))
        link.setblocking(False)
        on_error.pop_all()
    return link

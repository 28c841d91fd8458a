"""Floating addresses in the kernel: see rtnetlink(7). Everything raises OSError.

A floating address has the full prefix length, no route and no preferred lifetime, so the kernel does not choose it as
a source. By the same marks a restarted daemon tells it from the machine's own addresses.
"""

import errno
import fcntl
import socket
import struct
from ipaddress import ip_address, ip_interface

from swarm_worker.core.floating import Interface
from swarm_worker.net.families import family_of
from swarm_worker.net.kernel.raw_netlink import CREATE_OR_REPLACE, RawNetlink, attribute, attributes

_NEW, _DELETE, _GET = 20, 21, 22  # RTM_NEWADDR, RTM_DELADDR, RTM_GETADDR
_HEADER = struct.Struct("=BBxBI")  # of struct ifaddrmsg: family, prefix length, scope, interface
_ADDRESS, _LOCAL, _LIFETIMES, _FLAGS = 1, 2, 6, 8  # IFA_ADDRESS, IFA_LOCAL, IFA_CACHEINFO, IFA_FLAGS
_NO_DAD, _DEPRECATED, _PERMANENT, _NO_ROUTE = 0x2, 0x20, 0x80, 0x200  # IFA_F_*
_GLOBAL = 0  # RT_SCOPE_UNIVERSE
_GET_FLAGS, _GET_MAC = 0x8913, 0x8927  # SIOCGIFFLAGS, SIOCGIFHWADDR
_RUNNING, _ETHERNET = 0x40, 1  # IFF_RUNNING, ARPHRD_ETHER


def read_interfaces() -> list[Interface]:
    """Return the interfaces that have a global address."""
    found: dict[int, Interface | None] = {}
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        entries = list(kernel.dump(_GET, _HEADER.pack(socket.AF_UNSPEC, 0, 0, 0)))
    for entry in entries:
        family, prefix_length, scope, index = _HEADER.unpack_from(entry)
        if scope != _GLOBAL or family not in (socket.AF_INET, socket.AF_INET6):
            continue
        if index not in found:
            found[index] = _interface(index)
        if interface := found[index]:
            _note_address(interface, prefix_length, attributes(entry, _HEADER.size))
    return [interface for interface in found.values() if interface]


def _interface(index: int) -> Interface | None:
    """Ask for one interface, because a dump has one for every container. Return None if it has just gone."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            name = socket.if_indextoname(index)
            request = struct.pack("40s", name.encode(errors="surrogateescape"))
            (flags,) = struct.unpack_from("=16xH", fcntl.ioctl(probe, _GET_FLAGS, request))
            kind, mac = struct.unpack_from("=16xH6s", fcntl.ioctl(probe, _GET_MAC, request))
        except OSError as error:
            if error.errno in (errno.ENODEV, errno.ENXIO):
                return None
            raise
    return Interface(name, index, mac if kind == _ETHERNET else b"", has_link=bool(flags & _RUNNING))


def _note_address(interface: Interface, prefix_length: int, values: dict[int, bytes]) -> None:
    ip = ip_address(values.get(_LOCAL) or values[_ADDRESS])
    (flags,) = struct.unpack("=I", values[_FLAGS])
    if prefix_length == ip.max_prefixlen and flags & (_DEPRECATED | _NO_ROUTE | _PERMANENT) == _DEPRECATED | _NO_ROUTE:
        interface.floating.add(str(ip))
    else:
        interface.own.append(ip_interface((ip.packed, prefix_length)))
    if ip.version == 4 and not interface.first_ipv4:
        interface.first_ipv4 = str(ip)


def hold(interface: Interface, address: str, lifetime_s: int) -> None:
    """Add or renew an address, which the kernel removes after `lifetime_s`."""
    if interface.first_ipv4 == address:  # the machine's own was added again, and must come first
        release(interface, address)
    flags = _NO_ROUTE | _NO_DAD  # a former holder that still answers must not make the kernel disable it
    body = _named(interface, address) + attribute(_FLAGS, struct.pack("=I", flags))
    body += attribute(_LIFETIMES, struct.pack("=II8x", 0, lifetime_s))
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        kernel.change(_NEW, [body], flags=CREATE_OR_REPLACE)


def release(interface: Interface, address: str) -> None:
    """Remove an address, unless it or its interface is gone."""
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        kernel.change(_DELETE, [_named(interface, address)], ignore=(errno.EADDRNOTAVAIL, errno.ENODEV, errno.ENXIO))


def _named(interface: Interface, address: str) -> bytes:
    ip = ip_address(address)
    header = _HEADER.pack(family_of(address).socket_family, ip.max_prefixlen, _GLOBAL, interface.index)
    return header + attribute(_LOCAL, ip.packed) + attribute(_ADDRESS, ip.packed)

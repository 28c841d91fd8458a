"""Whether an IP address is this machine's: see rtnetlink(7).

Binding a socket does not tell, because `ip_nonlocal_bind`, which keepalived's users set, allows any address.
"""

import socket
import struct
from ipaddress import IPv4Address, IPv6Address

from swarm_worker.net.kernel.raw_netlink import RawNetlink, attribute, attributes

_GET_ADDRESS, _GET_ROUTE = 22, 26  # RTM_GETADDR, RTM_GETROUTE
_ADDRESS_HEADER = struct.Struct("=BxB5x")  # of struct ifaddrmsg: family, flags
_ROUTE_HEADER = struct.Struct("=BB5xB4x")  # of struct rtmsg: family, prefix length, type
_ADDRESS, _LOCAL = 1, 2  # IFA_ADDRESS, IFA_LOCAL
_TENTATIVE = 0x40  # IFA_F_TENTATIVE: another machine may have it
_DESTINATION = 1  # RTA_DST
_LOCAL_ROUTE = 2  # RTN_LOCAL


def is_local(address: IPv4Address | IPv6Address) -> bool:
    """Say whether a local route covers the address, as with 127.0.0.0/8, or any interface has it."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        return _has_local_route(kernel, family, address.packed) or address.packed in _assigned(kernel, family)


def _has_local_route(kernel: RawNetlink, family: int, address: bytes) -> bool:
    request = _ROUTE_HEADER.pack(family, 8 * len(address), 0) + attribute(_DESTINATION, address)
    try:
        route = kernel.get(_GET_ROUTE, request)
    except OSError:  # there is no route
        return False
    route_type: int = _ROUTE_HEADER.unpack_from(route)[2]
    return route_type == _LOCAL_ROUTE


def _assigned(kernel: RawNetlink, family: int) -> set[bytes | None]:
    found = set()
    for entry in kernel.dump(_GET_ADDRESS, _ADDRESS_HEADER.pack(family, 0)):
        _, flags = _ADDRESS_HEADER.unpack_from(entry)
        values = attributes(entry, _ADDRESS_HEADER.size)
        if not flags & _TENTATIVE:
            found.add(values.get(_LOCAL) or values.get(_ADDRESS))  # with both, the second is the peer's
    return found

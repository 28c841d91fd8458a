"""The kernel's neighbour table and forwarding database (FDB): see rtnetlink(7). Everything raises OSError.

A node has three entries for each endpoint on another node, and pyroute2 needs a millisecond for each.
"""

import errno
import socket
import struct
from collections.abc import Iterable, Iterator
from enum import Enum, auto
from ipaddress import ip_address
from typing import NamedTuple

from swarm_worker.net.kernel.raw_netlink import CREATE_OR_REPLACE, RawNetlink, attribute, attributes

_NEW, _DELETE, _GET = 28, 29, 30  # RTM_NEWNEIGH, RTM_DELNEIGH, RTM_GETNEIGH
_HEADER = struct.Struct("=BxxxiHBx")  # of struct ndmsg: family, interface, state, flags
_TARGET, _MAC, _BRIDGE = 1, 2, 9  # NDA_DST, NDA_LLADDR, NDA_MASTER
_ON_DEVICE, _ON_BRIDGE = 2, 4  # NTF_SELF, NTF_MASTER
_STATIC, _PERMANENT = 0x40, 0x80  # NUD_NOARP, NUD_PERMANENT


class Kind(Enum):
    """What an entry of an interface tells the kernel."""

    NEIGHBOUR = auto()  # this IP address has this MAC
    REMOTE = auto()  # the VXLAN device sends frames for this MAC to this node
    PORT = auto()  # the bridge sends frames for this MAC to this interface


class Entry(NamedTuple):
    """`target` is the container's address (NEIGHBOUR) or its node's (REMOTE)."""

    kind: Kind
    mac: str
    target: str = ""


def dump() -> dict[int, set[Entry]]:
    """The entries that never expire, by the index of their interface."""
    found: dict[int, set[Entry]] = {}
    for index, state, mac, node, is_on_bridge in _table(socket.AF_BRIDGE):
        if node:
            found.setdefault(index, set()).add(Entry(Kind.REMOTE, mac, node))
        elif state == _STATIC and is_on_bridge:
            found.setdefault(index, set()).add(Entry(Kind.PORT, mac))
    for index, state, mac, address, _ in _table(socket.AF_UNSPEC):
        if state == _PERMANENT:
            found.setdefault(index, set()).add(Entry(Kind.NEIGHBOUR, mac, address))
    return found


def add(interface: int, entries: Iterable[Entry], *, may_be_gone: bool = False) -> None:
    """Add entries to the interface with this index, or replace those that lead elsewhere."""
    bodies = [_encoded(interface, entry) for entry in entries]
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        kernel.change(_NEW, bodies, flags=CREATE_OR_REPLACE, ignore=[errno.ENODEV] if may_be_gone else [])


def delete(interface: int, entries: Iterable[Entry]) -> None:
    """Delete entries, unless they or their interface are gone. A NEIGHBOUR is found by its address alone."""
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        kernel.change(_DELETE, [_encoded(interface, entry) for entry in entries], ignore=(errno.ENOENT, errno.ENODEV))


def _encoded(interface: int, entry: Entry) -> bytes:
    mac = attribute(_MAC, bytes.fromhex(entry.mac.replace(":", "")))
    if entry.kind is Kind.PORT:  # a permanent one would be the bridge's own address, which swallows the frames
        return _HEADER.pack(socket.AF_BRIDGE, interface, _STATIC, _ON_BRIDGE) + mac
    target = ip_address(entry.target)
    if entry.kind is Kind.REMOTE:
        header = _HEADER.pack(socket.AF_BRIDGE, interface, _STATIC | _PERMANENT, _ON_DEVICE)
    else:
        header = _HEADER.pack(socket.AF_INET if target.version == 4 else socket.AF_INET6, interface, _PERMANENT, 0)
    return header + mac + attribute(_TARGET, target.packed)


def _table(family: int) -> Iterator[tuple[int, int, str, str, bool]]:
    """Of each entry: its interface, its state, its MAC, its IP address if any, and whether it is a bridge's."""
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        for body in kernel.dump(_GET, _HEADER.pack(family, 0, 0, 0)):
            _, index, state, _ = _HEADER.unpack_from(body)
            values = attributes(body, _HEADER.size)
            packed = values.get(_TARGET, b"")
            target = socket.inet_ntop(socket.AF_INET if len(packed) == 4 else socket.AF_INET6, packed) if packed else ""
            yield index, state, values.get(_MAC, b"").hex(":"), target, _BRIDGE in values

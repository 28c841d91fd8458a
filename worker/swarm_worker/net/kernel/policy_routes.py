"""Routing rules, and the routing table of our own that they lead to: see rtnetlink(7) and ip-rule(8).

Everything acts on the calling thread's network namespace, and raises OSError.
"""

import errno
import socket
import struct
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import ip_address, ip_network

from swarm_worker.net.families import Family, family_of
from swarm_worker.net.kernel.raw_netlink import CREATE, CREATE_OR_REPLACE, RawNetlink, attribute, attributes

TABLE, MAIN_TABLE, LOCAL_TABLE = 0x7377, 254, 255

# From linux/rtnetlink.h and linux/fib_rules.h.
_NEW_ROUTE, _NEW_RULE, _DELETE_RULE, _GET_RULE = 24, 32, 33, 34
_RULE_HEADER = struct.Struct("=BBB4xB4x")  # family, lengths of destination and source, action
_ROUTE_HEADER = struct.Struct("=BB3xBxB4x")  # family, length of the destination, protocol, type
_DESTINATION, _SOURCE, _PRIORITY, _MARK, _SUPPRESSED, _TABLE, _MASK = 1, 2, 6, 10, 14, 15, 16
_ORIGIN, _PROTOCOL, _SOURCE_PORTS, _INTERFACE, _GATEWAY = 21, 22, 23, 4, 5
_LOOK_UP, _UNICAST, _STATIC = 1, 1, 4
_BY_KERNEL = b"\2"  # systemd-networkd deletes the rules of every other origin when it starts
_PROTOCOLS = {"udp": socket.IPPROTO_UDP, "sctp": socket.IPPROTO_SCTP}
_APPEND = 0x400  # also what the kernel has already


@dataclass(frozen=True)
class Rule:
    """Which packets are routed by a table. A condition that is empty holds for all."""

    priority: int
    table: int = TABLE
    source: str = ""  # an address
    destination: str = ""  # CIDR
    source_ports: tuple[str, int, int] | None = None  # their protocol, the first and the last
    mark: tuple[int, int] | None = None  # its value and its mask
    skips_default_routes: bool = False  # also the two halves of one, which VPNs add


def set_default_route(gateway: str) -> None:
    """Give our table a default route. The kernel finds the gateway's interface, and removes the route with that."""
    header = _ROUTE_HEADER.pack(family_of(gateway).socket_family, 0, _STATIC, _UNICAST)
    _replace_route(header + attribute(_GATEWAY, ip_address(gateway).packed))


def set_direct_route(subnet: str, interface: str) -> None:
    """Have our table reach a subnet (CIDR) by its interface, without a gateway."""
    parsed = ip_network(subnet)
    header = _ROUTE_HEADER.pack(family_of(subnet).socket_family, parsed.prefixlen, _STATIC, _UNICAST)
    target = attribute(_DESTINATION, parsed.network_address.packed)
    _replace_route(header + target + _number(_INTERFACE, socket.if_nametoindex(interface)))


def add(family: Family, rules: Iterable[Rule]) -> None:
    """Add those of the rules that are missing."""
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        kernel.change(_NEW_RULE, [_encoded(family, rule) for rule in rules], flags=CREATE, ignore=[errno.EEXIST])


def move_to_front(family: Family) -> None:
    """Put our rule of priority 0 before the others of that priority, such as the one for the machine's own addresses.

    The kernel adds a rule behind its equals, and deletes the first of them.  So each of the others is added once more
    and then deleted, and is never missing.
    """
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        first = [rule for rule in _dump(kernel, family) if _value(rule, _PRIORITY) == 0]
        tables = [_value(rule, _TABLE) for rule in first]
        for rule in first[: tables.index(TABLE)] if TABLE in tables else ():
            kernel.change(_NEW_RULE, [rule], flags=_APPEND)
            kernel.change(_DELETE_RULE, [rule])


def first_rules(family: Family) -> list[Rule]:
    """Return the table, the destination and the mark of each rule of priority 0, whoever has added it."""
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        return [_decoded(rule) for rule in _dump(kernel, family) if _value(rule, _PRIORITY) == 0]


def remove(family: Family) -> None:
    """Remove all rules that lead to our table."""
    if is_supported(family):
        with RawNetlink(socket.NETLINK_ROUTE) as kernel:
            ours = [rule for rule in _dump(kernel, family) if _value(rule, _TABLE) == TABLE]
            kernel.change(_DELETE_RULE, ours, ignore=[errno.ENOENT])


def is_supported(family: Family) -> bool:
    """Say whether the kernel has routing rules for this IP version."""
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        try:
            _dump(kernel, family)
        except OSError as error:
            if error.errno in (errno.EAFNOSUPPORT, errno.EOPNOTSUPP):
                return False
            raise
    return True


def _replace_route(route: bytes) -> None:
    with RawNetlink(socket.NETLINK_ROUTE) as kernel:
        kernel.change(_NEW_ROUTE, [route + _number(_TABLE, TABLE)], flags=CREATE_OR_REPLACE)


def _dump(kernel: RawNetlink, family: Family) -> list[bytes]:
    return list(kernel.dump(_GET_RULE, _RULE_HEADER.pack(family.socket_family, 0, 0, 0)))


def _value(rule: bytes, kind: int) -> int:
    value: int = struct.unpack("=I", attributes(rule, _RULE_HEADER.size).get(kind, bytes(4)))[0]
    return value


def _decoded(rule: bytes) -> Rule:
    _, prefix_length, _, _ = _RULE_HEADER.unpack_from(rule)
    address = attributes(rule, _RULE_HEADER.size).get(_DESTINATION)
    destination = f"{ip_address(address)}/{prefix_length}" if address else ""
    mark = (_value(rule, _MARK), _value(rule, _MASK))
    return Rule(_value(rule, _PRIORITY), _value(rule, _TABLE), destination=destination, mark=mark)


def _encoded(family: Family, rule: Rule) -> bytes:
    parts = [_number(_PRIORITY, rule.priority), _number(_TABLE, rule.table), attribute(_ORIGIN, _BY_KERNEL)]
    lengths = {_DESTINATION: 0, _SOURCE: 0}
    for kind, text in ((_DESTINATION, rule.destination), (_SOURCE, rule.source)):
        if text:
            subnet = ip_network(text)
            lengths[kind] = subnet.prefixlen
            parts.append(attribute(kind, subnet.network_address.packed))
    if rule.source_ports:
        protocol, first, last = rule.source_ports
        parts.append(attribute(_PROTOCOL, bytes([_PROTOCOLS[protocol]])))
        parts.append(attribute(_SOURCE_PORTS, struct.pack("=HH", first, last)))
    if rule.mark:
        parts += [_number(_MARK, rule.mark[0]), _number(_MASK, rule.mark[1])]
    if rule.skips_default_routes:
        parts.append(_number(_SUPPRESSED, 1))
    header = _RULE_HEADER.pack(family.socket_family, lengths[_DESTINATION], lengths[_SOURCE], _LOOK_UP)
    return header + b"".join(parts)


def _number(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack("=I", value))

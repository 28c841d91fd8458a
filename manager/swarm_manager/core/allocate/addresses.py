"""IPv4 addresses inside a network's subnet.

Addresses are assigned in a circle, each after the last one, so that a freed address, which may still be in caches
elsewhere, is reused as late as possible.
"""

import ipaddress
from collections.abc import Iterator
from functools import lru_cache

from swarm_api.defaults import ATTACHABLE_PREFIX_LENGTH, ENGINE_SLICE_PREFIX_LENGTH
from swarm_api.objects_pb2 import Network
from swarm_api.spec.networks import ipv4_config, is_macvlan

from swarm_manager.core.state.snapshot import View


def address_range(subnet: str) -> range:
    """The assignable addresses of a subnet, as integers: without the engines' slice and the broadcast address."""
    network = ipaddress.IPv4Network(subnet)
    first = int(network.network_address)
    reserved = 2 ** (32 - ENGINE_SLICE_PREFIX_LENGTH)
    return range(min(first + reserved, first + network.num_addresses // 2), first + network.num_addresses - 1)


def address_text(number: int) -> str:
    """The dotted form of an address."""
    return f"{number >> 24}.{number >> 16 & 255}.{number >> 8 & 255}.{number & 255}"


def address_number(text: str) -> int:
    """The number of a dotted address."""
    a, b, c, d = text.split(".")
    return int(a) << 24 | int(b) << 16 | int(c) << 8 | int(d)


def usable_range(network: Network) -> range:
    """The assignable addresses of a network: of its subnet, or of the range in its spec.

    The upper half of an attachable network is left to plain containers.
    """
    if network.spec.attachable:
        return _usable(network.subnet, pool_of(network), is_halved=True)
    return pool_range(network)


def pool_range(network: Network) -> range:
    """The addresses that may be in use: those of a network that was not always attachable are from all of its range."""
    if is_macvlan(network.spec):  # engines take no addresses there
        subnet, pool = ipaddress.IPv4Network(network.subnet), ipaddress.IPv4Network(pool_of(network))
        return range(int(max(pool[0], subnet[1])), int(min(pool[-1], subnet[-2])) + 1)
    return _usable(network.subnet, pool_of(network), is_halved=False)


def attachable_ranges(network: Network) -> Iterator[ipaddress.IPv4Network]:
    """The parts of an attachable network that can be left to the nodes' engines."""
    upper = ipaddress.IPv4Network(pool_of(network))
    if upper.prefixlen < ATTACHABLE_PREFIX_LENGTH:
        _, upper = upper.subnets()
        yield from upper.subnets(new_prefix=ATTACHABLE_PREFIX_LENGTH)


def pool_of(network: Network) -> str:
    """The part of the subnet (CIDR) that addresses are taken from."""
    return ipv4_config(network.spec).ip_range or network.subnet


@lru_cache(maxsize=1024)
def _usable(subnet: str, pool: str, *, is_halved: bool) -> range:
    whole = address_range(subnet)
    part = ipaddress.IPv4Network(pool)
    first = int(part.network_address)
    end = first + part.num_addresses // (2 if is_halved else 1)
    return range(max(first, whole.start), min(end, whole.stop))


def free_address(view: View, network: Network, keep_free: int = 0, rested_since_ns: int | None = None) -> str | None:
    """The next address to assign; None if no more than `keep_free` are left.

    With `rested_since_ns` it is none that a task had after that time: its container may still be stopping.
    """
    addresses = free_addresses(view, network, keep_free)
    freed = view.freed_addresses.get(network.id)
    if rested_since_ns is None or freed is None:
        return next(addresses, None)
    return next((address for address in addresses if freed.get(address, 0) <= rested_since_ns), None)


def free_addresses(view: View, network: Network, keep_free: int = 0) -> Iterator[str]:
    """The next addresses to assign, in order; none if no more than `keep_free` are left."""
    if not network.subnet:
        return
    span = usable_range(network)
    used = view.used_addresses(network.id)
    if _used_count(view, network, span) >= len(span) - keep_free:
        return
    reserved = reserved_addresses(network)
    for number in _circle(span, view.last_addresses.get(network.id)):
        address = address_text(number)
        if address not in used and address not in reserved:
            yield address


def free_count(view: View, network: Network) -> int:
    """The number of free addresses."""
    if not network.subnet:
        return 0
    span, used = usable_range(network), view.used_addresses(network.id)
    reserved = sum(address_number(text) in span for text in reserved_addresses(network) if text not in used)
    return max(0, len(span) - _used_count(view, network, span) - reserved)


def reserved_addresses(network: Network) -> set[str]:
    """The addresses that the network's spec keeps from all containers, and those that services have chosen."""
    kept = {address for ipam in network.spec.ipam for address in (*ipam.reserved.values(), ipam.gateway)}
    return kept.union(*((fixed.address, fixed.displaced) for fixed in network.fixed_addresses)) - {""}


def _used_count(view: View, network: Network, span: range) -> int:
    """Count the used addresses, without chosen ones outside the range."""
    used = view.used_addresses(network.id)
    chosen = {fixed.address for fixed in network.fixed_addresses if fixed.address in used}
    return len(used) - sum(address_number(address) not in span for address in chosen)


def _circle(span: range, last: str | None) -> Iterator[int]:
    """Every number of the span once, starting after `last`."""
    start = span.start if last is None else address_number(last) + 1
    if start not in span:
        start = span.start
    yield from range(start, span.stop)
    yield from range(span.start, start)

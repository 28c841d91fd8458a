"""Subnets and VXLAN ids for networks. Subnets come from the cluster's address pools and do not overlap."""

import contextlib
import hashlib
import ipaddress
from collections.abc import Iterator
from functools import lru_cache

from swarm_api.defaults import ADDRESS_POOLS, SUBNET_PREFIX_LENGTH
from swarm_api.dual_stack import EXTRA_BITS
from swarm_api.objects_pb2 import Network, Node
from swarm_api.spec.networks import ipv4_config, ipv6_config, is_macvlan
from swarm_api.specs_pb2 import ClusterSpec, NetworkSpec
from swarm_api.tunnel_addresses import ALL_TUNNELS, tunnel_subnet
from swarm_api.types_pb2 import NodeState

from swarm_manager.core.state.snapshot import View

#: The ingress network holds every published task of the cluster, so its prefix is this many bits shorter.
_INGRESS_EXTRA_BITS = 8
#: An attachable network has a part for each node: 128 of them in a /20.
_ATTACHABLE_EXTRA_BITS = 4
#: Neither takes more than this part of a pool (in bits: a sixteenth).
_LARGE_POOL_BITS = 4
#: With the default setting, networks get this prefix length from the lower half of a pool, which holds 16 at least.
_ROOMY_PREFIX_LENGTH = 20

#: VXLAN ids have 24 bits. Docker Swarm's overlays start at 4096; lower ones may belong to other networks.
FIRST_VNI = 4097
LAST_VNI = 2**24 - 1


def free_subnet(view: View, network: Network) -> str | None:
    """A subnet for a network that has none: the one its spec asks for, else the first free one of the address pools.

    None if that is not free. Subnets that contain the address of a node are not used.  Those that nodes reach without
    the cluster's networks are used when no other is left: only workers say so, and one may lie.
    """
    if _ipv6_overlap(view, ipv6_config(network.spec).subnet):
        return None
    taken = sorted(_taken(view, network))
    requested = ipv4_config(network.spec).subnet
    if requested:
        subnet = ipaddress.IPv4Network(requested, strict=False)
        first, end = _span(subnet)
        return str(subnet) if all(stop <= first or end <= start for start, stop in taken) else None
    routed = (_span(subnet) for subnet in routed_subnets(view))
    return _from_pools(view, network, sorted([*taken, *routed])) or _from_pools(view, network, taken)


def wants_subnet_of(spec: NetworkSpec, other: Network) -> bool:
    """Whether a valid spec names a subnet that overlaps one that the other network has or waits for."""
    pairs = (
        (ipv4_config(spec).subnet, other.subnet or ipv4_config(other.spec).subnet),
        (ipv6_config(spec).subnet, other.ipv6_subnet or ipv6_config(other.spec).subnet),
    )
    return any(
        ipaddress.ip_network(wanted, strict=False).overlaps(ipaddress.ip_network(taken, strict=False))
        for wanted, taken in pairs
        if wanted and taken
    )


def ipv6_subnet_for(network: Network) -> str:
    """The IPv6 subnet that the spec asks for, else a unique local /64 (RFC 4193); empty for a network without IPv6."""
    if not network.spec.ipv6:
        return ""
    random_bits = hashlib.sha256(network.id.encode()).digest()[:7]
    return str(ipaddress.IPv6Network(ipv6_config(network.spec).subnet or (b"\xfd" + random_bits + bytes(8), 64)))


def _ipv6_overlap(view: View, subnet: str) -> list[Network]:
    """The networks whose IPv6 subnets overlap this one, which may be empty."""
    others = (network for network in view.networks.values() if subnet and network.ipv6_subnet)
    return [n for n in others if ipaddress.IPv6Network(n.ipv6_subnet).overlaps(ipaddress.IPv6Network(subnet))]


def routed_subnets(view: View) -> dict[ipaddress.IPv4Network, Node]:
    """The subnets that nodes reach without the cluster's networks, and a node that does, by its own account."""
    found = {text: node for node in _ready_nodes(view) for text in node.description.routes}
    return {ipaddress.IPv4Network(text): node for text, node in found.items()}


def routed_ipv6_subnets(view: View) -> dict[ipaddress.IPv6Network, Node]:
    """As `routed_subnets`, in IPv6."""
    found = {text: node for node in _ready_nodes(view) for text in node.description.ipv6_routes}
    return {ipaddress.IPv6Network(text): node for text, node in found.items()}


def _ready_nodes(view: View) -> Iterator[Node]:
    return (node for node in view.nodes.values() if node.status.state == NodeState.NODE_STATE_READY)


def foreign_subnet(view: View, spec: NetworkSpec) -> str:
    """Return a subnet that the spec names outside the cluster's pools; empty if it names none."""
    ipv4 = ipv4_config(spec).subnet
    is_in_pool = not ipv4 or any(ipaddress.IPv4Network(ipv4).subnet_of(pool) for pool in address_pools(view))
    return ipv6_config(spec).subnet if is_in_pool else ipv4


def address_pools(view: View) -> list[ipaddress.IPv4Network]:
    """The ranges from which the cluster chooses subnets."""
    chosen = view.cluster.spec.address_pools if view.cluster is not None else ()
    return [ipaddress.IPv4Network(text, strict=False) for text in chosen or ADDRESS_POOLS]


def _from_pools(view: View, network: Network, taken: list[tuple[int, int]]) -> str | None:
    settings = view.cluster.spec if view.cluster is not None else ClusterSpec()
    for pool in address_pools(view):
        prefix_length = max(settings.subnet_prefix_length or SUBNET_PREFIX_LENGTH, pool.prefixlen)
        if extra := _INGRESS_EXTRA_BITS * network.spec.ingress + _ATTACHABLE_EXTRA_BITS * network.spec.attachable:
            shortest = max(prefix_length - extra, pool.prefixlen + _LARGE_POOL_BITS)
            prefix_length = min(prefix_length, shortest)
        choices = [(pool, prefix_length)]
        lower_half = next(pool.subnets())
        roomy = max(_ROOMY_PREFIX_LENGTH, lower_half.prefixlen + _LARGE_POOL_BITS)
        if not extra and prefix_length == SUBNET_PREFIX_LENGTH > roomy:
            choices.insert(0, (lower_half, roomy))
        # Each IPv4 address needs its counterpart.
        widest = ipaddress.IPv6Network(ipv6_config(network.spec).subnet or "::/0").prefixlen - EXTRA_BITS
        for part, length in choices:
            if (found := _first_gap(part, max(length, widest), taken)) is not None:
                return found
    return None


def _span(network: ipaddress.IPv4Network) -> tuple[int, int]:
    first = int(network.network_address)
    return first, first + network.num_addresses


def _taken(view: View, new: Network) -> list[tuple[int, int]]:
    """The address ranges of the other networks, also where only tunnels mix them up, and the addresses of the nodes."""
    taken: list[tuple[int, int]] = []
    for network in view.networks.values():
        if network.subnet and network.id != new.id:
            taken += _spans_with_aliases(network.subnet)
    if is_macvlan(new.spec):  # the nodes are in it
        return taken
    floating = [address.spec.address for address in view.cluster.floating_addresses] if view.cluster else []
    for address in (*floating, *(node.status.address for node in view.nodes.values())):
        with contextlib.suppress(ValueError):  # a host name, or no address yet
            number = int(ipaddress.IPv4Address(address))
            taken.append((number, number + 1))
    return taken


@lru_cache(maxsize=16_384)
def _spans_with_aliases(subnet: str) -> tuple[tuple[int, int], ...]:
    start, stop = _span(tunnel_subnet(ipaddress.IPv4Network(subnet, strict=False)))
    return tuple((start - shift, stop - shift) for shift in range(0, 2**32, ALL_TUNNELS.num_addresses))


def _first_gap(pool: ipaddress.IPv4Network, prefix_length: int, taken: list[tuple[int, int]]) -> str | None:
    size = 2 ** (32 - prefix_length)
    candidate, end = _span(pool)
    for start, stop in taken:
        if start >= candidate + size:
            break
        if stop > candidate:
            candidate = -(-stop // size) * size
    if candidate + size > end:
        return None
    return f"{ipaddress.IPv4Address(candidate)}/{prefix_length}"


def free_vni(view: View) -> int | None:
    """The id after the highest in use, so that a freed one is not reused at once; None if all are taken."""
    used = {network.vni for network in view.networks.values()}
    following = max((*used, FIRST_VNI - 1)) + 1
    if following <= LAST_VNI:
        return following
    return next((vni for vni in range(FIRST_VNI, LAST_VNI + 1) if vni not in used), None)

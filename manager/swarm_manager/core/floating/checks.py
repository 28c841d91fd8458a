"""Decides which addresses may float."""

import re
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network, IPv6Address, ip_address, ip_network

from swarm_api.addresses import is_ip, split_address
from swarm_api.floating_pb2 import FloatingAddressSpec
from swarm_api.kinds import name_of
from swarm_api.naming import node_name
from swarm_api.spec.constraints import ConstraintError, parse_constraints
from swarm_api.spec.networks import ipv4_config, is_macvlan

from swarm_manager.core.allocate.subnets import routed_subnets
from swarm_manager.core.floating.holders import floating_addresses
from swarm_manager.core.state.snapshot import View

MAX_ADDRESSES = 32
_MAX_CONSTRAINTS, _MAX_CONSTRAINT_LENGTH = 16, 512
_INTERFACE = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,14}")
_THIS_NETWORK = IPv4Network("0.0.0.0/8")


def shortest_form(text: str) -> str:
    """Return an IP address as it is stored, and any other text as it is."""
    return str(ip_address(text)) if is_ip(text) else text


def refusals(view: View, spec: FloatingAddressSpec) -> Iterator[str]:
    """Yield a sentence for each reason not to store this spec, whose address has its shortest form."""
    if not is_ip(spec.address) or "%" in spec.address:
        yield f"{spec.address[:60]!r} is not an IP address: give one without a prefix length, such as 192.0.2.10."
        return
    for use in _uses(view, ip_address(spec.address)):
        yield f"{spec.address} cannot float, because it is {use}: choose a free address of the nodes' network."
    if spec.interface and (spec.interface == "lo" or not _INTERFACE.fullmatch(spec.interface)):
        yield f"{spec.interface[:40]!r} is not an interface that clients can reach: 'ip -brief link' lists the names."
    yield from _constraint_refusals(spec)
    if sum(other.spec.address != spec.address for other in floating_addresses(view)) >= MAX_ADDRESSES:
        yield f"A cluster can have at most {MAX_ADDRESSES} floating addresses: remove one first."


def _uses(view: View, ip: IPv4Address | IPv6Address) -> Iterator[str]:
    is_mapped = isinstance(ip, IPv6Address) and ip.ipv4_mapped is not None
    if any((is_mapped, ip.is_loopback, ip.is_multicast, ip.is_link_local, ip.is_reserved, ip in _THIS_NETWORK)):
        yield "reserved for a special purpose"
    for node in view.nodes.values():
        if str(ip) in (node.status.address, node.manager_address and split_address(node.manager_address)[0]):
            yield f"the address of node {node_name(node)}"
    for network in view.networks.values():
        subnets = [network.subnet, network.ipv6_subnet]
        if is_macvlan(network.spec):  # the nodes may be in its subnet, too
            subnets = [ipv4_config(network.spec).ip_range or network.subnet]
        if any(ip in ip_network(subnet, strict=False) for subnet in subnets if subnet):
            yield f"in the range of network {name_of(network)}"
    for subnet in routed_subnets(view):
        if subnet.num_addresses > 2 and ip in (subnet.network_address, subnet.broadcast_address):
            yield f"the first or last address of {subnet}"


def _constraint_refusals(spec: FloatingAddressSpec) -> Iterator[str]:
    if len(spec.constraints) > _MAX_CONSTRAINTS or any(len(text) > _MAX_CONSTRAINT_LENGTH for text in spec.constraints):
        yield f"An address can have at most {_MAX_CONSTRAINTS} constraints of {_MAX_CONSTRAINT_LENGTH} characters."
        return
    try:
        if any(constraint.soft for constraint in parse_constraints(spec.constraints)):
            yield "A floating address has no preferred nodes, because it never moves back: use == or != without '~'."
    except ConstraintError as error:
        yield str(error)

"""Decides on which interface a node can have a floating address, and whether it holds it now."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Interface, IPv6Interface, ip_address
from typing import NamedTuple

from swarm_api.floating_pb2 import FloatingLease
from swarm_api.naming import BRIDGE_PREFIX

_INTERNAL = (BRIDGE_PREFIX, "docker")  # no client is behind these interfaces


@dataclass(slots=True)
class Interface:
    """A network interface of the machine."""

    name: str
    index: int
    mac: bytes = b""  # empty unless it is Ethernet
    has_link: bool = True
    own: list[IPv4Interface | IPv6Interface] = field(default_factory=list)
    floating: set[str] = field(default_factory=set)
    first_ipv4: str = ""  # the kernel's choice of a source where no subnet fits


class Place(NamedTuple):
    """Where an address belongs, and what the leader should know. An interface without a link has both."""

    interface: Interface | None
    obstacle: str = ""
    is_own: bool = False


def place_of(lease: FloatingLease, interfaces: Sequence[Interface], fallback_address: str = "") -> Place:
    """Find the interface for an address: the named one, the one in its subnet, or the one with `fallback_address`."""
    ip = ip_address(lease.address)
    if any(own.ip == ip for interface in interfaces for own in interface.own):
        return Place(None, "has it as an address of its own", is_own=True)
    interface = _interface_for(lease, interfaces, fallback_address)
    if interface is None:
        return Place(None, f"has no interface {lease.interface or 'in its subnet'}")
    if not any(own.version == ip.version for own in interface.own):  # the floating one would become the source
        return Place(None, f"has no IPv{ip.version} address of its own on {interface.name}")
    return Place(interface, "" if interface.has_link else f"has no link on {interface.name}")


def _interface_for(lease: FloatingLease, interfaces: Sequence[Interface], fallback_address: str) -> Interface | None:
    if lease.interface:
        return next((interface for interface in interfaces if interface.name == lease.interface), None)
    outer = [interface for interface in interfaces if not interface.name.startswith(_INTERNAL)]
    ip = ip_address(lease.address)
    fitting = [interface for interface in outer if any(ip in own.network for own in interface.own)]
    fitting += [interface for interface in outer if any(str(own.ip) == fallback_address for own in interface.own)]
    return next(iter(fitting), None)


def should_hold(lease: FloatingLease, interface: Interface, *, hears_leader: bool, hears_successor: bool) -> bool:
    """Say whether the node has the address from now on.

    Without a leader its lease may be out of date. Then it keeps what it has until another node announces the address,
    and takes nothing: not after a boot, and not after it stood still for so long that the kernel dropped the address.
    """
    if not lease.lease:
        return False
    return hears_leader or (lease.address in interface.floating and not hears_successor)

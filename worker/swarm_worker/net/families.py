"""IPv4 and IPv6, and what the kernel's tools call each."""

import socket
from dataclasses import dataclass


@dataclass(frozen=True)
class Family:
    """An IP version."""

    nft: str  # the family of a table, and the header in a rule
    address_type: str  # of nftables' sets
    iptables: str  # the command
    loopback: str  # CIDR
    socket_family: socket.AddressFamily
    header_bytes: int


IPV4 = Family("ip", "ipv4_addr", "iptables", "127.0.0.0/8", socket.AF_INET, 20)
IPV6 = Family("ip6", "ipv6_addr", "ip6tables", "::1/128", socket.AF_INET6, 40)
FAMILIES = (IPV4, IPV6)


def family_of(address: str) -> Family:
    """The version of a valid IP address."""
    return IPV6 if ":" in address else IPV4

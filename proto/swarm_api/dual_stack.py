"""IPv6 addresses in a network that has both IP versions.

The managers allocate IPv4 addresses only.  What has the fifth address of the IPv4 subnet also has the fifth of the IPv6
subnet, so both are assigned, moved and freed together (docs/internals/design.md#ipv6-addresses).  A service that
chooses its IPv6 address is the exception.
"""

from collections.abc import Mapping
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network

#: How many more bits an IPv6 address has: a /120 is as large as a /24.
EXTRA_BITS = 96


class DualStack:
    """The two subnets of a network."""

    def __init__(self, subnet: str, ipv6_subnet: str, fixed: Mapping[str, str] | None = None) -> None:
        """Both in CIDR format. Raises ValueError if they are not, or if the IPv6 subnet is the smaller one."""
        self._ipv4, self._ipv6 = IPv4Network(subnet), IPv6Network(ipv6_subnet)
        if self._ipv6.num_addresses < self._ipv4.num_addresses:
            raise ValueError(f"the subnet {ipv6_subnet} has fewer addresses than {subnet}")
        self._fixed = fixed or {}
        self._distance = int(self._ipv6.network_address) - int(self._ipv4.network_address)

    def ipv6(self, address: str) -> str:
        """The IPv6 counterpart of an IPv4 address or range (CIDR) of the network; empty for an empty text."""
        if not address:
            return ""
        if address in self._fixed:
            return self._fixed[address]
        first, _, prefix_length = address.partition("/")
        translated = str(IPv6Address(int(IPv4Address(first)) + self._distance))
        return f"{translated}/{int(prefix_length) + EXTRA_BITS}" if prefix_length else translated

    def ipv4(self, address: IPv6Address) -> str:
        """The IPv4 counterpart of an address; empty if it has none in this network."""
        for ipv4, ipv6 in self._fixed.items():
            if ipv6 == str(address):
                return ipv4
        offset = int(address) - int(self._ipv6.network_address)
        return str(self._ipv4[offset]) if 0 <= offset < self._ipv4.num_addresses else ""

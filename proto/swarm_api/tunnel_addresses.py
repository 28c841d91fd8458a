"""The addresses of nodes in the tunnels of encrypted networks (docs/internals/design.md#overlay-encryption).

A node's tunnel address is its gateway in the network with the first four bits set: 10.128.1.4 gives 250.128.1.4.  It is
unique because the managers give no two networks subnets whose `tunnel_subnet` overlap.
"""

from ipaddress import IPv4Address, IPv4Network

ALL_TUNNELS = IPv4Network("240.0.0.0/4")  # reserved, and in use nowhere


def tunnel_address(gateway: str) -> str:
    """The tunnel address of the node that has this gateway address in an overlay network."""
    return str(IPv4Address(int(IPv4Address(gateway)) | int(ALL_TUNNELS.network_address)))


def tunnel_subnet(subnet: IPv4Network) -> IPv4Network:
    """The tunnel addresses of the nodes in the network with this subnet."""
    return IPv4Network((tunnel_address(str(subnet.network_address)), subnet.prefixlen))

"""Where a call comes from, which gRPC gives as `ipv4:10.0.0.5:41234` or `ipv6:%5Bfd00::5%5D:41234`."""

from ipaddress import IPv6Address, ip_address, ip_network
from urllib.parse import unquote


def shown(address: str) -> str:
    """`10.0.0.5:41234`; any other kind of address, such as a manager's socket, as it is."""
    scheme, _, rest = address.partition(":")
    return unquote(rest) if scheme in ("ipv4", "ipv6") else address


def source_of(address: str) -> str:
    """What limits count by: the host; of IPv6 its /64, in which one machine has any number of addresses."""
    host = shown(address).rpartition(":")[0].strip("[]").partition("%")[0]
    try:
        ip = ip_address(host)
    except ValueError:
        return host
    return str(ip_network((ip, 64), strict=False)) if isinstance(ip, IPv6Address) and not ip.ipv4_mapped else host

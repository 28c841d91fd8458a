"""Drops the kernel's connection tracking entries of endpoints that no longer exist.

nftables picks an endpoint once for each connection, and conntrack remembers it.  That is right while an endpoint
drains.  Once it is gone its clients would hang, so their entries are deleted: the next packet is routed again, and
refused at once if no endpoint is left.
"""

import re
from collections.abc import Collection, Iterable, Sequence
from ipaddress import ip_address, ip_network

from swarm_worker.net.commands import run
from swarm_worker.net.families import Family

_OK_OR_NOTHING_DELETED = (0, 1)
_MAX_SINGLE_DELETES = 4
_REPLY_SOURCE = re.compile(r"\bsrc=(\S+)")


def forget(family: Family, addresses: Collection[str]) -> None:
    """Delete the entries of connections to these endpoints. Raises CommandError."""
    if len(addresses) > _MAX_SINGLE_DELETES:  # most have no connection: one listing is cheaper than a command for each
        addresses = _endpoints(["conntrack", "-f", family.name, "-L"]) & set(addresses)
    for address in addresses:
        run(["conntrack", "-f", family.name, "-D", "--reply-src", address], accept=_OK_OR_NOTHING_DELETED)


def forget_port(family: Family, protocol: str, port: int) -> None:
    """Delete the entries of a published port, for UDP clients that kept sending while it had no endpoint."""
    run(
        ["conntrack", "-f", family.name, "-D", "-p", protocol, "--orig-port-dst", str(port)],
        accept=_OK_OR_NOTHING_DELETED,
    )


def orphans(family: Family, subnets: Iterable[str], known: frozenset[str]) -> set[str]:
    """Addresses in these subnets that tracked connections lead to, but that no endpoint has. Raises CommandError."""
    networks = [ip_network(subnet) for subnet in subnets]
    endpoints = _endpoints(["conntrack", "-f", family.name, "-L", "--dst-nat"]) if networks else set()
    return {address for address in endpoints - known if any(ip_address(address) in network for network in networks)}


def _endpoints(command: Sequence[str]) -> set[str]:
    """The addresses that answer the listed connections: the second source on each line."""
    listing = run(command, accept=_OK_OR_NOTHING_DELETED)
    return {sources[1] for line in listing.splitlines() if len(sources := _REPLY_SOURCE.findall(line)) > 1}

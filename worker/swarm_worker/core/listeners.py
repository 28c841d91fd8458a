"""What follows from the addresses on which a task listens: the port for its routes, and redirections within it."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from ipaddress import ip_address
from typing import NamedTuple

from swarm_api.objects_pb2 import ImagePort
from swarm_api.spec.routing_config import HTTP_PORT

#: A task may open its exposed port shortly before port 80, as PHP-FPM does next to nginx.
_CONFIRM_AFTER_S = 5.0
ALL_ADDRESSES = frozenset({"0.0.0.0", "::"})  # noqa: S104 - only compared


class Listener(NamedTuple):
    """An address on which a task accepts TCP connections."""

    host: str
    port: int


def is_loopback(host: str) -> bool:
    """Say whether only the task itself reaches this address."""
    return host == "::1" or host.startswith("127.")


def effective_listeners(
    listeners: list[Listener], ipv6_only_ports: Collection[int], own_addresses: Iterable[str]
) -> list[Listener]:
    """Return the listeners with the addresses at which they really accept.

    Example: `uvicorn --host ::` refuses IPv4. In a task without an IPv6 address, it accepts only at `::1`.
    """
    addresses = (ip_address(address) for address in own_addresses if ":" in address)
    if any(not (address.is_loopback or address.is_link_local) for address in addresses):
        return listeners
    return [Listener("::1" if host == "::" and port in ipv6_only_ports else host, port) for host, port in listeners]


def image_port(known: ImagePort, exposed: Iterable[int], listeners: Iterable[Listener], steady_s: float) -> ImagePort:
    """Return what to report, for listeners that have been the same for `steady_s`.

    Ports below 80, such as those of SSH and DNS, do not count. A higher port is never taken for being open: it may be
    for administrators, and only quicker to start.
    """
    lowest = min((port for port in exposed if port >= HTTP_PORT), default=HTTP_PORT)
    if lowest == HTTP_PORT:
        return ImagePort()
    open_ports = {port for host, port in listeners if not is_loopback(host)}
    if HTTP_PORT in open_ports or known.confirmed == HTTP_PORT:
        return ImagePort(exposed=lowest, confirmed=HTTP_PORT)
    if lowest in open_ports and steady_s >= _CONFIRM_AFTER_S:
        return ImagePort(exposed=lowest, confirmed=lowest)
    return ImagePort(exposed=lowest, confirmed=known.confirmed)


def redirections(listeners: Collection[Listener], ingress: str, others: Sequence[str]) -> dict[Listener, str]:
    """Return to which address to pass the connections that would be refused only because of the ingress network.

    A program that listens on its host name gets one of the task's addresses. Proxies use the one in the `ingress`
    network, and neighbours use the `others`.
    """
    hosts_by_port = defaultdict(set)
    for host, port in listeners:
        hosts_by_port[port].add(host)
    found = {}
    for port, hosts in hosts_by_port.items():
        if hosts & ALL_ADDRESSES:
            continue
        bound = [address for address in others if address in hosts]
        if bound and ingress not in hosts:
            found[Listener(ingress, port)] = bound[0]
        elif ingress in hosts and not bound:
            found.update({Listener(address, port): ingress for address in others})
    return found

"""Which container is behind a port of a bridge, as the kernel knows it."""

import socket
from collections.abc import Iterable
from typing import Any

from swarm_worker.net.kernel import neighbours
from swarm_worker.net.kernel.neighbours import Entry, Kind
from swarm_worker.net.kernel.netlink import IPRoute, ignoring_not_found, kernel_errors


def places_of(ports: Iterable[str]) -> dict[str, tuple[str, int]]:
    """The bridge that each interface belongs to, and the network namespace that it leads to. Raises KernelError.

    Those that belong to no bridge, or are gone, are left out.
    """
    found = {}
    with kernel_errors("read the ports of the containers"), IPRoute() as ip:
        for port in ports:
            with ignoring_not_found():
                link: Any = ip.link("get", ifname=port)[0]
                bridge, namespace = link.get_attr("IFLA_MASTER"), link.get_attr("IFLA_LINK_NETNSID")
                if bridge is not None and namespace is not None:
                    found[port] = (socket.if_indextoname(bridge), namespace)
    return found


def pin(entries: Iterable[tuple[str, str]]) -> None:
    """Have each (port, MAC address) in the FDB of the port's bridge until the port is gone. Raises KernelError."""
    with kernel_errors("tell a bridge where its containers are"):
        indexes = {name: index for index, name in socket.if_nameindex()}
        for port, mac in entries:
            if port in indexes:
                neighbours.add(indexes[port], [Entry(Kind.PORT, mac)], may_be_gone=True)


def namespaces_of(pids: Iterable[int]) -> dict[int, int]:
    """The ids of the network namespaces of these processes; without those that ended. Raises KernelError."""
    found = {}
    with kernel_errors("find the network namespaces of the containers"), IPRoute() as ip:
        for pid in pids:
            with ignoring_not_found():
                found[pid] = ip.get_netnsid(pid=pid)["nsid"]
    return found

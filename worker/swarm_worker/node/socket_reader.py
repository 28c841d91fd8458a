"""Reads where a container listens, and to which of these ports others have connected. It never connects.

The kernel counts the connections that a namespace accepts. Only when that count has risen, and a port is not yet known
to be reached, are its tables searched: the sockets, and connection tracking, which remembers closed connections.
"""

import time
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv6Address
from typing import NamedTuple

from swarm_api.addresses import split_address

from swarm_worker.core.listeners import ALL_ADDRESSES, Listener, effective_listeners, is_loopback
from swarm_worker.net.errors import KernelError
from swarm_worker.net.kernel import conntrack, sockets
from swarm_worker.net.kernel.host import TcpOpens, tcp_listeners, tcp_opens, udp_listeners
from swarm_worker.procfs import socket_inodes

_MAX_LISTENERS = 100
_MAX_ENTRIES = 10_000  # that are read of one table
_PAUSE_PER_SEARCH_S = 200  # for each second of processor time that it took
_ENGINES_RESOLVER = "127.0.0.11"


class Reading(NamedTuple):
    """The result of one look at a container."""

    listeners: list[Listener]  # of its network namespace
    own_listeners: list[Listener]
    reached_ports: frozenset[int]
    udp_listeners: list[Listener]  # only if it may borrow addresses
    foreign_hosts: set[str]  # likewise: sockets are bound to them, but no interface has them
    queue_lengths: dict[int, int]  # by port


def namespace_listeners() -> list[Listener]:
    """Return the listeners in the calling thread's network namespace, the lowest port first."""
    return _tcp_listeners(map(split_address, tcp_listeners()))


def namespace_has_clients() -> bool:
    """Say whether another host has an unfinished connection to a listener in the calling thread's network namespace."""
    ports = {port for _, port in sockets.listening()}
    own_addresses = sockets.own_addresses()
    return any(_is_other(_unmapped(client), own_addresses) for client in sockets.clients(ports))


class SocketReader:
    """Looks at one container again and again, from a thread in its network namespace."""

    def __init__(self, container_id: str, *, may_borrow: bool) -> None:
        self.is_shared = False  # other programs use the namespace, or did
        self.lent: set[str] = set()  # an interface may have them, but they are not its own
        self._container_id = container_id
        self._may_borrow = may_borrow
        self._is_own: dict[int, bool] = {}  # by inode
        self._are_owners_sure = False
        self._reached: set[int] = set()
        self._opens = TcpOpens(0, 0)  # at the last search
        self._search_due_s = 0.0

    def read(self) -> Reading:
        """Look once. Raises OSError."""
        opens = tcp_opens()  # first, so that it counts no connection to a listener that this look misses
        listeners = namespace_listeners()
        own = self._own_listeners() if self.is_shared else listeners
        ports = {port for host, port in own if not is_loopback(host)}
        udp = _listeners(udp_listeners(_MAX_LISTENERS)) if self._may_borrow else []
        foreign_hosts = _foreign_hosts(listeners + udp, self.lent) if self._may_borrow else set()
        self._reached &= ports
        if ports == self._reached:
            self._opens = opens
        elif opens.accepted != self._opens.accepted and time.monotonic() >= self._search_due_s:
            self._search(ports, opens, foreign_hosts)
        return Reading(listeners, own, frozenset(self._reached), udp, foreign_hosts, _queue_lengths(opens))

    def _own_listeners(self) -> list[Listener]:
        found = sockets.listening_by_inode()
        if found.keys() - self._is_own.keys() or not self._are_owners_sure:
            inodes = socket_inodes(self._container_id)
            is_own = {inode: inode in inodes or self._is_own.get(inode, False) for inode in found}
            self._are_owners_sure = is_own == self._is_own  # a socket may pass to a child while the processes are read
            self._is_own = is_own
        return _tcp_listeners(address for inode, address in found.items() if self._is_own[inode])

    def _search(self, ports: set[int], opens: TcpOpens, foreign_hosts: set[str]) -> None:
        has_other_clients = opens.accepted - self._opens.accepted > opens.begun - self._opens.begun
        self._opens = opens
        if has_other_clients and len(ports) == 1 and not self.is_shared:
            self._reached |= ports
            return
        began_s = time.thread_time()
        own_addresses = sockets.own_addresses() - self.lent
        servers = own_addresses | foreign_hosts
        for table in (sockets.connections, conntrack.connections):
            if unreached := ports - self._reached:
                with suppress(OSError, KernelError):  # the kernel lacks that module
                    for client, server, port in table(unreached, _MAX_ENTRIES):
                        if _unmapped(server) in servers and _is_other(_unmapped(client), own_addresses):
                            self._reached.add(port)
        self._search_due_s = time.monotonic() + (time.thread_time() - began_s) * _PAUSE_PER_SEARCH_S


def _queue_lengths(opens: TcpOpens) -> dict[int, int]:
    with suppress(OSError):  # the kernel lacks the module
        if opens.accepted:
            return sockets.queue_lengths()
    return {}


def _foreign_hosts(listeners: Iterable[Listener], lent: set[str]) -> set[str]:
    hosts = {host for host, _ in listeners if host not in ALL_ADDRESSES and not is_loopback(host)}
    return hosts - (sockets.own_addresses() - lent) if hosts else set()


def _is_other(host: str, own_addresses: set[str]) -> bool:
    return host not in own_addresses and not is_loopback(host)


def _tcp_listeners(addresses: Iterable[tuple[str, int]]) -> list[Listener]:
    listeners = _listeners(addresses)
    ipv4_ports = {port for host, port in listeners if ":" not in host and not is_loopback(host)}
    doubtful_ports = {port for host, port in listeners if host == "::"} - ipv4_ports
    with suppress(OSError):  # the kernel lacks the module
        if doubtful_ports and (ipv6_only_ports := doubtful_ports & sockets.ipv6_only_ports()):
            return effective_listeners(listeners, ipv6_only_ports, sockets.own_addresses())
    return listeners


def _listeners(addresses: Iterable[tuple[str, int]]) -> list[Listener]:
    found = {Listener(_unmapped(host), port) for host, port in addresses if host != _ENGINES_RESOLVER}
    return sorted(found, key=lambda listener: (listener.port, listener.host))[:_MAX_LISTENERS]


def _unmapped(host: str) -> str:
    """Java binds IPv4 addresses with sockets of IPv6."""
    return str(IPv6Address(host).ipv4_mapped or host) if ":" in host else host

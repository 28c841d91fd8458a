"""This machine's addresses, and whether other nodes reach it by them."""

import ipaddress
import socket

from swarm_api.addresses import (
    LOOPBACK,
    AddressError,
    complete_address,
    is_ip,
    is_ipv6,
    join_address,
    outgoing_address,
    split_address,
)
from swarm_api.defaults import API_PORT
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import InitRequest, JoinRequest, RestoreRequest

from swarm_worker.errors import JoinError
from swarm_worker.net.errors import CommandError
from swarm_worker.net.families import family_of
from swarm_worker.net.kernel.host import interface_addresses
from swarm_worker.net.kernel.local_addresses import is_local


def complete(address: str, what: str) -> str:
    """HOST[:PORT] of a request as HOST:PORT; JoinError names `what` when it is not an address."""
    try:
        return complete_address(address)
    except AddressError as error:
        raise JoinError(f"The {what} {error}.") from error


def own_address(address: str, what: str) -> str:
    """One of this machine's HOST[:PORT] as IP:PORT; see `_ip_of`."""
    host, port = split_address(complete(address, what))
    return join_address(_ip_of(host, what), port)


def data_path_address(host: str, *, may_be_forwarded: bool) -> str:
    """The IP address for overlay traffic that `host` stands for; JoinError when other nodes could not use it."""
    address = _ip_of(host.strip("[]"), "data path address")
    check_advertised(join_address(address, API_PORT), may_be_forwarded=may_be_forwarded, flag="--data-path-address")
    return address


def _ip_of(host: str, what: str) -> str:
    """The address that an IP address, an interface or a host name stands for, IPv4 first. Blocks; raises JoinError.

    A name is looked up only once: neither Raft nor the overlays must depend on a name server.
    """
    if is_ip(host):
        return str(ipaddress.ip_address(host))
    try:
        if any(name == host for _, name in socket.if_nameindex()):
            found = [address for address, interface in interface_addresses().items() if interface == host]
        else:
            found = [str(entry[4][0]) for entry in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    except CommandError as error:
        raise JoinError(str(error)) from error
    except (OSError, UnicodeError) as error:
        raise JoinError(f"The {what} {host!r} is not an IP address, an interface or a known host name.") from error
    # Debian's /etc/hosts gives a machine's own name the address 127.0.1.1.
    usable = [address for address in found if host == "localhost" or not ipaddress.ip_address(address).is_loopback]
    if not usable:
        raise JoinError(
            f"The {what} {host!r} stands for {found[0] if found else 'no address'} on this machine, which other nodes "
            "cannot reach: give an IP address ('ip -brief address' lists them)."
        )
    return min(usable, key=is_ipv6)


def complete_addresses(request: InitRequest | JoinRequest | RestoreRequest, manager: str = "") -> None:
    """Make the request's own addresses numeric. Blocks; JoinError when other nodes could not reach this machine.

    An advertise address that is left out becomes the one from which packets to `manager` leave, or, without one, those
    that take the default route.
    """
    if request.listen_address:
        request.listen_address = own_address(request.listen_address, "listen address")
    may_be_forwarded = bool(request.listen_address)
    if request.data_path_address:
        request.data_path_address = data_path_address(request.data_path_address, may_be_forwarded=may_be_forwarded)
    if request.advertise_address:
        request.advertise_address = own_address(request.advertise_address, "advertise address")
        check_advertised(request.advertise_address, may_be_forwarded=may_be_forwarded)
    else:
        try:
            address = outgoing_address(*split_address(manager)) if manager else outgoing_address()
        except (socket.gaierror, UnicodeError) as error:
            raise JoinError(f"The host name in {manager} is not known: check it, or give an IP address.") from error
        except OSError as error:
            raise JoinError(
                f"The address of this machine cannot be determined ({error.strerror or error}): give it with "
                "--advertise-address."
            ) from error
        request.advertise_address = join_address(address, API_PORT)


def is_on_this_machine(address: str) -> bool:
    """Whether an interface of this machine has the address of HOST:PORT."""
    host, _ = split_address(address)
    try:
        found = socket.getaddrinfo(host, None, family_of(host).socket_family, socket.SOCK_DGRAM)
    except (OSError, UnicodeError):
        return False
    ips = (ipaddress.ip_address(entry[4][0]) for entry in found)
    return any(ip.is_unspecified or is_local(ip) for ip in ips)


def dial_address(node: NodeFile, manager_address: str) -> str:
    """Return where the node connects to a manager.

    Behind NAT it reaches its own manager where that listens: many routers and firewalls let no machine reach itself
    by its public address.
    """
    if manager_address != node.advertise_address or not node.listen_address or is_on_this_machine(manager_address):
        return manager_address
    host, port = split_address(node.listen_address)
    if is_ip(host) and ipaddress.ip_address(host).is_unspecified:
        host = "::1" if is_ipv6(host) else LOOPBACK
    return join_address(host, port)


def check_advertised(address: str, *, may_be_forwarded: bool, flag: str = "--advertise-address") -> None:
    """Raise JoinError when other nodes could not reach this machine by IP:PORT.

    The address is one of this machine's own, or something in between forwards it. A typing error looks the same as the
    latter, so a forwarded address needs `may_be_forwarded`: the user also said where the manager listens.
    """
    host, _ = split_address(address)
    if ipaddress.ip_address(host).is_unspecified or "%" in host:
        raise JoinError(f"{host} is not an address that other nodes can reach: give this machine's own with {flag}.")
    if not may_be_forwarded and not is_on_this_machine(address):
        raise JoinError(
            f"{host} is not an address of this machine ('ip -brief address' lists them): give one that is with "
            f"{flag}, or, if something forwards that address to this machine, say so with --listen-address."
        )

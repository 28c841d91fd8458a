"""Addresses as `HOST:PORT`: the one form in which they are stored, sent and shown.

An IPv6 address stands in brackets: `[fd00::1]:2377`. A manager's API listens on the port that its address names, its
Raft transport on the next one.
"""

import contextlib
import ipaddress
import re
import socket

from swarm_api.defaults import API_PORT, RAFT_PORT_OFFSET

_ADDRESS = re.compile(r"(?:\[(?P<ipv6>[^\[\]]+)\]|(?P<name>[^\s:/\[\]]+)):(?P<port>[0-9]{1,5})")
_HIGHEST_PORT = 65535
LOOPBACK = "127.0.0.1"
_NOWHERE_IPV4, _NOWHERE_IPV6 = "192.0.2.1", "2001:db8::1"  # for documentation: no machine has them


class AddressError(ValueError):
    """The text is not an address; `str()` goes after its name: "must be HOST:PORT, such as ..."."""


def split_address(address: str) -> tuple[str, int]:
    """(host, port) of `HOST:PORT`; the host of an IPv6 address comes without its brackets."""
    found = _ADDRESS.fullmatch(address)
    if found is None or (found["ipv6"] and not is_ipv6(found["ipv6"])):
        raise AddressError(f"must be HOST:PORT, such as 10.0.0.1:{API_PORT}, not {address!r}")
    port = int(found["port"])
    if not 0 < port <= _HIGHEST_PORT:
        raise AddressError(f"must have a port from 1 to {_HIGHEST_PORT}, not {address!r}")
    return found["ipv6"] or found["name"], port


def join_address(host: str, port: int) -> str:
    """`HOST:PORT`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def complete_address(text: str) -> str:
    """The address of a manager's API that a person gave as `HOST[:PORT]`; without a port it is 2377."""
    text = text.strip()
    if is_ipv6(text):
        text = f"[{text}]"
    if ":" not in text.rpartition("]")[2]:
        text = f"{text}:{API_PORT}"
    raft_address(text)  # its port must exist, too
    try:
        split_address(text)[0].encode("idna")  # as each lookup does, whose callers expect only OSError
    except UnicodeError:
        raise AddressError(f"must have an IP address or a known host name, not {text!r}") from None
    return text


def raft_address(api_address: str) -> str:
    """Where the Raft transport of the manager with this API address listens."""
    host, port = split_address(api_address)
    if port + RAFT_PORT_OFFSET > _HIGHEST_PORT:
        raise AddressError(f"must have a port below {port}, because Raft uses the next one, not {api_address!r}")
    return join_address(host, port + RAFT_PORT_OFFSET)


def api_address(raft_address: str) -> str:
    """Where the API of the manager with this Raft address listens."""
    host, port = split_address(raft_address)
    return join_address(host, port - RAFT_PORT_OFFSET)


def outgoing_address(host: str = "", port: int = 9) -> str:
    """This machine's address on packets to `host`, by default on those that take the default route.

    Sends nothing. OSError: the host name is not known, or no route leads there.
    """
    if not host:
        with contextlib.suppress(OSError):
            return outgoing_address(_NOWHERE_IPV4)
        host = _NOWHERE_IPV6
    family, kind, proto, _, target = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0]
    with socket.socket(family, kind, proto) as probe:
        probe.connect(target)  # connecting a UDP socket only picks the route
        return str(probe.getsockname()[0])


def on_all_interfaces(address: str) -> str:
    """Where to listen to be reached at `IP:PORT`: its port on every address of its IP version."""
    host, port = split_address(address)
    return join_address("::" if is_ipv6(host) else "0.0.0.0", port)  # noqa: S104 - that is what it is for


def is_ip(host: str) -> bool:
    """Whether this is an IP address, not a name."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_ipv6(host: str) -> bool:
    """Whether this is an IPv6 address, without brackets."""
    return ":" in host and is_ip(host)


def mac_of(address: str) -> str:
    """The MAC address of the container or gateway with this overlay address. Every node computes the same one."""
    return "02:42:" + ipaddress.IPv4Address(address).packed.hex(":")

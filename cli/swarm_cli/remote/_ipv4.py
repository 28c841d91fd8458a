"""Finds out whether the machines of a new cluster can use IPv4, although ssh has reached the first by IPv6.

A provider may change the prefix of all IPv6 addresses at once, and many clients are on networks without IPv6.
"""

import re
import shlex
import socket
from collections.abc import Sequence

from swarm_api.addresses import is_ipv6

from swarm_cli.remote.machine import Machine, on_each
from swarm_cli.remote.ssh import host_of

_IPV4 = r"(\d{1,3}(?:\.\d{1,3}){3})"


def first_address(machines: Sequence[Machine]) -> str:
    """Return the address that the first machine advertises: its end of the ssh connection, or else one of IPv4."""
    first = machines[0]
    if not is_ipv6(first.facts.address):
        return first.facts.address
    interface = f"ip -o address show to {shlex.quote(first.facts.address)} | cut -d ' ' -f 2"
    shown = first.connection.run(f'ip -4 -o address show scope global dev "$({interface})"').out
    found = re.search(f"inet {_IPV4}", shown)
    if found is None:
        return first.facts.address
    fits = _reach_each_other(machines, found[1]) if len(machines) > 1 else _has_name_for(first, found[1])
    return found[1] if fits else first.facts.address


def _has_name_for(machine: Machine, address: str) -> bool:
    """Return whether ssh's name for it leads to the address. One behind NAT would shut out machines that come later."""
    try:
        return address in socket.gethostbyname_ex(host_of(machine.connection.destination))[2]
    except (OSError, UnicodeError):
        return False


def _reach_each_other(machines: Sequence[Machine], manager: str) -> bool:
    """Return whether all see the same host keys at all addresses. Two sites may use the same private addresses."""
    routes = _outputs(machines, f"ip -4 route get {manager}")
    addresses = [found[1] for route in routes if (found := re.search(f"src {_IPV4}", route))]
    if len(set(addresses)) != len(machines):
        return False
    scans = (
        f"ssh-keyscan -T 3 -t ed25519 -p {one.connection.port} {address} | grep -v '^#' || exit 0"
        for one, address in zip(machines, addresses, strict=True)
    )
    seen = _outputs(machines, "\n".join(scans))
    return len(set(seen)) == 1 and len(seen[0].splitlines()) == len(machines)


def _outputs(machines: Sequence[Machine], script: str) -> list[str]:
    """Return what the script prints on each machine; empty where it cannot be run."""
    outputs = dict.fromkeys(machines, "")
    on_each(machines, lambda one: outputs.update({one: one.connection.run(script).out}))
    return list(outputs.values())

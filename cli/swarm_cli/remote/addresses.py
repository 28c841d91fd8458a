"""The addresses that machines advertise, as `--advertise-address` of `cluster up` and `cluster add` gives them."""

from collections.abc import Sequence
from ipaddress import ip_address
from typing import NamedTuple

from swarm_api.addresses import complete_address, is_ip, join_address, on_all_interfaces, split_address

from swarm_cli.errors import InputError
from swarm_cli.remote.machine import Machine


class GivenAddress(NamedTuple):
    """One value of the option."""

    machine: str  #: empty for the first one
    address: str  #: IP:PORT


def parse_address(text: str) -> GivenAddress:
    """Parse `[HOST=]IP[:PORT]`. A name in place of the IP is a ValueError: other machines get the same text."""
    machine, _, address = text.rpartition("=")
    host, port = split_address(complete_address(address))
    if not is_ip(host):
        raise ValueError(f"must be an IP address, not {address!r}")
    return GivenAddress(machine, join_address(str(ip_address(host)), port))


def addresses_by_machine(given: Sequence[GivenAddress], names: Sequence[str]) -> dict[str, str]:
    """Match addresses with the machines of the command line, whose user may be left out. Raises InputError."""
    found: dict[str, str] = {}
    for machine, address in given:
        wanted = machine or names[0]
        name = next((name for name in names if wanted in (name, name.rpartition("@")[2])), None)
        if name is None:
            raise InputError(f"--advertise-address names {machine!r}; name one of {', '.join(names)} instead.")
        if name in found:
            raise InputError(f"{name} has two addresses; give each machine one, with --advertise-address HOST=IP.")
        host = split_address(address)[0]
        if any(host == split_address(taken)[0] for taken in found.values()):
            raise InputError(f"--advertise-address gives {host} to two machines; give each an address of its own.")
        found[name] = address
    return found


def is_foreign(machine: Machine, address: str) -> bool:
    """Return whether it is known that no interface of the machine has the address of IP:PORT."""
    host, own = split_address(address)[0], machine.facts.interface_addresses
    return bool(own) and host not in own and not ip_address(host).is_loopback


def address_flags(address: str, *, is_forwarded: bool) -> list[str]:
    """Return the flags for `init` and `join`, which accept a forwarded address only along with one to listen on."""
    listen = [f"--listen-address={on_all_interfaces(address)}"] if is_forwarded else []
    return [f"--advertise-address={address}", *listen]

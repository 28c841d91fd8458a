"""Which addresses of the managers go into a new token or context."""

import os
from collections.abc import Iterable
from ipaddress import ip_address

from swarm_api.addresses import is_ip, split_address
from swarm_api.client.access import MANAGERS_VARIABLE

from swarm_cli.session import Session


def addresses_to_pass_on(session: Session, advertised: Iterable[str]) -> tuple[str, ...]:
    """Return the addresses that this client uses, and then those that the managers advertise, which may be private."""
    endpoints = session.client.connection.endpoints
    own = [] if endpoints[0].is_local else [endpoint.address for endpoint in endpoints]
    are_overridden = bool(session.managers or os.environ.get(MANAGERS_VARIABLE))
    # The end of an ssh tunnel leads nowhere on other machines, so it comes last.
    first = [address for address in own if not (are_overridden and is_loopback(split_address(address)[0]))]
    return tuple(dict.fromkeys([*first, *advertised, *own]))


def is_loopback(host: str) -> bool:
    """Say whether a host name or an IP address means this computer alone."""
    return ip_address(host).is_loopback if is_ip(host) else host == "localhost"

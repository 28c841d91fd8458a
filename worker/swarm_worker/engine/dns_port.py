"""How a published port 53 shares the node with its resolvers.

Ours listens on the gateways of the overlay networks, and the machine's often on an address such as 127.0.0.53.  A
service gets port 53 of all other addresses, 127.0.0.1 among them.
"""

import json
from collections.abc import Callable
from typing import Any

from swarm_api.naming import BRIDGE_PREFIX

from swarm_worker.net.errors import CommandError
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.host import DNS_PORT, LOCALHOST
from swarm_worker.tasks.runtime import UnavailableError

_Bindings = dict[str, list[dict[str, Any]]]  # Docker's PortBindings


def machine_addresses() -> list[str]:
    """Return the addresses at which a service in host mode gets port 53. Raises UnavailableError."""
    try:
        interfaces = json.loads(run(["ip", "-json", "address"]))
    except CommandError as error:
        raise UnavailableError(f"The node's addresses for port 53 cannot be listed: {error}") from error
    found = {LOCALHOST}
    for interface in interfaces:
        if not interface["ifname"].startswith(BRIDGE_PREFIX):
            addresses = (address for address in interface["addr_info"] if address["scope"] == "global")
            found.update(address["local"] if address["family"] == "inet" else "::" for address in addresses)
    return sorted(found)


def around_resolvers(bindings: _Bindings, addresses: Callable[[], list[str]] = machine_addresses) -> _Bindings:
    """Replace each binding of port 53 on all addresses, which the kernel would refuse, by one for each address."""

    def spread(binding: dict[str, Any]) -> list[dict[str, Any]]:
        host_ip = binding.get("HostIp", "")
        if binding["HostPort"] != str(DNS_PORT) or host_ip not in ("", "0.0.0.0"):  # noqa: S104
            return [binding]
        return [binding | {"HostIp": address} for address in addresses() if not host_ip or address != "::"]

    return {port: [bound for binding in wanted for bound in spread(binding)] for port, wanted in bindings.items()}

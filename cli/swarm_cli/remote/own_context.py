"""The context through which this machine uses a cluster that it set up."""

import shlex

from swarm_api.addresses import is_ipv6, join_address, split_address
from swarm_api.client.access import Context, Credentials, Endpoint, parse_addresses
from swarm_api.client.errors import AccessError
from swarm_api.client.probe import ProbeOutcome, probe
from swarm_api.defaults import API_PORT
from swarm_api.security.identity import identify, new_key_and_csr, utc_now
from swarm_api.security.join_token import IdentityError

from swarm_cli.local.contexts import store
from swarm_cli.remote.inventory import Inventory
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.ssh import host_of
from swarm_cli.render.output import warn

_PROBE_S = 3.0


def write_context(inventory: Inventory, manager: RemoteManager) -> None:
    """Create the context, or update its addresses; warns when no manager can be reached without ssh.

    The private key is made here, and never leaves this machine.
    """
    credentials = _valid_credentials(inventory.context) or _issue(inventory.name, manager)
    destinations = {node_id: name for name, node_id in inventory.machines.items()}
    managers = manager.ask(lambda client: client.info().managers)
    inventory.put_first([one.node_id for one in managers])
    addresses, outcomes = [], set[ProbeOutcome]()
    for one in managers:
        candidates = list(parse_addresses([one.address]))
        if candidates and one.node_id in destinations:  # in a cloud, the machine's own address is a private one
            candidates.append(join_address(host_of(destinations[one.node_id]), split_address(candidates[0])[1]))
        for address in dict.fromkeys(candidates):
            outcomes.add(outcome := probe(Endpoint(address, credentials), _PROBE_S).outcome)
            if outcome is ProbeOutcome.ANSWERS:
                # On a network without IPv6, the machine's name may still lead to it.
                addresses += [address, *candidates] if is_ipv6(split_address(address)[0]) else [address]
                break
        else:
            addresses += candidates
    store(inventory.context, parse_addresses(addresses), credentials)
    if ProbeOutcome.NOT_YET_VALID in outcomes:
        warn("This machine's clock is behind the cluster's, so the context does not work yet: set the clock.")
    elif ProbeOutcome.ANSWERS not in outcomes:
        warn(
            f"No manager answers this machine on port {API_PORT}: open that port, or keep 'ssh -N -L {API_PORT}:"
            f"localhost:{API_PORT} {manager.machine.name}' running and set SWARM_MANAGERS=localhost."
        )


def context_commands(name: str, manager: RemoteManager) -> str:
    """The commands with which a person would create the context."""
    there = shlex.quote(f"for-{name}"[:63])
    script = f"swarm-cli context create {there} >&2 && swarm-cli context export {there} - && "
    export = manager.machine.connection.shown(f"{script}swarm-cli context rm {there} >&2")
    return f"{export} | swarm-cli context import {name} -\nswarm-cli context use {name}"


def _valid_credentials(context: Context) -> Credentials | None:
    try:
        found = context.credentials()
        return found if identify(found.certificate_pem, found.ca_pem).not_after > utc_now() else None
    except (AccessError, IdentityError):
        return None


def _issue(name: str, manager: RemoteManager) -> Credentials:
    key_pem, csr_pem = new_key_and_csr()
    issued = manager.ask(lambda client: client.user_certificate(csr_pem, "", f"context {name}"))
    return Credentials(issued.ca_pem, issued.certificate_pem, key_pem)

"""`swarm-cli login`: a context for a day, for people who have a password."""

import re
import sys

import click
from swarm_api.addresses import split_address
from swarm_api.client.access import Context, Credentials, parse_addresses
from swarm_api.client.access import context as find_context
from swarm_api.ids import base36
from swarm_api.security.join_token import DIGEST_DIGITS

from swarm_cli.errors import CliError, InputError
from swarm_cli.local.contexts import store
from swarm_cli.local.password import read_password
from swarm_cli.render.output import echo


@click.command()
@click.argument("address", metavar="HOST[:PORT]")
@click.option("--user", "-u", metavar="NAME", help="User name. Default: the user of the last login, or a prompt.")
@click.option("--name", metavar="CONTEXT", help="Name of the context. Default: HOST.")
@click.option(
    "--ca-digest",
    metavar="DIGEST",
    help="Expected CA digest, from 'swarm-cli ca status'. Default: prompt for confirmation.",
)
@click.option("--password-stdin", is_flag=True, help="Read the password from standard input.")
def login(address: str, user: str | None, name: str | None, ca_digest: str | None, password_stdin: bool) -> None:
    """Log in to a cluster with a password.

    This creates a context that is valid for a day, or renews it. An administrator sets your password with 'swarm-cli
    user passwd'.
    """
    from swarm_api.client.login import log_in, presented_ca
    from swarm_api.security.identity import new_key

    (address,) = parse_addresses([address]) or ("",)
    chosen = find_context(name or re.sub(r"[^A-Za-z0-9_.-]+", "-", split_address(address)[0]).strip("-"))
    ca_pem = presented_ca(address)
    known = _known(chosen)
    _check_ca(address, ca_pem, known[0] if known else b"", chosen.name, ca_digest)
    if user is None:
        if not known and not sys.stdin.isatty():
            raise InputError("Give --user: your name in the cluster.")
        user = known[1] if known else str(click.prompt("User", err=True))
    key_pem = known[2] if known else new_key()
    issued = log_in(address, ca_pem, user, read_password(from_stdin=password_stdin), key_pem)
    addresses = tuple(dict.fromkeys([address, *(peer.address for peer in issued.managers)]))
    store(chosen, addresses, Credentials(issued.ca_pem, issued.certificate_pem, key_pem))
    echo(f"Logged in for a day as {user}; use --context {chosen.name}, or 'swarm-cli context use {chosen.name}'.")


def _known(chosen: Context) -> tuple[bytes, str, bytes] | None:
    """The CA certificates, the user and the key of the context; None when it does not exist."""
    from swarm_api.security.identity import identify
    from swarm_api.security.join_token import IdentityError

    if not chosen.folder.exists():
        return None
    old = chosen.credentials()
    try:
        return old.ca_pem, identify(old.certificate_pem, old.ca_pem).node_id, old.key_pem
    except IdentityError as error:
        raise CliError(f"The context {chosen.name} is damaged; remove it with 'swarm-cli context rm'.") from error


def _check_ca(address: str, ca_pem: bytes, trusted: bytes, context: str, wanted: str | None) -> None:
    """Raise CliError unless the manager's CA is the wanted one, that of the context, or confirmed by the person."""
    from swarm_api.security.identity import ca_digest

    digest = base36(int.from_bytes(ca_digest(ca_pem), "big"), DIGEST_DIGITS)
    if wanted is not None:
        if wanted != digest:
            raise CliError(f"The manager at {address} is of another cluster: its CA is {digest}, not {wanted}.")
    elif trusted:
        if ca_pem.strip() not in trusted:
            raise CliError(
                f"The manager at {address} is not of the cluster of the context {context}, or its CA was replaced: "
                "compare with --ca-digest what 'swarm-cli ca status' shows there."
            )
    elif not sys.stdin.isatty():
        raise InputError("Give --ca-digest: what 'swarm-cli ca status' shows as CA on a manager.")
    else:
        echo(f"The CA of the cluster at {address} is {digest}.", err=True)
        click.confirm("Does 'swarm-cli ca status' on a manager show the same?", abort=True, err=True)

"""`swarm-cli unlock-key` and `unlock`: the key that managers wait for when autolock is on."""

import os
import sys

import click
from swarm_api.client.errors import AccessError, InvalidRequestError
from swarm_api.files.user_text import read_value

from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import format_option
from swarm_cli.local.daemon import node_paths
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.session import current

_LONGEST_KEY = 4096

#: For commands that work on the data of a stopped manager.
unlock_key_option = click.option(
    "--unlock-key",
    "asks_for_key",
    is_flag=True,
    help="Prompt for the unlock key, or read it from stdin; required with autolock.",
)


@click.command("unlock-key")
@click.option(
    "--rotate", is_flag=True, help="Rotate the unlock key. Managers that are offline need the old key one more time."
)
@click.option("--quiet", "-q", is_flag=True, help="Print only the key.")
@format_option
def unlock_key(rotate: bool, quiet: bool) -> None:
    """Print the key that unlocks a manager after a restart.

    Store it outside the cluster: without it, a cluster whose managers have all stopped cannot start again.
    """
    session = current()
    key = session.client.rotate_unlock_key() if rotate else session.client.unlock_key()
    if not key:
        raise CliError(
            "Autolock is off, so there is no unlock key; 'swarm-cli cluster update --autolock on' makes one."
        )
    if quiet:
        echo(key)
    elif session.format != "table":
        print_document({"unlock_key": key}, session.format)
    else:
        echo(unlock_text(key))


def unlock_text(key: str) -> str:
    """The key, with instructions."""
    return (
        f"To unlock a manager after its start, run there, as root, 'swarm-cli unlock' and give it:\n\n    {key}\n\n"
        "Store this key outside the cluster: when all managers have stopped, they cannot start without it."
    )


@click.command()
def unlock() -> None:
    """Unlock this machine's manager after a restart.

    Prompts for the unlock key, or reads it from stdin if stdin is not a terminal.
    """
    from swarm_api.client.access import Access, Endpoint
    from swarm_api.client.client import Client

    session = current()
    socket = node_paths(session).manager_socket
    if not socket.exists():
        raise CliError(f"No manager runs on this machine ({socket} does not exist), so there is nothing to unlock.")
    if not os.access(socket, os.R_OK | os.W_OK):
        raise AccessError("Only root may unlock a manager: use sudo.")
    with Client(Access((Endpoint(f"unix:{socket}"),))) as client:
        try:
            client.unlock(read_unlock_key())
        except InvalidRequestError as error:  # a wrong key is a failure, not bad usage
            raise CliError(str(error)) from error
    echo("The manager is unlocked and starts.")


def read_unlock_key() -> str:
    """The key from the terminal, without echo, or from stdin; InputError when there is none."""
    if sys.stdin.isatty():
        key = str(click.prompt("Unlock key", hide_input=True, err=True))
    else:
        try:
            key = read_value("-", _LONGEST_KEY)
        except OSError as error:
            raise InputError(f"The key cannot be read from standard input: {error.strerror}.") from error
    if not key.strip():
        raise InputError("No key was given: type it when asked, or pipe it in.")
    return key.strip()

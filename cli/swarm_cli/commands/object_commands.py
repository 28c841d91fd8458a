"""`inspect` and `rm`, which are the same for secrets, configs, users, groups and roles."""

from typing import Any

import click
from swarm_api.spec.values import withheld_fields

from swarm_cli.flags.common import each, reading_options
from swarm_cli.flags.object_names import ObjectName
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo, note
from swarm_cli.session import current


def inspect_command(noun: str, name_type: ObjectName) -> click.Command:
    """`NOUN inspect`."""

    @click.command("inspect", help=f"Show detailed information on {noun}s.")
    @click.argument("names", nargs=-1, required=True, type=name_type, metavar=f"{noun.upper()}...")
    @reading_options
    def command(names: tuple[str, ...]) -> None:
        found = [requests_for(noun).get(name) for name in names]
        show_objects(found, current().format)
        if any(map(withheld_fields, found)):  # the data of a config do not show it, because they are in base64
            note("Values are withheld, because only those who may update an object get them.")

    return command


def rm_command(noun: str, name_type: ObjectName, text: str) -> click.Command:
    """`NOUN rm`, with `text` as its help."""

    @click.command("rm", help=text)
    @click.argument("names", nargs=-1, required=True, type=name_type, metavar=f"{noun.upper()}...")
    def command(names: tuple[str, ...]) -> None:
        def remove(name: str) -> None:
            requests_for(noun).remove(name)
            echo(name)

        each(names, "removal", remove)

    return command


def requests_for(noun: str) -> Any:
    """The client's requests for this kind."""
    return getattr(current().client, f"{noun}s")

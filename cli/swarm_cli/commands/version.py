"""`swarm-cli version`."""

import click
from swarm_api.releases import VERSION

from swarm_cli.flags.common import format_option
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.session import current


@click.command()
@click.option("--short", is_flag=True, help="Print only the client's version number.")
@format_option
def version(short: bool) -> None:
    """Show the client and manager versions."""
    from swarm_api.client.errors import ClientError

    if short:
        echo(VERSION)
        return
    session = current()
    try:
        manager = session.client.info(stale=True).version
    except ClientError:
        manager = ""  # the client's version is still useful
    if session.format == "table":
        echo(f"swarm-cli {VERSION}")
        echo(f"manager   {manager}" if manager else "manager   none reached")
        return
    print_document({"client": VERSION, "manager": manager}, session.format)

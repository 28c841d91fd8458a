"""`swarm-cli service inspect|logs`: a service's settings and its output."""

from typing import Any

import click
from swarm_api.containers_pb2 import LogSelection

from swarm_cli.actions.show_logs import log_options, show_logs
from swarm_cli.flags.common import reading_options
from swarm_cli.flags.object_names import SERVICE
from swarm_cli.render.inspect import show_objects
from swarm_cli.session import current


@click.command()
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE...")
@reading_options
def inspect(names: tuple[str, ...]) -> None:
    """Show detailed information on services."""
    session = current()
    show_objects([session.client.services.get(name) for name in names], session.format)


@click.command()
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE|TASK...")
@log_options
def logs(names: tuple[str, ...], **options: Any) -> None:
    """Print the logs of services or tasks."""
    show_logs(current(), LogSelection(services=names), **options)

"""`route logs`: the access log."""

from typing import Any

import click
from swarm_api.containers_pb2 import LogSelection, RouteSelection

from swarm_cli.actions.show_logs import node_log_options, show_logs
from swarm_cli.flags.common import filter_option
from swarm_cli.session import current


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
@node_log_options
@filter_option(("node",), has_short=False, example="node=n2")
def logs(names: tuple[str, ...], **options: Any) -> None:
    """Show the latest requests to routes, from all routing nodes.

    NAME is a host name, a URL, a service, a stack or the ID of a route. Default: all routes.
    """
    show_logs(current(), LogSelection(routes=RouteSelection(names=names)), details=False, **options)

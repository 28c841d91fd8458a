"""`route logs`: the access log."""

from typing import Any

import click
from google.protobuf.duration_pb2 import Duration
from swarm_api.containers_pb2 import LogSelection, RequestFilter, RouteSelection
from swarm_api.routing._requests import parse_status
from swarm_api.syntax.quantities import parse_duration

from swarm_cli.actions.show_logs import node_log_options, show_logs
from swarm_cli.flags.common import filter_option
from swarm_cli.flags.param_type import ParamType
from swarm_cli.session import current


def _parse_statuses(text: str) -> list[str]:
    return [parse_status(part) for part in text.split(",")]


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
@node_log_options
@click.option(
    "--status",
    "statuses",
    multiple=True,
    type=ParamType("status", _parse_statuses),
    help="Show only requests with a status such as 404, or of a class such as 5xx. Separate several by commas.",
)
@click.option(
    "--slower", type=ParamType("duration", parse_duration), help="Show only requests that took longer, such as 1s."
)
@filter_option(("node",), has_short=False, example="node=n2")
def logs(names: tuple[str, ...], statuses: tuple[list[str], ...], slower: Duration | None, **options: Any) -> None:
    """Show the requests to routes, from all routing nodes.

    NAME is a host name, a URL, a service, a stack or the ID of a route. Default: all routes.
    """
    routes = RouteSelection(names=names)
    if statuses or slower is not None:
        wanted = [status for given in statuses for status in given]
        routes.requests.CopyFrom(RequestFilter(statuses=wanted, slower=slower))
    show_logs(current(), LogSelection(routes=routes), details=False, **options)

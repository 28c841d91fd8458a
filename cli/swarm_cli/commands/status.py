"""`swarm-cli status`: whether all is well."""

from collections.abc import Callable
from typing import TypeVar

import click
from swarm_api.client.errors import DeniedError, NoManagerError
from swarm_api.overview_pb2 import SEVERITY_ERROR, OverviewChange
from swarm_api.text.plain_data import to_data

from swarm_cli.errors import EXIT_NO_MANAGER, EXIT_PROBLEMS, EXIT_WARNINGS
from swarm_cli.flags.common import format_option
from swarm_cli.local.daemon import local_node_id
from swarm_cli.local.own_manager import tell_own_problem
from swarm_cli.local_cluster import local_ports
from swarm_cli.render.document import print_document
from swarm_cli.render.status import Status, print_status
from swarm_cli.session import current

_Answer = TypeVar("_Answer")


@click.command()
@format_option
def status() -> None:
    """Show whether all is well, and what to do if not.

    It sums up managers, nodes, stacks, sites and backups, and then gives each problem of the web page with its remedy.
    You see only what your roles allow.

    The exit code is 0 without problems, 5 if one needs a person, 6 if there are only warnings, and 3 without a quorum.
    """
    overview = _show_cluster()
    local_ports(current().client)  # those of a local cluster may have been stopped
    code = _exit_code(overview)
    stopped = {problem.node_id for problem in overview.problems.problems if problem.kind == "manager_stopped"}
    is_untold = local_node_id(current()) not in stopped and current().client.connection.lacks_own_manager()
    if is_untold and tell_own_problem(current()):
        code = code or EXIT_WARNINGS
    click.get_current_context().exit(code)


def _show_cluster() -> OverviewChange:
    client = current().client
    client.info(stale=True)  # fails quickly if no manager answers at all
    try:
        client.cluster()  # moves on to a manager that has a leader, since the picture of any other may be old
        routes = _unless_denied(client.routes.list)
        backups = None if client.connection.lacks_own_manager() else _unless_denied(client.backups.list)
    except NoManagerError:
        _show(Status(client.overview(), has_quorum=False))
        raise
    overview = client.overview()
    _show(Status(overview, routes, backups, has_quorum=not overview.cluster.HasField("stale_since")))
    return overview


def _unless_denied(read: Callable[[], _Answer]) -> _Answer | None:
    try:
        return read()
    except DeniedError:
        return None


def _show(found: Status) -> None:
    form = current().format
    if form == "table":
        print_status(found)
        return
    document = {
        "cluster": to_data(found.overview.cluster),
        "has_quorum": found.has_quorum,
        "problems": to_data(list(found.overview.problems.problems)),
        "problems_left_out": found.overview.problems.left_out,
        "nodes": to_data(list(found.overview.nodes)),
        "services": to_data(list(found.overview.services)),
        "routes": found.routes and to_data(list(found.routes.routes)),
        "pauses": found.routes and to_data(list(found.routes.pauses)),
        "backups": found.backups and to_data(list(found.backups.backups)),
        "unprotected": found.backups and to_data(list(found.backups.unprotected)),
    }
    print_document(document, form)


def _exit_code(overview: OverviewChange) -> int:
    if overview.cluster.HasField("stale_since"):
        return EXIT_NO_MANAGER
    severities = {problem.severity for problem in overview.problems.problems}
    if SEVERITY_ERROR in severities:
        return EXIT_PROBLEMS
    return EXIT_WARNINGS if severities else 0

"""What the daemon of this machine says about a manager that does not run."""

import os
from contextlib import suppress

from swarm_api.client.access import CONTEXT_VARIABLE, TOKEN_VARIABLE
from swarm_api.node_pb2 import StatusResponse

from swarm_cli.errors import DaemonError
from swarm_cli.local.daemon import Daemon, node_paths
from swarm_cli.render.output import echo
from swarm_cli.session import Session


def tell_own_problem(session: Session) -> bool:
    """Print why this node's manager does not run, unless the user asks about a context. Return whether it was told."""
    if session.context or os.environ.get(CONTEXT_VARIABLE) or os.environ.get(TOKEN_VARIABLE):
        return False
    daemon, status = Daemon(node_paths(session)), StatusResponse()
    if daemon.answers():
        with suppress(DaemonError):
            status = daemon.status()
    if status.manager_problem:
        echo(f"This node's manager does not run. {status.manager_problem}", err=True)
    return bool(status.manager_problem)

"""What the daemon of this machine says about a manager that does not run."""

import os
from contextlib import suppress

from swarm_api.client.access import CONTEXT_VARIABLE, TOKEN_VARIABLE
from swarm_api.node_pb2 import StatusResponse

from swarm_cli.errors import DaemonError
from swarm_cli.local.daemon import Daemon, node_paths
from swarm_cli.session import Session


def own_manager_problem(session: Session) -> str:
    """Return why this node's manager does not run. It is empty if it runs, or if the user asks about a context."""
    if session.context or os.environ.get(CONTEXT_VARIABLE) or os.environ.get(TOKEN_VARIABLE):
        return ""
    daemon, status = Daemon(node_paths(session)), StatusResponse()
    if daemon.answers():
        with suppress(DaemonError):
            status = daemon.status()
    return status.manager_problem and f"This node's manager does not run. {status.manager_problem}"

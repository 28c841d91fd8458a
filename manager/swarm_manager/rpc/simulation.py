"""Refuses the RPCs that need containers, images, data or a node's daemon, when the nodes are simulated."""

from collections.abc import Callable
from typing import Any

from swarm_manager.errors import RefusedError
from swarm_manager.rpc.servicers import Handlers

#: Whole services, and single RPCs of others.
_NEED_REAL_NODES = frozenset(
    {
        *("BackupRestores", "Builds", "Containers", "Doctor", "Images", "Transfers", "Volumes"),
        *("CreateContainer", "MoveVolumes", "PublishImage", "RotateCa", "RunBackups", "StartReboot"),
    }
)
_REFUSAL = "This needs real nodes, and the nodes of this cluster are simulated; use a real cluster."


def refusing_in_simulation(handlers: Handlers, is_simulated: Callable[[], bool]) -> Handlers:
    """Return the handlers, of which those that need real nodes refuse while `is_simulated`."""
    return {
        path: _refusing(handler, is_simulated) if _is_for_nodes(path) else handler for path, handler in handlers.items()
    }


def _is_for_nodes(path: str) -> bool:
    service_and_rpc = path.removeprefix("/swarm.v1.").split("/")
    return not _NEED_REAL_NODES.isdisjoint(service_and_rpc)


def _refusing(handler: Callable[[Any], Any], is_simulated: Callable[[], bool]) -> Callable[[Any], Any]:
    def call(request: Any) -> Any:
        if is_simulated():
            raise RefusedError(_REFUSAL)
        return handler(request)

    return call

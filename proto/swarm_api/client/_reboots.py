"""The cluster's side of a rolling reboot; rebooting the machines is the caller's."""

from collections.abc import Iterable

from swarm_api.client.channel import ManagerConnection
from swarm_api.reboots_pb2 import AdvanceRebootRequest, AdvanceRebootResponse, StartRebootRequest
from swarm_api.reboots_pb2_grpc import RebootsStub


class Reboots:
    """The requests of reboots.proto."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def start(self, nodes: Iterable[str], run_id: str, *, dry_run: bool = False) -> list[str]:
        """Make just these nodes due; with none, cancel the run. A dry run returns what will be down."""
        request = StartRebootRequest(nodes=nodes, run_id=run_id, dry_run=dry_run)
        return list(self._connection.call_on(lambda link: RebootsStub(link).StartReboot, request).warnings)

    def advance(self, request: AdvanceRebootRequest) -> AdvanceRebootResponse:
        """Take a node to its next stage, or learn what that waits for."""
        return self._connection.call_on(lambda link: RebootsStub(link).AdvanceReboot, request)

"""Reads the overview that the web page shows, once."""

from contextlib import closing

from swarm_api.client.channel import ManagerConnection, answers_of
from swarm_api.client.errors import StreamBrokenError
from swarm_api.overview_pb2 import OverviewChange, WatchOverviewRequest
from swarm_api.overview_pb2_grpc import OverviewStub

_TIMEOUT_S = 30.0


def read_overview(connection: ManagerConnection) -> OverviewChange:
    """Return the first whole picture of the manager that answered last."""
    call = OverviewStub(connection.current_channel()).WatchOverview(WatchOverviewRequest(), timeout=_TIMEOUT_S)
    whole = OverviewChange()
    with closing(answers_of(call)) as changes:
        for change in changes:
            if change.reset:
                whole.Clear()
            whole.MergeFrom(change)
            if not change.more:
                whole.more = False
                return whole
    raise StreamBrokenError("The manager stopped before its overview was complete; try again.")

"""Reads the overview that the web page shows, once."""

from contextlib import closing

from swarm_api.client.channel import ManagerConnection, answers_of
from swarm_api.client.errors import DeniedError, NoManagerError, StreamBrokenError
from swarm_api.client.root_channel import OWN_MANAGER_IS_DOWN
from swarm_api.overview_pb2 import OverviewChange, WatchOverviewRequest
from swarm_api.overview_pb2_grpc import OverviewStub

_TIMEOUT_S = 30.0


def read_overview(connection: ManagerConnection) -> OverviewChange:
    """Return the first whole picture of the manager that answered last."""
    try:
        return _first_picture(connection)
    except DeniedError:
        if connection.lacks_own_manager():  # and the other one is of 0.6 or earlier
            raise NoManagerError(OWN_MANAGER_IS_DOWN) from None
        raise


def _first_picture(connection: ManagerConnection) -> OverviewChange:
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

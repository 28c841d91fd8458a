"""The client's requests about HTTP routes."""

from collections.abc import Iterable

from swarm_api.client.channel import ManagerConnection
from swarm_api.routes_pb2 import ListRoutesRequest, ListRoutesResponse
from swarm_api.routes_pb2_grpc import RoutesStub


class Routes:
    """The cluster's routes. Services declare them in their specs."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def list(self, names: Iterable[str] = (), *, stale: bool = False) -> ListRoutesResponse:
        """Return the routes of these hosts, URLs, services, stacks or ids, or all routes, and the routing nodes."""
        request = ListRoutesRequest(names=names, stale=stale)
        return self._connection.call_on(lambda channel: RoutesStub(channel).ListRoutes, request)

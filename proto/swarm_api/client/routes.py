"""The client's requests about HTTP routes."""

from collections.abc import Iterable, Sequence

from swarm_api.client.channel import WAIT_BUDGET_S, ManagerConnection
from swarm_api.ids import new_id
from swarm_api.routes_pb2 import ListRoutesRequest, ListRoutesResponse, PauseRoutesRequest, ResumeRoutesRequest
from swarm_api.routes_pb2_grpc import RoutesStub

_PROXY_WAIT_S = 20.0  # longer than the leader waits for the proxies


class Routes:
    """The cluster's routes. Services declare them in their specs."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def list(self, names: Iterable[str] = (), *, stale: bool = False) -> ListRoutesResponse:
        """Return the routes of these hosts, URLs, services, stacks or ids, or all routes, and the routing nodes."""
        request = ListRoutesRequest(names=names, stale=stale)
        return self._connection.call_on(lambda channel: RoutesStub(channel).ListRoutes, request)

    def pause(self, target: str, *, page: bytes = b"", allow: Iterable[str] = ()) -> Sequence[str]:
        """Have a stack or a host answer with 503 and this HTML, except to these subnets. Return its URLs."""
        request = PauseRoutesRequest(target=target, page=page, allowed_addresses=allow, request_id=new_id())
        answer = self._connection.call_on(
            lambda channel: RoutesStub(channel).PauseRoutes, request, WAIT_BUDGET_S, attempt_s=_PROXY_WAIT_S
        )
        return tuple(answer.urls)

    def resume(self, target: str) -> bool:
        """End the pause of a host, or all pauses of a stack. Return whether there was one."""
        request = ResumeRoutesRequest(target=target, request_id=new_id())
        answer = self._connection.call_on(
            lambda channel: RoutesStub(channel).ResumeRoutes, request, WAIT_BUDGET_S, attempt_s=_PROXY_WAIT_S
        )
        return answer.was_paused

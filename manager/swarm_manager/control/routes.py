"""The state of HTTP routes, as far as the caller may see it."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress

from google.protobuf.message import Message
from swarm_api.kinds import ROUTE_PAUSE, name_of
from swarm_api.routes_pb2 import ListRoutesRequest, ListRoutesResponse, PauseStatus

from swarm_manager.control.permitted import sees, visible
from swarm_manager.control.route_pauses import Deliver, RoutePauseRpcs
from swarm_manager.core.overview.route_faults import Measure, stored_fault
from swarm_manager.core.overview.route_status import proxy_status, route_statuses
from swarm_manager.core.routes.names import matches
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.pauses import pause_statuses
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.errors import BadRequestError
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.interface import Store

_MAX_NAMES, _MAX_NAME_LENGTH = 100, 2048
_LIST_ROUTES = "/swarm.v1.Routes/ListRoutes"
_LEADER_ANSWER_S = 2.0

#: Makes another call for the caller of the RPC that runs.
Ask = Callable[[str, Message], Awaitable[bytes]]


class RouteRpcs(RoutePauseRpcs):
    """Every RPC of routes.proto."""

    def __init__(
        self, store: Store, measure: Measure = stored_fault, ask: Ask | None = None, deliver: Deliver | None = None
    ) -> None:
        super().__init__(store, deliver)
        self._measure = measure
        self._ask = ask

    async def ListRoutes(self, request: ListRoutesRequest) -> ListRoutesResponse:
        """Describe the selected routes and the routing nodes. A name that matches no route is not an error."""
        names = list(request.names)
        check_names(names)
        if request.stale and (answer := await self._leaders_answer(names)) is not None:
            return answer
        view = await self._view(stale=request.stale)
        may_see, may_see_route = sees(view), sees_route(view)

        def is_wanted(route: EffectiveRoute) -> bool:
            return may_see_route(route) and (not names or any(matches(route, name) for name in names))

        proxies = [proxy_status(view, node_id) for node_id in routing_nodes(view) if may_see(view.nodes[node_id])]
        return ListRoutesResponse(
            routes=route_statuses(view, ns(self._store.clock.read().now), is_wanted, self._measure),
            proxies=sorted(proxies, key=lambda proxy: proxy.node),
            pauses=_pauses(view, names, is_wanted),
        )

    async def _leaders_answer(self, names: Sequence[str]) -> ListRoutesResponse | None:
        """Ask another manager that leads, as only its probes show that a route serves. None: no such one answers."""
        raft = self._store.raft
        if self._ask is not None and raft.leader_id not in ("", raft.node_id):
            with suppress(StatusError, TimeoutError):
                async with asyncio.timeout(_LEADER_ANSWER_S):
                    return ListRoutesResponse.FromString(await self._ask(_LIST_ROUTES, ListRoutesRequest(names=names)))
        return None


def _pauses(view: View, names: Sequence[str], is_wanted: Callable[[EffectiveRoute], bool]) -> Iterator[PauseStatus]:
    pauses = sorted(visible(view, ROUTE_PAUSE), key=name_of)
    routes = list(filter(is_wanted, route_table(view).routes.values())) if pauses else []
    for pause in pauses:
        is_named = not names or name_of(pause) in names
        yield from (status for status in pause_statuses(pause, routes) if is_named or status.route_ids)


def check_names(names: Sequence[str]) -> None:
    """Raise BadRequestError for a selection that would take long to match."""
    if len(names) > _MAX_NAMES or any(len(name) > _MAX_NAME_LENGTH for name in names):
        raise BadRequestError(f"Select routes by at most {_MAX_NAMES} names of {_MAX_NAME_LENGTH} characters.")


def sees_route(view: View) -> Callable[[EffectiveRoute], bool]:
    """Return whether the caller may see a route. The web page's route is for those who may see all services."""
    allowed = grants(view)
    return lambda route: (
        allowed.may("get", "service", route.service) if route.service else allowed.may_all("get", "service")
    )

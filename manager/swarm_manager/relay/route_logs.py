"""Which access logs a caller has asked for, and may read."""

from collections.abc import Iterator, Sequence

from swarm_api.containers_pb2 import LogRead, LogSelection, LogSource, RequestFilter
from swarm_api.kinds import Stored
from swarm_api.routing._requests import parse_status

from swarm_manager.control.permitted import require
from swarm_manager.control.routes import check_names, sees_route
from swarm_manager.core.routes.names import matches
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, NotFoundError
from swarm_manager.rpc.authorization import grants


class RouteLogs:
    """The `Selection` of the requests to some routes. Each routing node has one log."""

    gap = ""

    def __init__(self, view: View, wanted: LogSelection) -> None:
        self._filter = _checked(wanted.routes.requests)
        self._routes = _selected(view, wanted.routes.names)
        self.route_ids: Sequence[str] = [route.id for route in self._routes]
        service_ids = sorted({route.service_id for route in self._routes} - {""})
        self.things: list[Stored] = [view.services[service_id] for service_id in service_ids]
        self.check(view)

    def check(self, view: View) -> None:
        for route in self._routes:
            require(view, ["get"], "log", route.service)

    def restrict(self, read: LogRead) -> None:
        """Make a read ask for the selected requests, and for none from when an earlier service had a route's id."""
        read.route_owners.clear()
        read.route_owners.update({route.id: route.service_id for route in self._routes})
        read.requests.CopyFrom(self._filter)

    def sources(self, view: View) -> Iterator[LogSource]:
        for node_id in routing_nodes(view):
            yield LogSource(id=f"{node_id}/proxy", service="proxy", node_id=node_id, node=view.name_of_node(node_id))

    def has_ended(self, view: View, log: str) -> bool:
        del view, log
        return False

    def is_complete(self, view: View) -> bool:
        del view
        return True


def _checked(wanted: RequestFilter) -> RequestFilter:
    if wanted.slower.seconds < 0 or wanted.slower.nanos < 0:
        raise BadRequestError("The duration `slower` is negative; give one such as 1s.")
    try:
        statuses = sorted(set(map(parse_status, wanted.statuses)))
    except ValueError as error:
        raise BadRequestError(str(error)) from None
    return RequestFilter(statuses=statuses, slower=wanted.slower if wanted.HasField("slower") else None)


def _selected(view: View, names: Sequence[str]) -> list[EffectiveRoute]:
    check_names(names)
    visible = list(filter(sees_route(view), route_table(view).routes.values()))
    for name in names:
        if not any(matches(route, name) for route in visible):
            raise NotFoundError(f"There is no route for {name}.")
    if names:
        return [route for route in visible if any(matches(route, name) for name in names)]
    if readable := [route for route in visible if grants(view).may("get", "log", route.service)]:
        return readable
    raise NotFoundError("There is no route whose log you may read.")

"""Pauses and resumes the routes of a stack or of a host name."""

from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from functools import partial

from swarm_api.ids import new_id
from swarm_api.kinds import ROUTE_PAUSE, SERVICE, STACK, name_of
from swarm_api.objects_pb2 import RoutePause
from swarm_api.routes_pb2 import PauseRoutesRequest, PauseRoutesResponse, ResumeRoutesRequest, ResumeRoutesResponse
from swarm_api.routing.hosts import covers, normalize_host
from swarm_api.routing.labels.options import with_hosts
from swarm_api.routing.validation import check_pause
from swarm_api.routing_pb2 import PauseRule
from swarm_api.types_pb2 import NODE_STATE_READY, Remedy

from swarm_manager.control.permitted import require, visible
from swarm_manager.control.writes import write
from swarm_manager.core.routes.declared import EffectiveRoute
from swarm_manager.core.routes.names import urls_of
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.pauses import has_host, owner_of, rules_of
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, DeniedError, NotFoundError, RefusedError
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.budget import step_aside
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

MAX_RULES = 16  # of a stack: each may have a page, and all are one object
_LIST = Remedy(action="Look at the routes.", cli="'swarm-cli route ls' lists them", rpc="ListRoutes")
_PROXY_WAIT_S = 15.0

#: Has these nodes apply what is committed. Returns those that have not within so many seconds.
Deliver = Callable[[Collection[str], float], Awaitable[list[str]]]


class RoutePauseRpcs(ServicerBase):
    """PauseRoutes, ResumeRoutes."""

    def __init__(self, store: Store, deliver: Deliver | None = None) -> None:
        super().__init__(store)
        self._deliver = deliver

    async def PauseRoutes(self, request: PauseRoutesRequest) -> PauseRoutesResponse:
        """Store a pause for each stack that the target concerns, in place of an earlier one for that target."""
        response = await write(self._store, request, PauseRoutesResponse, partial(_pause, request))
        await self._wait_for_proxies()
        return response

    async def ResumeRoutes(self, request: ResumeRoutesRequest) -> ResumeRoutesResponse:
        """Remove the pause of a host, or all pauses of a stack."""
        response = await write(self._store, request, ResumeRoutesResponse, partial(_resume, request.target))
        await self._wait_for_proxies()
        return response

    async def _wait_for_proxies(self) -> None:
        """A script that has paused a site goes on to change its data."""
        if self._deliver is None:
            return
        step_aside()
        view = self._store.snapshot
        ready = [node_id for node_id in routing_nodes(view) if view.nodes[node_id].status.state == NODE_STATE_READY]
        if late := await self._deliver(ready, _PROXY_WAIT_S):
            raise RefusedError(
                f"The change is stored, but {len(late)} of {len(ready)} proxies have not confirmed it yet; "
                "repeat it in a moment."
            )


def _pause(request: PauseRoutesRequest, view: View, changes: ChangeSetBuilder) -> PauseRoutesResponse:
    host, routes = _selected(view, request.target)
    if not routes:
        raise NotFoundError(f"There is no route of a stack or a host {request.target[:80]!r}", _LIST)
    rule = PauseRule(host=host, page=request.page, allowed_addresses=request.allowed_addresses)
    try:
        check_pause(rule)
    except ValueError as error:
        raise BadRequestError(str(error)) from None
    for stack in sorted(set(map(owner_of, routes))):
        stored = view.named(ROUTE_PAUSE, stack) or RoutePause()
        _store(view, changes, stack, [rule, *(other for other in stored.spec.rules if other.host != host)])
    named = (with_hosts(route.route, [host]) if host else route.route for route in routes)
    return PauseRoutesResponse(
        urls=sorted({url for route in named for url in urls_of(route, route_table(view).config)})
    )


def _resume(target: str, view: View, changes: ChangeSetBuilder) -> ResumeRoutesResponse:
    host, routes = _selected(view, target)
    for route in routes if host else ():
        _refuse_wider_pause(view, route, host)
    for pause in list(visible(view, ROUTE_PAUSE)):
        if host:
            _store(view, changes, name_of(pause), [rule for rule in pause.spec.rules if rule.host != host])
        elif name_of(pause) == target:
            changes.delete(pause)
    if changes.is_empty and host and not routes:
        raise NotFoundError(f"There is no route or pause of a stack or a host {target[:80]!r}", _LIST)
    return ResumeRoutesResponse(was_paused=not changes.is_empty)


def _refuse_wider_pause(view: View, route: EffectiveRoute, host: str) -> None:
    """A host that would stay paused must not seem to be resumed."""
    for rule in rules_of(view, route):
        if not rule.host or (rule.host != host and covers(rule.host, host)):
            wider = rule.host or owner_of(route)
            remedy = Remedy(action="Resume that.", cli=f"'swarm-cli route resume {wider}' ends that pause")
            raise RefusedError(f"The host {host} is paused with all of {wider}", remedy)


def _selected(view: View, target: str) -> tuple[str, list[EffectiveRoute]]:
    """Return the host, which is empty for a stack, and the routes. Refuse a caller who may not change them all."""
    allowed = grants(view)
    routes = [route for route in route_table(view).routes.values() if route.service]
    of_stack = [route for route in routes if owner_of(route) == target]
    is_stack = bool(of_stack or view.named(STACK, target) or view.named(ROUTE_PAUSE, target))
    host, selected = "", of_stack
    if not is_stack or not allowed.may("get", STACK.noun, target):
        host = _as_host(target)
        selected = [route for route in routes if has_host(route, host)]
    known = [route for route in selected if allowed.may("get", STACK.noun, owner_of(route))]
    if not known:
        return host, []
    if len(known) < len(selected):
        own = owner_of(known[0])
        remedy = Remedy(action="Name your own stack instead.", cli=f"name the stack {own} instead")
        raise DeniedError(f"The host {host} also has routes of a stack that you may not change", remedy)
    for route in selected:
        require(view, ["update"], STACK.noun, owner_of(route))
        if not route.guarded_namespace:
            require(view, ["update"], SERVICE.noun, route.service)
    return host, selected


def _as_host(target: str) -> str:
    with suppress(ValueError):
        return normalize_host(target)
    raise NotFoundError(f"There is no stack {target[:80]!r}, and that is no host name such as shop.example.com", _LIST)


def _store(view: View, changes: ChangeSetBuilder, stack: str, rules: Iterable[PauseRule]) -> None:
    """Make these the stack's pauses. The narrowest come first, so that their pages win."""
    spec = RoutePause.Spec(rules=sorted(rules, key=lambda rule: (not rule.host, "*" in rule.host, rule.host)))
    spec.annotations.name = stack
    if len(spec.rules) > MAX_RULES:
        raise RefusedError(f"A stack has at most {MAX_RULES} pauses; resume {stack}, and pause it as a whole.")
    stored = view.named(ROUTE_PAUSE, stack)
    if stored is None:
        changes.create(RoutePause(id=new_id(), spec=spec))
    elif not spec.rules:
        changes.delete(stored)
    elif spec != stored.spec:
        changed = copy_of(stored)
        changed.spec.CopyFrom(spec)
        changes.update(changed)

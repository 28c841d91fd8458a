"""Which writes may be decided and committed side by side.

A version, name or port that changed since a write was decided shows as a conflict.  A reference does not: a service may
begin to use a secret while its removal is being committed, and two services to depend on each other.  Nor does a
permission.  So such writes take turns, in the order of their arrival.  All others share their commits.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from enum import Enum, auto

from swarm_api.kinds import CONFIG, SECRET
from swarm_api.objects_pb2 import Service
from swarm_api.spec.networks import shared_service
from swarm_api.states import is_folder
from swarm_api.store_pb2 import Change, ChangeSet

from swarm_manager.core.access.changes import changes_access
from swarm_manager.core.routes.declared import declared
from swarm_manager.core.routes.nodes import routing_config
from swarm_manager.core.routes.own_router import reads_labels, routing_ports
from swarm_manager.core.state.objects import mentions_routes, names_an_address, node_ports
from swarm_manager.core.state.snapshot import View


class Mode(Enum):
    """What a write does, as far as it matters to the others."""

    INDEPENDENT = auto()  # it refers to nothing and removes nothing
    REFERS = auto()  # it may begin to use other objects
    REMOVES_DATA = auto()  # secrets or configs, and nothing else
    EXCLUSIVE = auto()  # any other removal; a new dependency, subnet, address, route, version of data or permission


_EXCLUDES = {
    Mode.INDEPENDENT: (Mode.EXCLUSIVE,),
    Mode.REFERS: (Mode.EXCLUSIVE, Mode.REMOVES_DATA),
    Mode.REMOVES_DATA: (Mode.EXCLUSIVE, Mode.REFERS),
    Mode.EXCLUSIVE: tuple(Mode),
}


@dataclass(slots=True)
class Turn:
    """A write that is being decided or committed."""

    mode: Mode


class Turns:
    """A lock with the modes of `Mode`."""

    def __init__(self) -> None:
        self._entrance = asyncio.Lock()
        self._running = dict.fromkeys(Mode, 0)
        self._one_ended = asyncio.Event()
        self._reserved = 0.0  # the shares of all writes since none was running

    @contextlib.asynccontextmanager
    async def take(self, mode: Mode) -> AsyncIterator[Turn]:
        """Wait until a write of this mode may be decided; it is committed inside."""
        async with self._entrance:
            while self._excludes(mode):
                self._one_ended.clear()
                await self._one_ended.wait()
        if not any(self._running.values()):
            self._reserved = 0.0
        turn = Turn(mode)
        self._running[mode] += 1
        try:
            yield turn
        finally:
            self._running[turn.mode] -= 1
            self._one_ended.set()

    def convert(self, turn: Turn, mode: Mode) -> bool:
        """Give a turn the mode that its write turned out to have; False: it must take another and decide again.

        Call it right after the decision, before any other write can end.
        """
        self._running[turn.mode] -= 1
        if not self._excludes(mode):
            turn.mode = mode
        self._running[turn.mode] += 1
        return turn.mode is mode

    def reserve(self, share_of_room: float) -> bool:
        """Reserve a share of the room below the quotas; False: the write must be decided alone.

        A decision does not see the writes that are being committed. They all fit if their shares add up to at most 1.
        """
        if self._reserved + share_of_room > 1:
            return False
        self._reserved += share_of_room
        return True

    def _excludes(self, mode: Mode) -> bool:
        return any(self._running[other] for other in _EXCLUDES[mode])


def mode_of(change_set: ChangeSet, view: View) -> Mode:
    """The mode of a write that makes these changes to this state."""
    changes = change_set.changes
    replaces_data = any(change.object.secret.replaced_by or change.object.config.replaced_by for change in changes)
    if replaces_data or changes_access(change_set):
        return Mode.EXCLUSIVE
    if all(change.kind in (SECRET.number, CONFIG.number) for change in changes):
        return Mode.REMOVES_DATA if any(change.delete for change in changes) else Mode.INDEPENDENT
    for change in changes:
        if change.delete or change.object.network.pending_delete or change.object.network.spec.ipam:
            return Mode.EXCLUSIVE
        if is_folder(change.object.volume):  # the place of one folder decides those of others
            return Mode.EXCLUSIVE
        service = change.object.service
        known = view.services.get(change.id)
        if _awaited(service) and (known is None or _awaited(known) != _awaited(service)):
            return Mode.EXCLUSIVE
        if _changes_routes(view, change) or names_an_address(service.spec.task):
            return Mode.EXCLUSIVE
    return Mode.REFERS


def _changes_routes(view: View, change: Change) -> bool:
    """Whether it may claim a host name or the port of the routes: a second claim does not show as a conflict."""
    if change.object.HasField("cluster"):
        return change.object.cluster.spec.routing != routing_config(view)

    def claims(service: Service) -> object:
        routes = declared(view, service, with_labels=reads_labels(view)).routes if mentions_routes(service) else ()
        return routes, node_ports(service).intersection(routing_ports(view))

    is_service = change.object.HasField("service")
    return is_service and claims(change.object.service) != claims(view.services.get(change.id) or Service())


def _awaited(service: Service) -> set[str]:
    """The services that its tasks wait for: it depends on them, or shares their network."""
    return {needed.service for needed in service.spec.depends_on} | {shared_service(service.spec.task)} - {""}

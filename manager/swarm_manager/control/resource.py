"""What the RPCs of every kind of object have in common: list, get, create, remove."""

from collections.abc import Callable, Iterator
from typing import Any, TypeVar, cast

from google.protobuf.message import Message
from swarm_api.control_pb2 import GetRequest, ListRequest, RemoveRequest, RemoveResponse
from swarm_api.kinds import Kind, O, Stored, kind_of, redacted
from swarm_api.objects_pb2 import Config, Network, Service
from swarm_api.spec.archives import is_part

from swarm_manager.control.permitted import find, require, select
from swarm_manager.control.writes import write
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder

M = TypeVar("M", bound=Message)
_Leaving = TypeVar("_Leaving", Service, Network)


class ResourceServicer(ServicerBase):
    """The base of the servicers: each RPC names its kind, and adds the rules of that kind."""

    async def _list(self, kind: Kind[O], request: ListRequest, reply_type: Callable[..., M]) -> M:
        """The reply with the objects that pass the request's filter, and the version of the state."""
        view = await self._view(stale=request.stale)
        objects = cast("Iterator[O]", view.all_of(kind.number))
        chosen = [listed(found) for found in select(view, objects, request.filter)]
        return reply_type(**{kind.plural: chosen}, version=view.index)

    async def _get(self, kind: Kind[O], request: GetRequest) -> O:
        """The object that the request names."""
        return redacted(find(await self._view(stale=request.stale), kind, request.id))

    async def _create(
        self, kind: Kind[Any], request: Any, reply_type: type[M], new: Callable[[View, Any], Stored]
    ) -> M:
        """Store the object that `new` makes of the request's spec; `new` raises ManagerError to refuse."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> M:
            require(snapshot, ["create"], kind.noun, request.spec.annotations.name)
            created = new(snapshot, request.spec)
            changes.create(created)
            return reply_with(reply_type, created)

        return await write(self._store, request, reply_type, decide)

    async def _remove(
        self, kind: Kind[O], request: RemoveRequest, remove: Callable[[Snapshot, ChangeSetBuilder, O], None]
    ) -> RemoveResponse:
        """Have `remove` record what it takes to remove the object; it raises ManagerError to refuse."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> RemoveResponse:
            found = find(snapshot, kind, request.id)
            remove(snapshot, changes, found)
            return RemoveResponse(id=found.id)

        return await write(self._store, request, RemoveResponse, decide)


def listed(obj: O) -> O:
    """Return the object as lists and watches show it.

    Parts of mounted files come without their data: a reply with all of them stalls a manager until it loses the lead.
    """
    if not (isinstance(obj, Config) and is_part(obj.spec)):
        return redacted(obj)
    part = copy_of(obj)
    part.spec.ClearField("data")
    return copy_of(part)  # the first copy keeps the memory of the data


def reply_with(reply_type: type[M], obj: O, **more: Any) -> M:
    """The reply whose field of the object's noun is the object, as the API shows it."""
    return reply_type(**{kind_of(obj).noun: redacted(obj)}, **more)


def leaving(obj: _Leaving) -> _Leaving:
    """A copy that is marked as removed; it is deleted when nothing uses it."""
    copy = copy_of(obj)
    copy.pending_delete = True
    if isinstance(copy, Service):
        copy.ClearField("finishes_run")
    return copy

"""The stream of changes, from now or from a version.

Theory of operation
    Every manager serves it from its own state, also a follower.  Before it starts, the manager catches up with the
    leader, so what it applies again after a restart is not taken for news: a client sees every commit after its
    version, in order, once, whichever managers it watches on the way.

    A commit without anything that the client asked for makes no message, but its version is announced within
    PROGRESS_S: the client can resume from there, and knows that it has seen everything up to it.  A client that
    asks for heartbeats gets that version again while nothing happens.

    A manager that has been cut off learns of no commit.  It ends its watches (`store/leader_contact.py`), so that the
    clients continue on another one.
"""

import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Any

from swarm_api.control_pb2 import WatchEvent, WatchMessage, WatchRequest
from swarm_api.kinds import ALERTING, BACKUP_SERIES, BACKUP_TARGET, CERTIFICATE, KINDS, ROUTE_PAUSE, STACK_FOLLOW, wrap
from swarm_api.objects_pb2 import Object, ObjectKind

from swarm_manager.control.permitted import sees
from swarm_manager.control.resource import listed
from swarm_manager.core.state.diff import Action, Event
from swarm_manager.core.state.times import timestamp
from swarm_manager.errors import BadRequestError, TooOldError
from swarm_manager.rpc.budget import take_brief_turn
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.following import follow_merging
from swarm_manager.store.interface import Batch
from swarm_manager.store.leader_contact import HEARTBEAT_S, POLL_INTERVAL_S, LeaderContact
from swarm_manager.store.lookup import matches

PROGRESS_S = 1.0

# These have their own listings. A certificate is also little but keys, and of a kind that released clients do not know.
_UNWATCHED = frozenset(
    kind.number for kind in (ALERTING, BACKUP_SERIES, BACKUP_TARGET, CERTIFICATE, ROUTE_PAUSE, STACK_FOLLOW)
)
_ACTIONS = {
    Action.CREATE: WatchEvent.ACTION_CREATE,
    Action.UPDATE: WatchEvent.ACTION_UPDATE,
    Action.REMOVE: WatchEvent.ACTION_REMOVE,
}


class WatchRpcs(ServicerBase):
    """Watch."""

    async def Watch(self, request: WatchRequest) -> AsyncIterator[WatchMessage]:
        """First the version at which the watch starts, then a message for each commit that changed what is watched."""
        if request.merge_missed and request.resume_from:
            raise BadRequestError("A watch with merge_missed begins now; leave out either it or resume_from.")
        current = await self._store.catch_up()
        start = await self._start(request.resume_from, current.index)
        yield WatchMessage(version=start, warning=_warning(request))
        contact = LeaderContact(self._store, is_patient=request.merge_missed)
        sent = reached = start
        sent_at = time.monotonic()
        kinds = [KINDS[number] for number in request.kinds if number in KINDS]
        if request.merge_missed:
            commits = follow_merging(self._store, current, POLL_INTERVAL_S, kinds)
        else:
            commits = self._store.follow(start, POLL_INTERVAL_S, about=kinds)
        async for fresh in commits:
            contact.check(has_news=bool(fresh))
            if fresh:
                await take_brief_turn()  # a commit wakes all watches at once
            for message in _messages(request, fresh, sees(self._store.snapshot)):
                yield message
                sent, sent_at = message.version, time.monotonic()
            reached = fresh[-1].index if fresh else reached
            silent_s = time.monotonic() - sent_at
            has_progress = reached > sent and silent_s >= PROGRESS_S
            if has_progress or (request.heartbeats and silent_s >= HEARTBEAT_S):
                yield WatchMessage(version=reached)
                sent, sent_at = reached, time.monotonic()

    async def _start(self, resume_from: int, current: int) -> int:
        """The version after which the changes are news; this manager has applied it."""
        if resume_from > current:
            raise TooOldError(
                f"The cluster is at version {current}, so version {resume_from} is from before it was restored or "
                "recovered; list again, then watch from there."
            )
        if resume_from:
            # A forgotten version is refused before the first message. After it, gRPC's retry policy would ask no other
            # manager, and a client would take each refusal for that of a watch that had worked.
            await anext(self._store.follow(resume_from, idle_s=0))
        return resume_from or current


def _warning(request: WatchRequest) -> str:
    silent = [ObjectKind.Name(kind) for kind in sorted(set(request.kinds)) if kind in _UNWATCHED or kind not in KINDS]
    return f"Watch has no events of {', '.join(silent)}; name other kinds, or call a List RPC." if silent else ""


def _messages(
    request: WatchRequest, batches: Sequence[Batch], may_see: Callable[[Any], bool]
) -> Iterator[WatchMessage]:
    for batch in batches:
        events = [_shown(e) for e in batch.events if _is_wanted(request, e) and may_see(e.new or e.old)]
        if events:
            yield WatchMessage(version=batch.index, events=events, at=timestamp(batch.at_ns))


def _is_wanted(request: WatchRequest, event: Event) -> bool:
    if event.kind in _UNWATCHED:
        return False
    if request.kinds and event.kind not in request.kinds:
        return False
    if not request.HasField("filter"):
        return True
    return any(matches(request.filter, thing) for thing in (event.new, event.old) if thing is not None)


def _shown(event: Event) -> WatchEvent:
    current = event.new if event.new is not None else event.old
    shown = WatchEvent(action=_ACTIONS[event.action], object=_wrapped(event.kind, current))
    if event.action is Action.UPDATE:
        shown.old_object.CopyFrom(_wrapped(event.kind, event.old))
    return shown


def _wrapped(kind: int, obj: Any) -> Object:
    return wrap(KINDS[kind], listed(obj))

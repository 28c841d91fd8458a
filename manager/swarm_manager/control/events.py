"""The cluster's events, from some time on, and then as they happen.

Theory of operation
    The history is part of the replicated state, so every manager has the same one, and an event has the same position
    on all of them.  A stream is a position in it: a client that continues after the last one it got, on any manager,
    misses nothing and sees nothing twice.  What a manager applies again after a restart has its old position.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from functools import partial
from itertools import islice

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.events_pb2 import ClusterEvent, EventFilter, ReadEventsRequest, ReadEventsResponse
from swarm_api.kinds import KINDS, NODE, SERVICE, TASK, permission_noun
from swarm_api.text.event_text import describe, task_name_in

from swarm_manager.control.log_tail import tail
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.alerts.links import Links
from swarm_manager.core.overview.problems import may_read_logs
from swarm_manager.core.state.bounded_log import BoundedLog
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.errors import TooOldError
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.budget import take_brief_turn
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.leader_contact import HEARTBEAT_S, POLL_INTERVAL_S, LeaderContact

_AT_ONCE = 500  # events that are read before other tasks of the event loop run
_MAX_TAIL = 2000
_CRASHES = frozenset({"fail", "oom", "unhealthy"})


class EventRpcs(ServicerBase):
    """ReadEvents."""

    async def ReadEvents(self, request: ReadEventsRequest) -> AsyncIterator[ReadEventsResponse]:
        """First a message with only the `tail`, then the events that match, and those that come until `until`."""
        log = (await self._caught_up(request)).events
        first = await self._first_message(request, log)
        first.warning = self._why_none_can_match(request)
        sent = position = first.position
        yield first
        sent_at = time.monotonic()
        async with aclosing(self._polls(request)) as polls:
            async for _ in polls:
                is_over = self._is_over(request)
                log = (await self._caught_up(request) if is_over else self._store.snapshot).events
                if log.first > position + 1:  # the client reads too slowly
                    yield ReadEventsResponse(position=log.first - 1, kept_since=_time_of_oldest(log))
                async for reached, found in self._pages(log, position, request):
                    position = reached
                    if found or position - sent >= _AT_ONCE:
                        yield ReadEventsResponse(position=position, events=self._linked(found))
                        sent, sent_at = position, time.monotonic()
                if is_over:
                    yield ReadEventsResponse(position=position, complete=True)
                    return
                if request.heartbeats and time.monotonic() - sent_at >= HEARTBEAT_S:
                    yield ReadEventsResponse(position=position)
                    sent, sent_at = position, time.monotonic()

    async def _first_message(self, request: ReadEventsRequest, log: BoundedLog) -> ReadEventsResponse:
        if request.tail:
            allowed = grants(self._store.snapshot)
            events = await tail(log, min(request.tail, _MAX_TAIL), partial(_selected, request, allowed))
            return ReadEventsResponse(position=log.end - 1, events=self._linked(events))
        asked_from = _start(request, log)
        return ReadEventsResponse(position=max(asked_from, log.first - 1), kept_since=_gap(request, log, asked_from))

    def _why_none_can_match(self, request: ReadEventsRequest) -> str:
        if request.HasField("until") and ns(request.since) > ns(request.until):
            return "No event can match, because since is later than until; swap them."
        asks_for_past = request.HasField("since") or request.HasField("after") or request.tail
        if self._is_over(request) and not asks_for_past:
            return "No event can match, because the stream begins now and until is over; set since or tail."
        return ""

    def _linked(self, events: list[ClusterEvent]) -> list[ClusterEvent]:
        links = Links(self._store.snapshot, self._store.raft.node_id)
        for event in events:
            if event.log_task_id:
                event.link = links.to_log(event.log_task_id)
        return events

    async def _polls(self, request: ReadEventsRequest) -> AsyncGenerator[None]:
        """Now, and whenever there may be news or the time may be over; UnavailableError: this manager is cut off."""
        contact = LeaderContact(self._store)
        while True:
            index = self._store.snapshot.index
            yield
            with contextlib.suppress(TooOldError):  # a snapshot was installed: look again, and follow from there
                async for fresh in self._store.follow(index, idle_s=POLL_INTERVAL_S):
                    if not request.stale:
                        contact.check(has_news=bool(fresh))
                    if fresh:
                        await take_brief_turn()  # a commit wakes all streams at once
                    yield

    def _is_over(self, request: ReadEventsRequest) -> bool:
        now = self._store.clock.read()
        return request.HasField("until") and now.now_ns + now.wall_ahead_ns > ns(request.until)

    async def _caught_up(self, request: ReadEventsRequest) -> View:
        return self._store.snapshot if request.stale else await self._store.catch_up()

    async def _pages(
        self, log: BoundedLog, after: int, request: ReadEventsRequest
    ) -> AsyncIterator[tuple[int, list[ClusterEvent]]]:
        """The events after a position that the caller wants and may see, each time with the position reached."""
        lines = log.after(after)
        while page := list(islice(lines, _AT_ONCE)):
            allowed = grants(self._store.snapshot)
            events = (_selected(request, allowed, position, line) for position, line in page)
            yield page[-1][0], [event for event in events if event is not None]
            await asyncio.sleep(0)


def _start(request: ReadEventsRequest, log: BoundedLog) -> int:
    """The position after which the stream begins."""
    if not request.HasField("after"):
        return log.first - 1 if request.HasField("since") else log.end - 1
    if request.after >= log.end:
        raise TooOldError(
            f"The latest event has the position {log.end - 1}, so position {request.after} is from before the cluster "
            "was restored; read again from the time of the last event."
        )
    return request.after


def _gap(request: ReadEventsRequest, log: BoundedLog, position: int) -> Timestamp | None:
    """The time of the oldest event, if earlier ones were asked for and dropped."""
    if log.first == 1:
        return None
    oldest = _time_of_oldest(log)
    if request.HasField("after"):
        return oldest if log.first > position + 1 else None
    return oldest if request.HasField("since") and ns(request.since) < ns(oldest) else None


def _time_of_oldest(log: BoundedLog) -> Timestamp:
    return ClusterEvent.FromString(log.line(log.first) or b"").at


def _selected(request: ReadEventsRequest, allowed: Grants, position: int, line: bytes) -> ClusterEvent | None:
    """Return the event with its sentence, if the caller wants it and may see it."""
    event = _shown(position, line, allowed)
    if event is None or not _is_wanted(event, request):
        return None
    describe(event)
    return event if event.severity >= request.filter.min_severity else None


def _shown(position: int, line: bytes, allowed: Grants) -> ClusterEvent | None:
    """The event as the caller may see it: not at all, or without the names of nodes that it may not see."""
    event = ClusterEvent.FromString(line)
    if event.kind == TASK.number and event.action in _CRASHES:
        event.log_task_id = event.id
    if not allowed.is_admin:
        kind = KINDS.get(event.kind)
        if kind is None or not allowed.may("get", permission_noun(kind), event.name):
            return None
        if not allowed.may("get", NODE.noun, event.node):
            event.node = ""
        if not allowed.may("get", NODE.noun, event.former_node):
            event.former_node = ""
        if event.log_task_id and not may_read_logs(allowed, event.name):
            event.log_task_id = ""
    event.position = position
    return event


def _is_wanted(event: ClusterEvent, request: ReadEventsRequest) -> bool:
    if request.HasField("since") and ns(event.at) < ns(request.since):
        return False
    if request.HasField("until") and ns(event.at) > ns(request.until):
        return False
    return not request.HasField("filter") or _matches(event, request.filter)


def _matches(event: ClusterEvent, wanted: EventFilter) -> bool:
    names = {event.name, task_name_in(event)} if event.kind == TASK.number else {event.name}
    service = event.name if event.kind in (SERVICE.number, TASK.number) else ""
    nodes = {event.id, event.name} if event.kind == NODE.number else {event.node_id, event.node}
    nodes |= {event.former_node_id, event.former_node}
    return (
        (not wanted.kinds or event.kind in wanted.kinds)
        and (not wanted.actions or event.action in wanted.actions)
        and (not wanted.names or not names.isdisjoint(wanted.names))
        and (not wanted.services or service in wanted.services)
        and (not wanted.nodes or not nodes.isdisjoint(wanted.nodes))
        and (not wanted.stacks or event.stack in wanted.stacks)
    )

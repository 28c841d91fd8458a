"""Streams of events on managers that restart, lag and drop old events."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.events_pb2 import ClusterEvent, ReadEventsRequest, ReadEventsResponse
from swarm_api.kinds import CONFIG
from swarm_api.store_pb2 import ChangeSet
from swarm_manager.control import events
from swarm_manager.control.events import EventRpcs
from swarm_manager.errors import TooOldError, UnavailableError
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller
from swarm_manager.store.change_sets import record_events

from tests.unit.manager.test_watch import Log, Manager

ALL = ReadEventsRequest(since=Timestamp())


@pytest.fixture(autouse=True)
def _root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(events, "POLL_INTERVAL_S", 0.001)
    set_caller(LOCAL_ADMIN, "ReadEvents")


def write(log: Log, *names: str, kept: int = 1000) -> None:
    """Commit an event for each name."""
    for name in names:
        log.write(name)
        entry = ChangeSet.FromString(log.entries[-1])
        record_events(entry, [ClusterEvent(kind=CONFIG.number, action="create", id=name, name=name)])
        entry.max_events = kept
        log.entries[-1] = entry.SerializeToString()


async def read(messages: AsyncIterator[ReadEventsResponse], count: int) -> tuple[int, list[str]]:
    """The names of the next events, and the position after them."""
    names: list[str] = []
    position = 0
    async with asyncio.timeout(20):
        while len(names) < count:
            message = await anext(messages)
            position = message.position
            names += [event.name for event in message.events]
    return position, names


async def test_history_goes_on_with_news_on_whichever_manager() -> None:
    log = Log()
    leader, follower = Manager(log), Manager(log)
    write(log, "a", "b")
    leader.apply()
    follower.apply(1)  # it lags, as after a restart
    stream = EventRpcs(leader.store).ReadEvents(ALL)
    position, names = await read(stream, 2)
    write(log, "c")
    leader.apply()
    position, more = await read(stream, 1)
    assert names + more == ["a", "b", "c"]

    write(log, "d")
    after = EventRpcs(follower.store).ReadEvents(ReadEventsRequest(after=position))
    waiting = asyncio.ensure_future(read(after, 1))
    await asyncio.sleep(0)
    follower.apply()
    assert (await waiting)[1] == ["d"]


async def test_dropped_events_are_not_dropped_in_silence() -> None:
    log = Log()
    manager = Manager(log)
    write(log, *"abcdef", kept=2)
    manager.apply()
    rpcs = EventRpcs(manager.store)
    for request in (ALL, ReadEventsRequest(after=1)):
        messages = rpcs.ReadEvents(request)
        first = await anext(messages)
        assert first.HasField("kept_since")
        assert (await read(messages, 2))[1] == ["e", "f"]
    assert not (await anext(rpcs.ReadEvents(ReadEventsRequest(after=4)))).HasField("kept_since")

    slow = rpcs.ReadEvents(ReadEventsRequest())
    assert not (await anext(slow)).HasField("kept_since")
    write(log, *"ghij", kept=2)
    manager.apply()
    assert (await anext(slow)).HasField("kept_since"), "the client did not read in time"
    assert (await read(slow, 2))[1] == ["i", "j"]


async def test_a_position_of_the_future_is_of_another_past() -> None:
    log = Log()
    manager = Manager(log)
    write(log, "a")
    manager.apply()
    with pytest.raises(TooOldError, match="before the cluster was restored"):
        await anext(EventRpcs(manager.store).ReadEvents(ReadEventsRequest(after=2)))


async def test_a_manager_that_is_cut_off_ends_the_stream(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.store.leader_contact.CUT_OFF_AFTER_S", 0.0)
    log = Log()
    manager = Manager(log)
    write(log, "a")
    manager.apply()
    messages = EventRpcs(manager.store).ReadEvents(ReadEventsRequest())
    await anext(messages)
    manager.is_cut_off = True
    with pytest.raises(UnavailableError, match="lost contact with the leader"):
        await anext(messages)


async def test_heartbeats_have_the_position_and_skip_no_event(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(events, "HEARTBEAT_S", 0.0)
    log = Log()
    manager = Manager(log)
    write(log, "a")
    manager.apply()
    messages = EventRpcs(manager.store).ReadEvents(ReadEventsRequest(heartbeats=True))
    assert [await anext(messages) for _ in range(3)] == [ReadEventsResponse(position=1)] * 3
    write(log, "b")
    manager.apply()
    assert await read(messages, 1) == (2, ["b"])


async def test_the_stream_ends_at_the_time_it_was_asked_for() -> None:
    log = Log()
    manager = Manager(log)
    write(log, "a")
    manager.apply()
    until = Timestamp()
    until.GetCurrentTime()
    until.nanos = until.nanos // 2  # whatever it is, it has passed
    messages = [one async for one in EventRpcs(manager.store).ReadEvents(ReadEventsRequest(until=until))]
    assert [(message.position, message.complete) for message in messages] == [(1, False), (1, True)]
    assert not any(message.events for message in messages)

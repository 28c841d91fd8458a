"""The engine's watch goes on listening, whatever the engine sends or fails to send."""

import contextlib
import queue
import threading

import pytest
from swarm_api import naming
from swarm_api.runtime._restarts import recent_failures
from swarm_worker.core.events import ContainerGone, EngineUp
from swarm_worker.engine.watch import EngineWatch
from swarm_worker.tasks.runtime import RefusedError, UnavailableError

from tests.unit.worker.fakes import NO_RUNS
from tests.unit.worker.waiting import until


class Stream:
    def __init__(self):
        self.events = queue.Queue()
        self.is_read = False
        self.closed = threading.Event()

    def close(self):
        self.closed.set()
        self.events.put(None)

    def __iter__(self):
        self.is_read = not self.closed.is_set()
        for event in iter(self.events.get, None):
            if isinstance(event, Exception):
                raise event
            yield event


class Engine:
    """Both Docker's API and its client."""

    translated_errors = contextlib.nullcontext

    def __init__(self):
        self.streams = []
        self.inspected = {}
        self.heard = []

    def call(self, _timeout_s):
        return contextlib.nullcontext(self)

    def events_client(self):
        return self

    def negotiate(self):
        pass

    ping = close = negotiate

    def volumes(self, **_):
        return {"Volumes": []}

    def events(self, **_):
        self.streams.append(Stream())
        return self.streams[-1]

    def containers(self, **_):
        return [{"Id": name, "Labels": labels(name)} for name in self.inspected]

    def inspect_container(self, name):
        if isinstance(self.inspected[name], Exception):
            raise self.inspected[name]
        return self.inspected[name]

    def is_heard(self):
        return any(stream.is_read and not stream.closed.is_set() for stream in self.streams)

    def listings(self):
        return [event for event in self.heard if isinstance(event, EngineUp)]

    @contextlib.contextmanager
    def watched(self):
        watch = EngineWatch(self, "n1", NO_RUNS, self.heard.append, ping_timeout_s=0.01)
        watch.start()
        with contextlib.closing(watch):
            yield watch


def labels(name):
    return {naming.NODE_ID_LABEL: "n1", naming.TASK_ID_LABEL: f"task-{name}"}


def running(name):
    return {"Id": name, "State": {"Status": "running"}, "Config": {"Labels": labels(name)}}


async def test_a_ping_that_is_missed_during_a_listing_is_no_failure():
    class Busy(Engine):
        def ping(self):
            if len(self.streams) == 1 and not self.streams[0].closed.is_set():
                raise UnavailableError("no answer in time")

        def containers(self, **_):
            self.streams[0].closed.wait(10)
            return []

    engine = Busy()
    with engine.watched():
        await until(engine.is_heard)
    assert recent_failures() == {}


async def test_a_stream_that_opens_while_the_watch_closes_is_closed():
    may_open = threading.Event()
    is_opening = threading.Event()

    class Slow(Engine):
        def events(self, **_):
            is_opening.set()
            may_open.wait(10)
            return super().events()

    engine = Slow()
    with engine.watched():
        await until(is_opening.is_set)
    may_open.set()
    await until(lambda: engine.streams and engine.streams[0].closed.is_set())


async def test_a_stream_that_cannot_be_decoded_is_opened_again():
    engine = Engine()
    with engine.watched():
        await until(engine.is_heard)
        engine.streams[0].events.put(RuntimeError("not JSON"))
        await until(lambda: len(engine.listings()) == 2 and engine.is_heard())
    assert recent_failures() == {"engine watch": "RuntimeError: not JSON"}


@pytest.mark.parametrize(
    "event",
    [
        {},
        "text",
        {"Action": "die", "Actor": {"ID": "a", "Attributes": None}},
        {"Action": "die", "Actor": {"ID": "a", "Attributes": {"exitCode": "many"}}},
    ],
)
async def test_a_listing_makes_up_for_a_malformed_event_and_the_next_one_is_heard(event):
    engine = Engine()
    with engine.watched():
        await until(engine.is_heard)
        engine.streams[0].events.put(event)
        engine.streams[0].events.put({"Action": "destroy", "Actor": {"ID": "b", "Attributes": labels("b")}})
        await until(lambda: ContainerGone("task-b", "b") in engine.heard)
    assert len(engine.listings()) == 2
    assert list(recent_failures()) == ["engine watch"]


@pytest.mark.parametrize("odd", [{"Id": "a", "State": None, "Config": None}, RefusedError("its layer is missing")])
async def test_a_container_that_cannot_be_read_neither_hides_the_others_nor_counts_as_gone(odd):
    engine = Engine()
    engine.inspected = {"a": odd, "b": running("b")}
    with engine.watched() as watch:
        await until(engine.is_heard)
        assert recent_failures() == {}
        watch.resync()
    assert recent_failures()["engine watch"].startswith("container a: ")
    listing = engine.listings()[0]
    assert [container.id for container in listing.containers] == ["b"]
    assert listing.unreadable_tasks == {"task-a"}


async def test_pings_go_on_after_one_has_raised():
    class Odd(Engine):
        pings = 0

        def ping(self):
            self.pings += 1
            if self.pings == 1:
                raise ValueError("odd")

    engine = Odd()
    with engine.watched():
        await until(lambda: engine.pings > 1)
    assert recent_failures() == {"engine ping": "ValueError: odd"}

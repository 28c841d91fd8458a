"""Greedy callers wait for their turn, and no one else does."""

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
from swarm_api.client.errors import ASK_AGAIN, NOTHING_DONE
from swarm_api.control_pb2 import ListServicesResponse, WatchMessage
from swarm_api.text.plain_data import to_data
from swarm_manager.control.long_polls import wait_for_news
from swarm_manager.errors import BusyError
from swarm_manager.http.gateway import json_messages
from swarm_manager.rpc import budget, fair_queue
from swarm_manager.rpc.auth import MANAGER, USER, WORKER, Caller, caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.observers import RequestStats
from swarm_manager.rpc.permissions import read_rules
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.docker_api.served import serving
from tests.unit.manager.in_process_manager import no_forwarder, unchanged
from tests.unit.manager.stores import MemoryStore

RULES = read_rules()
READ, WRITE, WAIT, WATCH = (
    f"/swarm.v1.Control/{rpc}" for rpc in ("ListNodes", "CreateConfig", "WaitServices", "Watch")
)
REPORT, EXCHANGE = "/swarm.v1.Dispatcher/UpdateTaskStatus", "/swarm.v1.ManagerReports/ExchangeReports"
GREEDY, QUIET = Caller(USER, "ann", address="port 1"), Caller(USER, "ann", address="port 2")
QUEUED = 20


async def passes(count: int = 20) -> None:
    """Let the loop run all that is ready, so many times."""
    for _ in range(count):
        await asyncio.sleep(0)


class Slow:
    """A door whose reads last until the test lets them end."""

    def __init__(self) -> None:
        self.begun: list[Caller] = []
        self.may_end = asyncio.Semaphore(0)
        self.calls: list[asyncio.Task[bytes]] = []
        self._store = MemoryStore()
        handlers = {READ: self._read, WAIT: self._wait, WATCH: self._watch}
        handlers |= dict.fromkeys((WRITE, REPORT, EXCHANGE), self._echo)
        self.door = Door(handlers, RULES, no_forwarder(), RequestStats(), unchanged)

    async def call(self, who: Caller, path: str = READ, times: int = 1) -> "asyncio.Task[bytes]":
        self.calls += [asyncio.create_task(self.door.handle(who, path, b"")) for _ in range(times)]
        await passes()
        return self.calls[-1]

    async def end(self, count: int) -> None:
        for _ in range(count):
            self.may_end.release()
            await passes()

    async def _read(self, request: Any) -> Any:
        self.begun.append(caller())
        await self.may_end.acquire()
        return request

    async def _wait(self, request: Any) -> Any:
        await wait_for_news(self._store, self._store.snapshot, (), float("inf"), float("inf"))
        return request

    async def _watch(self, _: Any) -> AsyncIterator[WatchMessage]:
        yield WatchMessage()
        await asyncio.Event().wait()

    async def _echo(self, request: Any) -> Any:
        return request


@pytest.fixture
async def slow(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Slow]:
    monkeypatch.setattr(fair_queue, "_LEASE_TICKS", 10**9)
    monkeypatch.setattr(budget, "QUEUED_CALLS", QUEUED)
    found = Slow()
    yield found
    for call in found.calls:
        call.cancel()
    await asyncio.gather(*found.calls, return_exceptions=True)


async def test_few_reads_run_at_once_and_hold_up_no_write_and_no_node(slow: Slow) -> None:
    await slow.call(GREEDY, times=100)
    assert len(slow.begun) == budget.READS_AT_ONCE
    for who, path in ((GREEDY, WRITE), (Caller(WORKER, "w1"), REPORT), (Caller(MANAGER, "m2"), EXCHANGE)):
        (await slow.call(who, path)).result()


@pytest.mark.parametrize("quiet", [QUIET, Caller(USER, "bob")], ids=["the same user", "another"])
async def test_a_full_queue_refuses_the_greedy_and_serves_the_quiet_soon(slow: Slow, quiet: Caller) -> None:
    await slow.call(GREEDY, times=budget.READS_AT_ONCE + QUEUED)
    await slow.call(quiet)
    (refused,) = [call.exception() for call in slow.calls if call.done()]
    assert isinstance(refused, StatusError)
    assert refused.code is grpc.StatusCode.UNAVAILABLE
    assert {NOTHING_DONE, ASK_AGAIN} <= set(refused.trailing)
    await slow.end(3)
    assert quiet in slow.begun


async def test_many_connections_give_a_user_no_more_turns(slow: Slow) -> None:
    for port in range(QUEUED):
        await slow.call(Caller(USER, "ann", address=f"port {port}"))
    await slow.call(bob := Caller(USER, "bob"), times=3)
    await slow.end(6)
    assert slow.begun.count(bob) == 3


async def test_new_connections_do_not_starve_one_that_stays(slow: Slow) -> None:
    await slow.call(QUIET, times=budget.READS_AT_ONCE + 5)
    for port in range(10):
        await slow.call(Caller(USER, "ann", address=f"new port {port}"))
        await slow.end(1)
    assert slow.begun.count(QUIET) == budget.READS_AT_ONCE + 5


async def test_callers_that_give_up_leave_their_places_and_the_queue(slow: Slow) -> None:
    await slow.call(GREEDY, times=budget.READS_AT_ONCE + QUEUED)
    for call in slow.calls:
        call.cancel()
    await passes()
    await slow.call(QUIET, times=budget.READS_AT_ONCE + QUEUED)
    assert slow.begun.count(QUIET) == budget.READS_AT_ONCE
    assert all(call.cancelled() for call in slow.calls if call.done())


async def test_waits_and_watches_take_no_place(slow: Slow) -> None:
    async def watch() -> bytes:
        return b"".join([answer async for answer in slow.door.stream(GREEDY, WATCH, b"")])

    for _ in range(2 * QUEUED):
        slow.calls.append(asyncio.create_task(watch()))
        await slow.call(GREEDY, WAIT)
    await slow.call(GREEDY, times=budget.READS_AT_ONCE)
    assert len(slow.begun) == budget.READS_AT_ONCE
    assert not any(call.done() for call in slow.calls)


async def test_calls_that_hang_lose_their_places(slow: Slow, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fair_queue, "_LEASE_TICKS", 2)
    await slow.call(GREEDY, times=QUEUED)
    async with asyncio.timeout(30):
        while len(slow.begun) < QUEUED:  # noqa: ASYNC110 - the door has no event for it
            await asyncio.sleep(0.01)


async def test_a_docker_client_is_not_refused_for_a_full_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    refusals, take = [BusyError()], budget.Place.take

    async def refuse_once(place: budget.Place, *, is_new: bool = False) -> None:
        if is_new and refusals:
            raise refusals.pop()
        await take(place, is_new=is_new)

    async with serving() as api:
        monkeypatch.setattr(budget.Place, "take", refuse_once)
        assert [secret["ID"] for secret in await api.ok("GET", "/secrets")] == ["secret1"]
    assert not refusals


async def test_a_large_answer_is_converted_in_pieces_wherever_its_bulk_is(monkeypatch: pytest.MonkeyPatch) -> None:
    answer = ListServicesResponse(version=7)
    for number in range(300):
        answer.progress[f'service "{number}"'].reason = "x" * 50
    answer.services.add().spec.annotations.labels["long"] = "x" * 5000
    monkeypatch.setattr(budget, "_SLICE_S", 0)
    converting = asyncio.create_task(json_messages.json_line(ListServicesResponse, answer.SerializeToString()))
    await passes(100)
    assert not converting.done()
    assert await converting == f"{json.dumps(to_data(answer))}\n".encode()

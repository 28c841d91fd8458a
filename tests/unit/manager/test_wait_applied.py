"""For whom a task's start and stop wait, also while daemons restart and the leader is busy."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from typing import cast

import pytest
from swarm_api.defaults import MAX_START_DELAY_S
from swarm_api.dispatcher_pb2 import SessionMessage, SessionRequest, UpdateTaskStatusRequest, WaitAppliedRequest
from swarm_api.objects_pb2 import Network, Task, TaskStatus
from swarm_api.types_pb2 import TASK_STATE_ASSIGNED, TASK_STATE_RUNNING, TaskState
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.service import DispatcherRpcs
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.dispatcher.tunnels import Tunnels
from swarm_manager.rpc.auth import WORKER, Caller, set_caller

from tests.unit.manager.in_process_manager import Leads
from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.manager.test_sessions import Clock


async def no_dial(*_: object) -> None:
    raise AssertionError("no tunnel is needed")


class Leader:
    """A leader with two nodes: `own` has a task to stop, and `other` sends it connections."""

    def __init__(self) -> None:
        self.store, self.clock = furnished(cluster(), node("own"), node("other")), Clock()
        self.sessions, self.reports = Sessions(self.clock), Reports(self.store)
        self.rpcs = DispatcherRpcs(self.store, Leads(), self.sessions, self.reports, Tunnels(no_dial, str))
        self.sessions.begin(self.store.term)
        self.streams = contextlib.AsyncExitStack()
        self.session_id = ""

    async def connect(self) -> None:
        """The other node opens a session, and is sent its assignments."""
        set_caller(Caller(WORKER, "other"))
        stream = cast("AsyncGenerator[bytes]", self.rpcs.Session(SessionRequest(description=node("other").description)))
        self.streams.push_async_callback(stream.aclose)
        self.session_id = SessionMessage.FromString(await anext(stream)).session_id

    def confirm(self) -> None:
        self.sessions.heard("other", self.session_id).applied(1)

    async def stop_daemon(self) -> None:
        set_caller(Caller(WORKER, "other"))
        await self.rpcs.UpdateTaskStatus(UpdateTaskStatusRequest(session_id=self.session_id, restarting=True))
        await self.streams.aclose()

    async def ask(self, *, starting: bool = False) -> "asyncio.Task[object]":
        """The question of the task's node, after the leader's first look at it."""
        set_caller(Caller(WORKER, "own"))
        own = self.sessions.open("own", 1)
        self.sessions.compared(own, has_changes=False)
        request = WaitAppliedRequest(session_id=own.id, starting=starting)
        waiting = asyncio.create_task(self.rpcs.WaitApplied(request))
        await asyncio.sleep(0)
        return waiting

    async def waits(self, *, starting: bool = False) -> bool:
        return (await self.ask(starting=starting)).cancel()

    def share_network(self, *, ingress: bool = False, state: "TaskState.ValueType" = TASK_STATE_ASSIGNED) -> None:
        """Both nodes get a task in one network, of which the other node has not heard."""
        network = Network(id="net", gateways={"own": "10.0.0.4", "other": "10.0.0.5"})
        network.spec.annotations.name, network.spec.ingress = "net", ingress
        tasks = [Task(id=name, node_id=name, status=TaskStatus(state=state)) for name in ("own", "other")]
        for number, task in enumerate(tasks):
            task.networks.add(network_id="net", address=f"10.0.0.{10 + number}")
        self.store.put(network, *tasks)
        self.sessions.wake(["other"])


@pytest.fixture
async def leader() -> AsyncIterator[Leader]:
    made = Leader()
    committing = asyncio.create_task(made.reports.run(made.store.term))
    async with made.streams:
        await made.connect()
        made.confirm()
        assert not await made.waits()
        yield made
    committing.cancel()


async def test_a_node_is_still_behind_when_its_session_ends(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.dispatcher.sessions._POLL_INTERVAL_S", 0.0)
    leader.sessions.wake(["other"])
    waiting = await leader.ask()
    leader.clock.now += 0.5
    await leader.stop_daemon()
    for _ in range(10):
        await asyncio.sleep(0)
    assert not waiting.done()
    await leader.connect()
    leader.confirm()
    await asyncio.wait_for(waiting, 10)


@pytest.mark.parametrize("has_failed_over", [False, True])
async def test_a_slow_restart_is_waited_for(leader: Leader, has_failed_over: bool) -> None:
    await leader.stop_daemon()
    if has_failed_over:
        leader.sessions.begin(leader.store.term)
    leader.clock.now += 25
    assert await leader.waits()
    leader.clock.now += 35
    assert not await leader.waits(), "whatever grace period the operator has set"


async def test_a_daemon_that_is_back_has_time_to_catch_up(leader: Leader) -> None:
    await leader.stop_daemon()
    leader.clock.now += 25
    await leader.connect()
    assert await leader.waits()
    leader.clock.now += 10
    assert not await leader.waits()


@pytest.mark.parametrize("late_s", [0.04, 2.0])
async def test_a_change_is_waited_for_when_the_leader_was_late_with_it(leader: Leader, late_s: float) -> None:
    leader.clock.now += 0.5 + late_s
    leader.sessions.wake(["other"])
    leader.sessions.tick(0.5)
    assert await leader.waits()


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_start_waits_only_briefly_for_a_node_in_its_network(leader: Leader, restarts: bool) -> None:
    leader.share_network()
    if restarts:
        await leader.stop_daemon()
    assert await leader.waits(starting=True)
    leader.clock.now += MAX_START_DELAY_S
    assert not await leader.waits(starting=True)
    assert await leader.waits(), "a stop is more patient"


async def test_a_start_waits_for_no_node_that_it_cannot_connect_to(leader: Leader) -> None:
    leader.sessions.wake(["other"])
    assert not await leader.waits(starting=True)
    leader.share_network(ingress=True)
    assert not await leader.waits(starting=True)
    leader.share_network(state=TASK_STATE_RUNNING)
    assert not await leader.waits(starting=True), "the network is that of an older task"


async def test_a_start_goes_on_as_soon_as_the_node_confirms(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.dispatcher.sessions._POLL_INTERVAL_S", 3600.0)
    leader.share_network()
    leader.sessions.compared(session := leader.sessions.heard("other", leader.session_id), has_changes=True)
    waiting = await leader.ask(starting=True)
    assert not waiting.done()
    session.applied(2)
    await asyncio.wait_for(waiting, 10)

"""The session against leaders in this process: finding them, following them, losing them."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import grpc
import pytest
from google.protobuf.duration_pb2 import Duration
from swarm_api.dispatcher_pb2 import Assignment, HeartbeatRequest, ManagerPeer, NetworkAssignment, SessionMessage
from swarm_api.objects_pb2 import Task, TaskStatus
from swarm_api.specs_pb2 import NodeSpec
from swarm_api.types_pb2 import NodeRole, TaskState
from swarm_worker.manager_link.channels import ChannelPool, reason_of
from swarm_worker.manager_link.contact import since_boot_s
from swarm_worker.manager_link.heartbeats import MAX_TIMEOUTS
from swarm_worker.manager_link.session import BATCH_WINDOW_S, Session
from swarm_worker.tasks.agent import Agent
from swarm_worker.tasks.assignments_file import AssignmentsFile

from tests.unit.worker.fakes import FakeEngine, FakeLeader, FakeNetwork, FilesOnDisk, served
from tests.unit.worker.story import make_task
from tests.unit.worker.waiting import until

pytestmark = pytest.mark.long

NOWHERE = "127.0.0.1:1"  # refuses connections


@dataclass
class Node:
    """A worker's agent and session on fakes."""

    agent: Agent
    session: Session
    engine: FakeEngine
    network: FakeNetwork
    managers: list[tuple[str, ...]] = field(default_factory=list)
    specs: list[NodeSpec] = field(default_factory=list)
    channels: int = 0  # that were opened

    def open_channel(self, address: str) -> grpc.aio.Channel:
        self.channels += 1
        return grpc.aio.insecure_channel(address)


@contextlib.asynccontextmanager
async def node(folder: Path, *managers: str, engine: FakeEngine | None = None) -> AsyncIterator[Node]:
    """A node at work."""
    fake, network = engine or FakeEngine(), FakeNetwork()
    agent = Agent(fake, network, AssignmentsFile(folder), FilesOnDisk(folder), node_id="n1", cluster_id="cl")
    under_test = Node(agent, None, fake, network)  # type: ignore[arg-type]  # set below
    under_test.session = Session(
        agent,
        ChannelPool(under_test.open_channel),
        managers,
        node_address="10.0.0.9",
        on_managers=under_test.managers.append,
        on_node=under_test.specs.append,
    )
    running = [asyncio.create_task(agent.run()), asyncio.create_task(under_test.session.run())]
    try:
        yield under_test
    finally:
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)


def assigned(task: Task) -> Assignment:
    return Assignment(key=f"task/{task.id}", task=task)


def latest(leader: FakeLeader, task_id: str = "t1") -> int:
    states = [report.status.state for report in leader.reports if report.task_id == task_id]
    return states[-1] if states else 0


async def test_a_node_registers_runs_its_tasks_and_reports(tmp_path: Path) -> None:
    leader = FakeLeader()
    leader.full = [assigned(make_task())]
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)
        assert (leader.requests[0].address, leader.requests[0].description.hostname) == ("10.0.0.9", "n1")
        assert worker.engine.calls == ["create t1", "start c-t1"]
        assert leader.reports[-1].status.applied_by == "n1"
        assert leader.reports[-1].status.timestamp.seconds > 0


async def test_changes_are_applied_as_they_arrive(tmp_path: Path) -> None:
    leader = FakeLeader()
    async with served(leader) as address, node(tmp_path, address) as worker:
        leader.messages.put_nowait(SessionMessage(sequence=2, set=[assigned(make_task())]))
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)
        gone = SessionMessage(sequence=3, set=[assigned(make_task(desired=TaskState.TASK_STATE_REMOVE))])
        leader.messages.put_nowait(gone)
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_SHUTDOWN)
        assert "signal c-t1 SIGTERM" in worker.engine.calls
        assert len(leader.requests) == 1


async def test_a_task_that_stops_on_a_disconnect_ends_after_a_long_silence(tmp_path: Path) -> None:
    leader, task = FakeLeader(), make_task()
    task.spec.on_disconnect = task.spec.ON_DISCONNECT_STOP
    leader.full = [assigned(task)]
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)
        worker.agent.contact.confirm(since_boot_s() - 49)
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_FAILED)
        assert "signal c-t1 SIGTERM" in worker.engine.calls
        assert leader.reports[-1].status.disconnected


async def test_the_steps_of_a_start_wait_for_its_outcome_if_the_leader_asks(tmp_path: Path) -> None:
    leader = FakeLeader()
    async with served(leader) as address, node(tmp_path, address) as worker:
        leader.messages.put_nowait(SessionMessage(sequence=2, report_delay=Duration(seconds=3600)))
        await leader.until(lambda: leader.heartbeats > 2)
        worker.agent.reports.add("t1", TaskStatus(state=TaskState.TASK_STATE_STARTING))
        await worker.session.flush(10 * BATCH_WINDOW_S)
        worker.agent.reports.add("t1", TaskStatus(state=TaskState.TASK_STATE_FAILED))
        await worker.session.flush(60)
        assert [report.status.state for report in leader.reports] == [TaskState.TASK_STATE_FAILED]


async def test_a_follower_names_the_leader(tmp_path: Path) -> None:
    leader, follower = FakeLeader(), FakeLeader()
    follower.leads = False
    async with served(leader) as address, served(follower) as other:
        follower.leader_address = address
        async with node(tmp_path, other) as worker:
            await leader.until(lambda: leader.heartbeats > 0)
            assert worker.session.leader == address


async def test_dead_managers_do_not_hide_the_leader(tmp_path: Path) -> None:
    leader = FakeLeader()
    async with served(leader) as address, node(tmp_path, NOWHERE, "127.0.0.1:2", address):
        await leader.until(lambda: leader.heartbeats > 0)


async def test_a_manager_that_stops_in_the_middle_of_a_search_does_not_end_it(tmp_path: Path) -> None:
    """The round continues to the next manager, and the session's task lives."""
    stopping, leader = FakeLeader(), FakeLeader()
    stopping.mute, leader.leads = True, False
    async with served(leader) as address, contextlib.AsyncExitStack() as worker:
        async with served(stopping) as other:
            await worker.enter_async_context(node(tmp_path, other, address))
            await stopping.asked.wait()
        leader.leads = True
        await leader.until(lambda: leader.heartbeats > 0)


async def test_nothing_is_lost_when_the_leader_dies_and_another_takes_over(tmp_path: Path) -> None:
    old, new = FakeLeader(), FakeLeader()
    old.full = new.full = [assigned(make_task())]
    new.leads, new.term = False, 2
    async with served(new) as new_address:
        async with served(old) as old_address:
            worker_at = node(tmp_path, old_address, new_address)
            worker = await worker_at.__aenter__()
            await old.until(lambda: latest(old) == TaskState.TASK_STATE_RUNNING)
        try:
            worker.engine.exits("c-t1", 3)  # while there is no leader
            new.leads = True
            await new.until(lambda: latest(new) == TaskState.TASK_STATE_FAILED)
            assert worker.engine.calls == ["create t1", "start c-t1"], "containers never noticed"
        finally:
            await worker_at.__aexit__(None, None, None)


async def test_assignments_of_a_replaced_leader_are_refused(tmp_path: Path) -> None:
    leader = FakeLeader()
    leader.term = 5
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: leader.heartbeats > 0)
        leader.messages.put_nowait(SessionMessage(sequence=2, term=4, set=[assigned(make_task())]))
        await leader.until(lambda: len(leader.requests) > 1)
        assert worker.engine.calls == []


async def test_a_leader_of_an_earlier_epoch_does_not_win_the_search(tmp_path: Path) -> None:
    """It answers first, every time; the one that counts is a moment behind."""
    old, new = FakeLeader(), FakeLeader()
    new.term = 5 << 32
    async with served(old) as old_address:
        async with served(new) as new_address, node(tmp_path, new_address):
            await new.until(lambda: new.heartbeats > 0)
        later = FakeLeader()
        later.term = (5 << 32) + 1
        async with served(later) as later_address, node(tmp_path, old_address, later_address) as worker:
            await later.until(lambda: later.heartbeats > 0)
            assert worker.session.leader == later_address
    assert old.heartbeats == 0


async def test_a_missed_message_leads_to_a_new_session(tmp_path: Path) -> None:
    leader = FakeLeader()
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: leader.heartbeats > 0)
        leader.messages.put_nowait(SessionMessage(sequence=3, set=[assigned(make_task())]))
        await leader.until(lambda: len(leader.requests) > 1)
        assert worker.engine.calls == []
        assert leader.requests[0].boot_id == leader.requests[1].boot_id != 0


@pytest.mark.parametrize(
    ("change", "value"),
    [("known", False), ("ends_heartbeats", True)],
    ids=["it is not known any more", "its heartbeats ended between two, as when the leader dies"],
)
async def test_a_session_that_ended_is_opened_again(tmp_path: Path, change: str, *, value: bool) -> None:
    leader = FakeLeader()
    async with served(leader) as address, node(tmp_path, address):
        await leader.until(lambda: leader.heartbeats > 0)
        setattr(leader, change, value)
        await leader.until(lambda: len(leader.requests) > 1)


async def test_a_slow_leader_that_another_manager_names_is_waited_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarm_worker.manager_link.session.OPEN_TIMEOUT_S", 0.05)
    leader, follower = FakeLeader(), FakeLeader()
    follower.leads = False
    leader.answers.clear()
    async with served(leader) as address, served(follower) as other:
        follower.leader_address = address
        async with node(tmp_path, other) as worker:
            await leader.until(lambda: len(leader.requests) > 0)
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.5):
                    await leader.until(lambda: len(leader.requests) > 1)
            leader.answers.set()
            await leader.until(lambda: leader.heartbeats > 0)
            assert worker.session.leader == address


async def test_a_first_message_may_take_as_long_as_the_leader_answers_heartbeats(tmp_path, monkeypatch):
    monkeypatch.setattr("swarm_worker.manager_link.session.MAX_OPEN_TIMEOUT_S", 4)
    leader = FakeLeader()
    leader.heartbeats_before_first = 6
    async with served(leader) as address, node(tmp_path, address) as worker, asyncio.timeout(60):
        await worker.session.connected.wait()
    assert len(leader.requests) == 1


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_worker.manager_link.heartbeats.MIN_TIMEOUT_S", 0.1)


@contextlib.asynccontextmanager
async def a_leader_that_is_late(folder: Path) -> AsyncIterator[tuple[FakeLeader, FakeLeader]]:
    """One that a node has a session with, and that answers no more; and a follower that names it as the leader."""
    leader, follower = FakeLeader(), FakeLeader()
    follower.leads = False
    async with served(leader) as address, served(follower) as other, node(folder, address, other):
        follower.leader_address = address
        await leader.until(lambda: leader.heartbeats > 0)
        leader.answers.clear()
        yield leader, follower


@pytest.mark.usefixtures("impatient")
async def test_a_leader_that_is_late_keeps_its_session_while_the_others_say_it_leads(tmp_path: Path) -> None:
    async with a_leader_that_is_late(tmp_path) as (leader, follower):
        asked, answered = follower.asked_who_leads, leader.heartbeats
        await follower.until(lambda: follower.asked_who_leads > asked)
        leader.answers.set()
        await leader.until(lambda: leader.heartbeats > answered + 1)
        assert len(leader.requests) == 1


@pytest.mark.usefixtures("impatient")
async def test_a_leader_that_is_late_by_many_periods_keeps_its_session(tmp_path: Path) -> None:
    async with a_leader_that_is_late(tmp_path) as (leader, follower):
        asked, sessions = follower.asked_who_leads, len(leader.requests)
        await follower.until(lambda: follower.asked_who_leads > asked + 6)
        assert len(leader.requests) == sessions


@pytest.mark.usefixtures("impatient")
async def test_a_leader_that_is_late_for_too_long_is_left_even_if_the_others_name_it(tmp_path: Path) -> None:
    async with a_leader_that_is_late(tmp_path) as (leader, follower):
        await leader.until(lambda: len(leader.requests) > 1)
        assert follower.asked_who_leads > 1


@pytest.mark.usefixtures("impatient")
async def test_a_silent_leader_is_left_for_the_one_that_another_manager_names(tmp_path: Path) -> None:
    old, follower, new = FakeLeader(), FakeLeader(), FakeLeader()
    follower.leads = False
    async with (
        served(old) as address,
        served(follower) as other,
        served(new) as new_address,
        node(tmp_path, address, other) as worker,
    ):
        await old.until(lambda: old.heartbeats > 0)
        old.answers.clear()
        follower.leader_address = new_address
        await new.until(lambda: new.heartbeats > 0)
        assert worker.session.leader == new_address
        assert len(old.requests) == 1, "the new leader was asked first"


@pytest.mark.usefixtures("impatient")
async def test_a_silent_leader_that_no_manager_names_is_left_at_once(tmp_path: Path) -> None:
    old, follower = FakeLeader(), FakeLeader()
    follower.leads = False
    async with served(old) as address, served(follower) as other, node(tmp_path, address, other):
        await old.until(lambda: old.heartbeats > 0)
        old.answers.clear()
        asked = follower.asked_who_leads
        await old.until(lambda: len(old.requests) > 1)
        assert follower.asked_who_leads < asked + MAX_TIMEOUTS


async def test_reports_are_kept_until_they_are_acknowledged(tmp_path: Path) -> None:
    leader = FakeLeader()
    leader.refuse_reports = True
    leader.full = [assigned(make_task())]
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: len(leader.requests) > 1)
        assert leader.reports == []
        leader.refuse_reports = False
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)
        await leader.until(lambda: len(worker.agent.reports) == 0)


async def test_a_leader_that_is_slow_to_commit_keeps_its_session(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarm_worker.manager_link.session.REPORT_TIMEOUT_S", 0.1)
    leader = FakeLeader()
    leader.slow_reports = 2
    leader.full = [assigned(make_task())]
    async with served(leader) as address, node(tmp_path, address):
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)
        assert len(leader.requests) == 1


async def test_a_leader_whose_grpc_cancels_queued_calls_keeps_its_session(tmp_path):
    leader = FakeLeader()
    no_patience = [("grpc.server_max_unrequested_time_in_server", -1)]  # the default is 30 s
    async with served(leader, no_patience) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: leader.heartbeats > 0)
        barriers = worker.agent.start_barrier, worker.agent.drain_barrier
        for _ in range(3):  # of two calls that come together, one queues
            await asyncio.gather(*(barrier.wait() for barrier in barriers))
        assert {question.starting for question in leader.questions} == {True, False}
        assert len(leader.requests) == 1


@pytest.mark.parametrize("rpc", ["Heartbeat", "UpdateTaskStatus", "WaitApplied"])
async def test_a_call_that_a_busy_leader_turns_away_is_made_again_in_the_same_session(tmp_path, rpc):
    leader = FakeLeader()
    leader.turned_away = [rpc]
    leader.full = [assigned(make_task())]
    async with served(leader) as address, node(tmp_path, address) as worker:
        assert await worker.agent.drain_barrier.wait()
        await leader.until(lambda: leader.heartbeats > 0 and latest(leader) == TaskState.TASK_STATE_RUNNING)
        assert not leader.turned_away
        assert len(leader.requests) == 1


async def test_a_heartbeat_written_while_its_call_ends_is_sent_again_in_the_same_session(tmp_path, monkeypatch):
    write = grpc.aio._call.StreamStreamCall.write
    failures = [grpc.aio.AioRpcError(grpc.StatusCode.INTERNAL, None, None, "Internal error from Core")]

    async def write_or_fail(call, request):
        if failures and isinstance(request, HeartbeatRequest) and request.session_id:
            raise failures.pop()
        await write(call, request)

    monkeypatch.setattr(grpc.aio._call.StreamStreamCall, "write", write_or_fail)
    leader = FakeLeader()
    async with served(leader) as address, node(tmp_path, address):
        await leader.until(lambda: leader.heartbeats > 2)
        assert not failures
        assert len(leader.requests) == 1


async def test_a_leaving_node_sends_its_reports_first(tmp_path: Path) -> None:
    leader = FakeLeader()
    leader.full = [assigned(make_task())]
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)
        assert leader.left_after is None
        await worker.agent.drain(5.0)
        await worker.session.report_leaving(5.0)
        assert latest(leader) == TaskState.TASK_STATE_SHUTDOWN
        assert leader.left_after == len(leader.reports)


async def test_a_leaving_node_does_not_wait_long_for_a_leader(tmp_path: Path) -> None:
    async with node(tmp_path, "127.0.0.1:1") as worker:
        await worker.session.report_leaving(0.05)


async def test_a_node_reports_when_its_engine_stops_and_starts(tmp_path: Path) -> None:
    leader = FakeLeader()
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: leader.heartbeats > 0)
        worker.engine.up = False
        worker.engine.resync()
        await leader.until(lambda: [d.engine_error for d in leader.descriptions] == ["it is off"])
        worker.engine.up = True
        worker.engine.resync()
        await leader.until(lambda: [d.engine_error for d in leader.descriptions][-1] == "")


async def test_managers_and_the_node_s_spec_are_passed_on(tmp_path: Path) -> None:
    leader = FakeLeader()
    async with served(leader) as address, node(tmp_path, address) as worker:
        peers = [ManagerPeer(node_id="m1", address=address), ManagerPeer(node_id="m2", address=NOWHERE)]
        spec = NodeSpec(role=NodeRole.NODE_ROLE_MANAGER)
        leader.messages.put_nowait(SessionMessage(sequence=2, managers=peers, node=spec))
        leader.messages.put_nowait(SessionMessage(sequence=3, set=[assigned(make_task())]))
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)
        assert worker.managers == [(address, NOWHERE)]
        assert worker.specs == [spec]


async def test_a_renewed_certificate_opens_a_new_session_and_touches_no_task(tmp_path: Path) -> None:
    leader = FakeLeader()
    leader.full = [assigned(make_task())]
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)
        worker.session.renew()
        await leader.until(lambda: len(leader.requests) == 2)
        assert worker.engine.calls == ["create t1", "start c-t1"]


async def test_a_certificate_that_is_renewed_between_sessions_is_used_too(tmp_path: Path) -> None:
    """A channel keeps the certificate that it was opened with, and the managers refuse that one when its CA ends."""
    leader = FakeLeader()
    leader.leads = False
    async with served(leader) as address, node(tmp_path, address) as worker:
        await until(lambda: worker.session.last_error)
        before = worker.channels
        worker.session.renew()
        leader.leads = True
        await until(lambda: worker.channels > before and worker.session.connected.is_set())


async def test_without_any_manager_the_reason_is_kept_for_people(tmp_path: Path) -> None:
    async with node(tmp_path, NOWHERE) as worker:
        await until(lambda: worker.session.last_error)
        assert NOWHERE in worker.session.last_error


async def test_it_stops_at_once_when_cancelled(tmp_path: Path) -> None:
    leader = FakeLeader()
    async with served(leader) as address:
        async with node(tmp_path, address) as worker:
            await leader.until(lambda: leader.heartbeats > 0)
        assert worker.engine.calls == ["close"]


@pytest.fixture(autouse=True)
async def _within_time() -> AsyncIterator[None]:
    async with asyncio.timeout(30):
        yield


@pytest.mark.parametrize(
    ("details", "reason"),
    [
        ("This manager does not lead; ask the leader.", "This manager does not lead; ask the leader"),
        (
            "failed to connect to all addresses; last error: UNKNOWN: ipv4:10.0.0.1:2377: Connection refused",
            "cannot be reached (Connection refused)",
        ),
        (
            "failed to connect to all addresses; last error: UNKNOWN: ipv4:10.0.0.1:2377: tcp handshaker shutdown",
            "no answer",
        ),
        ("", "UNAVAILABLE"),
    ],
)
def test_the_reason_of_a_failed_call_is_readable(details: str, reason: str) -> None:
    nothing = grpc.aio.Metadata()
    assert reason_of(grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, nothing, nothing, details)) == reason


async def test_tasks_wait_for_the_other_nodes_with_one_question_in_each_session(tmp_path: Path) -> None:
    leader = FakeLeader()
    leader.others_applied.clear()
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: leader.applied_sequence == 1)
        waiting = asyncio.gather(*(worker.agent.drain_barrier.wait() for _ in range(100)))
        await leader.until(lambda: [one.session_id for one in leader.questions] == ["s1"])
        leader.messages.put_nowait(None)
        await leader.until(lambda: [one.session_id for one in leader.questions] == ["s1", "s2"])
        assert not waiting.done()
        leader.others_applied.set()
        await asyncio.wait_for(waiting, 5)


async def test_a_new_task_starts_on_the_leader_s_word(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_worker.tasks.agent.MAX_START_DELAY_S", 3600.0)
    leader, network = FakeLeader(), Assignment(key="network/net1", network=NetworkAssignment(network_id="net1"))
    leader.full = [assigned(make_task(networks=["net1"])), network]
    leader.others_applied.clear()
    async with served(leader) as address, node(tmp_path, address) as worker:
        await leader.until(lambda: latest(leader) >= TaskState.TASK_STATE_READY and bool(leader.questions))
        assert (worker.engine.calls, [one.starting for one in leader.questions]) == (["create t1"], [True])
        leader.others_applied.set()
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)


async def test_what_was_applied_is_sent_before_a_heartbeat_is_due(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarm_worker.tasks.agent.SAVE_DELAY_S", 3600.0)
    leader = FakeLeader()
    leader.heartbeat_period_ms = 3_600_000
    async with served(leader) as address, node(tmp_path, address):
        await leader.until(lambda: leader.applied_sequence == 1)
        leader.messages.put_nowait(SessionMessage(sequence=2, set=[assigned(make_task())]))
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING and leader.applied_sequence == 2)
        assert leader.heartbeats == 2


async def test_an_unawaited_message_is_confirmed_when_an_empty_one_asks_for_it(tmp_path):
    leader = FakeLeader()
    leader.heartbeat_period_ms = 3_600_000
    async with served(leader) as address, node(tmp_path, address):
        await leader.until(lambda: leader.applied_sequence == 1)
        leader.messages.put_nowait(SessionMessage(sequence=2, set=[assigned(make_task())], unawaited=True))
        await leader.until(lambda: latest(leader) == TaskState.TASK_STATE_RUNNING)
        assert leader.heartbeats == 1
        leader.messages.put_nowait(SessionMessage(sequence=3))
        await leader.until(lambda: leader.applied_sequence >= 2)

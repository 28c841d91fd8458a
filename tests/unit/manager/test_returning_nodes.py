"""What it costs a new leader when the nodes come back: the real dispatcher, and a worker's set of assignments."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest
from swarm_api.dispatcher_pb2 import HeartbeatRequest, SessionMessage, SessionRequest
from swarm_api.epochs import first_term
from swarm_api.naming import OWN_PART
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_STATE_READY
from swarm_manager.core import planner
from swarm_manager.core.dispatch import assignments_for
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.dispatcher import admission
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.service import AskLeaderError, DispatcherRpcs
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.dispatcher.tunnels import Tunnels
from swarm_manager.errors import NotFoundError, RefusedError, UnavailableError
from swarm_manager.leader import planner_loop
from swarm_manager.rpc.auth import WORKER, Caller, set_caller
from swarm_manager.rpc.leadership import StoreLeadership
from swarm_manager.store.interface import MemberStatus
from swarm_worker.core.assignments import AssignmentSet, Verdict, asks_for_all_statuses

from tests.unit.core.simulated import SimulatedCluster, service_spec
from tests.unit.manager.stores import MemoryStore
from tests.unit.worker.waiting import until

pytestmark = pytest.mark.rest

NODES = ("n1", "n2", "n3", "n4")


class CountingStore(MemoryStore):
    """Counts how often the other managers are asked, and lets a test delay or deny their answer."""

    def __init__(self) -> None:
        super().__init__()
        self.reads = 0
        self.answers = asyncio.Event()
        self.answers.set()
        self.has_quorum = True

    async def read(self) -> Snapshot:
        self.reads += 1
        await self.answers.wait()
        if not self.has_quorum:
            raise UnavailableError("No quorum.")
        return self.snapshot


class Scene:
    """Four nodes with a task each in one network, and the manager that they ask."""

    def __init__(self) -> None:
        self.cluster = SimulatedCluster(*NODES)
        self.network_id = self.cluster.add_network("net")
        self.cluster.create(service_spec("web", replicas=4, networks=(self.network_id,)))
        self.held = {node_id: AssignmentSet() for node_id in NODES}
        self.store = CountingStore()
        self.reports = Reports(self.store)
        self.settle()
        self.elect(1)

    def settle(self) -> None:
        self.cluster.run()
        self.store.restore(self.cluster.snapshot)

    def elect(self, term: int) -> None:
        self.sessions = Sessions(lambda: 0.0)
        self.sessions.begin(term)
        tunnels = Tunnels(lambda *_: asyncio.sleep(0), str)
        self.rpcs = DispatcherRpcs(self.store, StoreLeadership(self.store), self.sessions, self.reports, tunnels)

    async def connect(self, node_id: str, address: str = "") -> SessionMessage:
        """Return the first message, after which the node must hold exactly what it should."""
        held, description = self.held[node_id], self.store.snapshot.nodes[node_id].description
        request = SessionRequest(description=description, address=address, digests=held.digests, term=held.term)
        set_caller(Caller(WORKER, node_id))
        first = SessionMessage.FromString(await anext(self.rpcs.Session(request)))
        assert held.apply(first) is Verdict.APPLIED
        assert held.items == dict(assignments_for(self.store.snapshot, node_id))
        return first


@pytest.fixture
async def scene() -> AsyncIterator[Scene]:
    """All nodes had a session with the last leader."""
    scene = Scene()
    committing = asyncio.create_task(scene.reports.run(scene.store.term))
    for node_id in NODES:
        assert asks_for_all_statuses(await scene.connect(node_id))
    scene.elect(2)
    scene.store.proposed.clear()
    scene.store.reads = 0
    yield scene
    committing.cancel()


async def test_an_unchanged_node_costs_no_assignment_no_status_and_no_write(scene: Scene) -> None:
    first = await scene.connect("n1")
    assert (list(first.set), asks_for_all_statuses(first), scene.store.proposed) == ([], False, [])


async def test_a_node_that_has_followed_a_later_leader_gets_no_session_but_the_way_out(scene):
    set_caller(Caller(WORKER, "n1"))
    with pytest.raises(RefusedError, match=r"gone back to older data.*recover --force-new-cluster"):
        await anext(scene.rpcs.Session(SessionRequest(term=3)))
    assert not scene.sessions.is_connected("n1")


async def test_a_daemon_that_awaits_its_first_message_is_heard_by_its_boot_id(scene):
    async def heartbeat(boot_id):
        yield HeartbeatRequest(boot_id=boot_id)

    set_caller(Caller(WORKER, "n1"))
    stream = scene.rpcs.Session(SessionRequest(boot_id=7))
    await anext(stream)
    assert (await anext(scene.rpcs.Heartbeat(heartbeat(7)))).HasField("period")
    for other in (0, 8):
        with pytest.raises(NotFoundError):
            await anext(scene.rpcs.Heartbeat(heartbeat(other)))


async def test_an_empty_message_follows_a_large_one(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.dispatcher.service._LARGE_MESSAGE_BYTES", 100)
    set_caller(Caller(WORKER, "n1"))
    stream, held = scene.rpcs.Session(SessionRequest()), AssignmentSet()
    large, empty = await anext(stream), await anext(stream)
    assert len(empty) < 100
    assert {held.apply(SessionMessage.FromString(raw)) for raw in (large, empty)} == {Verdict.APPLIED}
    assert held.digests == assignments_for(scene.store.snapshot, "n1").digests()


async def test_a_new_address_is_committed(scene: Scene) -> None:
    await scene.connect("n1")
    await scene.connect("n1", "10.9.9.9")
    assert scene.store.snapshot.nodes["n1"].status.address == "10.9.9.9"


async def test_only_the_part_that_changed_is_replaced(scene: Scene) -> None:
    scene.cluster.create(service_spec("other", replicas=4))
    scene.settle()
    first = await scene.connect("n1")
    assert (list(first.resumed), asks_for_all_statuses(first)) == ([scene.network_id], True)


@pytest.mark.parametrize("is_first", [True, False])
async def test_a_node_that_was_lost_meanwhile_leaves_the_network(scene: Scene, *, is_first: bool) -> None:
    if not is_first:
        await scene.connect("n2")
    scene.cluster.lose("n4")
    scene.store.restore(scene.cluster.snapshot)
    first = await scene.connect("n1")
    assert list(first.resumed) == ([OWN_PART] if is_first else [OWN_PART, scene.network_id])
    assert bool(first.set) == is_first


async def test_a_network_that_the_node_has_left_is_dropped(scene: Scene) -> None:
    scene.cluster.remove("web")
    scene.settle()
    await scene.connect("n1")
    assert scene.held["n1"].items == {}


async def test_a_restored_cluster_hears_all_statuses_again(scene: Scene) -> None:
    scene.elect(first_term(7))
    assert asks_for_all_statuses(await scene.connect("n1"))


async def test_a_node_that_was_down_repeats_all_statuses(scene: Scene) -> None:
    scene.cluster.lose("n1")
    scene.store.restore(scene.cluster.snapshot)
    assert asks_for_all_statuses(await scene.connect("n1"))
    assert scene.store.snapshot.nodes["n1"].status.state == NODE_STATE_READY


async def test_nothing_is_resumed_after_a_leader_that_sent_no_digests(scene: Scene) -> None:
    scene.held["n1"].apply(SessionMessage(term=1, full=True))
    assert scene.held["n1"].apply(SessionMessage(term=1, full=True, resumed=[OWN_PART])) is Verdict.GAP
    assert not (await scene.connect("n1")).resumed


async def test_nothing_is_resumed_from_disk_where_the_secrets_are_missing(scene: Scene) -> None:
    saved, scene.held["n1"] = scene.held["n1"].saved(), AssignmentSet()
    scene.held["n1"].restore(saved)
    assert not (await scene.connect("n1")).resumed


async def test_waiting_nodes_share_a_confirmation_and_one_that_gives_up_holds_no_one_up(scene: Scene) -> None:
    scene.store.answers.clear()
    impatient, *others = [asyncio.create_task(scene.connect(node_id)) for node_id in NODES]
    await until(lambda: scene.store.reads)
    impatient.cancel()
    scene.store.answers.set()
    await asyncio.gather(*others)
    assert scene.store.reads == 2


async def test_an_earlier_confirmation_does_not_serve_a_later_node(scene: Scene) -> None:
    await scene.connect("n1")
    scene.store.has_quorum = False
    with pytest.raises(UnavailableError):
        await scene.connect("n2")


@pytest.mark.parametrize("wins", [True, False])
async def test_a_call_waits_for_the_election(scene: Scene, monkeypatch: pytest.MonkeyPatch, *, wins: bool) -> None:
    monkeypatch.setattr(admission, "MAX_ELECTION_WAIT_S", 3600.0)
    scene.store.members["dead"] = MemberStatus("dead", "10.0.0.2:2378", voter=True, reachable=False)
    scene.store.members["m3"] = MemberStatus("m3", "10.0.0.3:2378", voter=True, reachable=True)
    scene.store.leads, scene.store.leader_id = False, "dead"
    call = asyncio.create_task(scene.connect("n1"))
    await asyncio.sleep(0)
    scene.store.leads, scene.store.leader_id = wins, "m3"
    if wins:
        assert (await call).resumed
    else:
        with pytest.raises(AskLeaderError) as refused:
            await call
        assert refused.value.trailing == (("leader-address", "10.0.0.3:2377"),)


async def test_plans_of_everything_and_of_nodes_are_split(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    scene.cluster.create(service_spec("other", replicas=4))
    scene.settle()
    services, planned = set(scene.store.snapshot.services), []

    def plan(*arguments: Any) -> planner.Plan:
        decided = planner.plan(*arguments)
        planned.append(services & decided.planned)
        return decided

    monkeypatch.setattr(planner_loop, "TASKS_AT_ONCE", 4)
    monkeypatch.setattr(planner_loop, "plan", plan)
    planning = asyncio.create_task(planner_loop.PlannerLoop(scene.store).run(scene.store.term))
    await until(lambda: set().union(*planned) == services)
    assert len(planned[0]) == 1
    planned.clear()
    drained = copy_of(scene.store.snapshot.nodes["n1"])
    drained.spec.availability = NODE_AVAILABILITY_DRAIN
    scene.store.put(drained)
    await until(lambda: set().union(*planned) == services)
    planning.cancel()
    assert len(planned[0]) == 1


async def test_a_node_that_keeps_changing_leaves_no_service_unplanned(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene()
    for name in "abcde":
        scene.cluster.create(service_spec(name, replicas=4))
    scene.settle()
    loop, planned = planner_loop.PlannerLoop(scene.store), []

    def plan(*arguments: Any) -> planner.Plan:
        decided = planner.plan(*arguments)
        planned.append(decided.planned)
        loop._mark({"n1"})
        return decided

    monkeypatch.setattr(planner_loop, "TASKS_AT_ONCE", 4)
    monkeypatch.setattr(planner_loop, "plan", plan)
    planning = asyncio.create_task(loop.run(scene.store.term))
    await until(lambda: len(planned) >= 20)
    planning.cancel()
    assert set().union(*planned) >= set(scene.store.snapshot.services)


async def test_new_and_waiting_tasks_take_several_plans(monkeypatch):
    scene = Scene()
    for name in "abc":
        spec = service_spec(name, replicas=4)
        spec.task.placement.constraints.append("node.hostname==nowhere")
        scene.cluster.create(spec)
    scene.store.put(*(service for service in scene.cluster.snapshot.services.values()))
    considered, place = [], planner._place

    def counting_place(txn, waiting):
        considered.append(len(waiting))
        return place(txn, waiting)

    monkeypatch.setattr(planner_loop, "TASKS_AT_ONCE", 4)
    monkeypatch.setattr(planner, "_place", counting_place)
    loop = planner_loop.PlannerLoop(scene.store)
    planning = asyncio.create_task(loop.run(scene.store.term))
    await until(lambda: len(scene.store.snapshot.unassigned) == 12 and not loop._dirty)
    before = sum(considered)
    loop._mark({"n1"})
    await until(lambda: sum(considered) >= before + 12)
    planning.cancel()
    assert max(considered) == 4

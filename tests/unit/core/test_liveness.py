"""A slow leader loses no healthy node and still finds a dead one; the tasks of many are replaced slowly."""

from collections.abc import Iterable

import pytest
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE
from swarm_manager.core.cluster.liveness import Liveness
from swarm_manager.core.cluster.mass_silence import HOLD_S, WAVE_INTERVAL_S
from swarm_manager.core.cluster.warnings import problems
from swarm_manager.core.dispatch.assignments import Assignments
from swarm_manager.core.events.nodes import events_of_node

from tests.unit.core.simulated import SimulatedCluster, service_spec

pytestmark = [pytest.mark.long, pytest.mark.rest]

STEP_S = 0.5


class Leader:
    """Judges a cluster with one task on each node, and has just heard them all."""

    def __init__(self, size: int) -> None:
        self.nodes = [f"n{number:02}" for number in range(size)]
        self.cluster = SimulatedCluster(*self.nodes)
        self.cluster.create(service_spec("web", replicas=size))
        self.cluster.run()
        self._first_tasks = set(self.cluster.snapshot.tasks)
        self.unreachable: list[str] = []
        self.now_s = 0.0
        self.begin_term()
        self.run(STEP_S)

    def begin_term(self) -> None:
        self.liveness = Liveness(self.now_s)

    def run(self, seconds: float, silent: Iterable[str] = ()) -> None:
        cluster = self.cluster
        returning = cluster.cut_off - set(silent)
        cluster.cut_off = set(silent)
        for node_id in returning:  # their sessions deliver what they have missed
            worker, view = cluster.workers[node_id], Assignments(cluster.snapshot)
            worker.take(view.for_node(node_id, worker.sent), view.differences)
        for _ in range(int(seconds / STEP_S)):
            self.now_s += STEP_S
            cluster.now_ns += int(STEP_S * 1e9)
            for node_id in set(self.nodes) - cluster.cut_off:
                self.liveness.heard(node_id, self.now_s)
            if changes := self.liveness.judge(cluster.snapshot, cluster.now, self.now_s, self.unreachable).changes:
                cluster.commit(changes)
                cluster.run()

    @property
    def down(self) -> list[str]:
        return list(filter(self.cluster.snapshot.node_is_gone, self.nodes))

    @property
    def moved(self) -> int:
        wanted = self.cluster.wanted("web")
        replaced = {task.replaces for task in wanted if task.node_id}  # a stand-in on a silent node is not proven yet
        kept = {task.id for task in wanted} - replaced
        return len(self._first_tasks - kept)

    @property
    def warns(self) -> bool:
        return any(problem.kind == "mass_silence" for problem in problems(self.cluster.snapshot, [], 0))


@pytest.mark.parametrize(("size", "count"), [(2, 1), (4, 2), (40, 3)])
def test_a_few_dead_nodes_lose_their_tasks_at_the_limit(size: int, count: int) -> None:
    leader = Leader(size)
    dead = leader.nodes[:count]
    leader.run(2.5, dead)
    assert not leader.down
    leader.run(0.5, dead)
    assert (leader.down, leader.moved, leader.warns) == (dead, count, False)


def test_a_flapping_node_does_not_hide_a_dead_one() -> None:
    leader = Leader(4)
    leader.run(2, ["n00", "n01"])
    leader.run(1, ["n00"])
    assert leader.down == ["n00"]


def test_a_leader_that_is_always_late_still_finds_a_dead_node() -> None:
    leader = Leader(4)
    for _ in range(12):
        leader.liveness.stalled(1.0, leader.now_s)
        leader.run(STEP_S, ["n00"])
    assert leader.down == ["n00"]


def test_a_worker_that_left_a_frozen_leader_has_time_to_return() -> None:
    leader = Leader(2)
    leader.liveness.stalled(60, leader.now_s)
    leader.run(STEP_S)  # heartbeats that were sent before it left
    leader.run(17, ["n00"])
    assert not leader.down
    leader.run(10)
    leader.run(3, ["n00"])
    assert leader.down == ["n00"], "the stall is forgotten"


def test_a_node_that_waits_for_its_session_is_not_silent() -> None:
    leader = Leader(2)
    leader.liveness.knocked("n00")
    leader.liveness.knocked("n00")
    leader.liveness.answered("n00")  # the request that it gave up
    leader.run(100, ["n00"])
    assert not leader.down


@pytest.mark.parametrize("is_new_term", [False, True])
def test_only_the_dead_node_is_lost_however_long_the_queue(is_new_term: bool) -> None:
    leader = Leader(60)
    if is_new_term:
        leader.begin_term()
    for served in range(60):
        leader.run(1, leader.nodes[served:])
    assert not leader.down
    leader.run(12, ["n59"])
    assert (leader.down, leader.moved) == (["n59"], 1)


def test_a_crowd_is_waited_for_while_others_struggle_in_but_not_forever() -> None:
    leader = Leader(8)
    for node_id in leader.nodes[4:7]:
        leader.liveness.knocked(node_id)
    leader.run(500, leader.nodes[:7])
    assert not leader.down
    leader.run(200, leader.nodes[:7])
    assert (leader.down, leader.moved) == (leader.nodes[:4], 4)


def test_the_last_of_a_crowd_keeps_its_time_but_the_dead_leader_does_not() -> None:
    leader = Leader(20)
    leader.begin_term()
    leader.unreachable = ["n00"]
    leader.run(5, leader.nodes)
    leader.run(3.5, ["n00", "n01"])
    assert leader.down == ["n00"]


def test_maintenance_does_not_end_before_a_new_leader_could_hear_the_node() -> None:
    leader = Leader(2)
    leader.cluster.set_availability("n00", NODE_AVAILABILITY_MAINTENANCE)
    leader.run(3, ["n00"])
    leader.cluster.run(3600)
    leader.begin_term()
    leader.run(2, ["n00"])
    assert leader.moved == 0
    leader.run(2, ["n00"])
    assert leader.moved == 1


def test_five_nodes_of_forty_are_held_and_then_given_up_in_one_wave() -> None:
    leader = Leader(40)
    seen = []
    for _ in range(40):
        leader.run(1, leader.nodes[:5])
        seen.append(leader.moved)
    assert set(seen[:20]) == {0}
    assert set(seen) == {0, 5}


class TestMassSilence:
    """Four nodes of eight."""

    @pytest.fixture
    def leader(self) -> Leader:
        leader = Leader(8)
        leader.run(STEP_S, leader.nodes[:1])  # their last heartbeats differ
        leader.run(5.5, leader.nodes[:4])
        assert not leader.down
        leader.run(1, leader.nodes[:4])
        assert (len(leader.down), leader.moved, leader.warns) == (4, 0, True)
        return leader

    def test_nodes_that_return_keep_their_tasks(self, leader: Leader) -> None:
        leader.run(HOLD_S - 1, leader.down)
        for node_id in leader.down:
            leader.cluster.connect(node_id)
        leader.run(60)
        assert (leader.down, leader.moved, leader.warns) == ([], 0, False)

    def test_dead_nodes_are_given_up_in_waves(self, leader: Leader) -> None:
        held = leader.cluster.snapshot.nodes["n00"]
        leader.run(HOLD_S, leader.down)
        for moved in (2, 4):
            assert leader.moved == moved
            leader.run(WAVE_INTERVAL_S, leader.down)
        assert set(leader.cluster.nodes_of("web")) == set(leader.nodes[4:])
        assert not leader.warns
        view = leader.cluster.snapshot
        assert [event.action for event in events_of_node(view, held, view.nodes["n00"])] == ["give-up"]

    def test_a_leader_that_comes_much_later_keeps_the_pace(self, leader: Leader) -> None:
        leader.cluster.run(3600)
        leader.begin_term()
        leader.run(WAVE_INTERVAL_S, leader.down)
        assert leader.moved == 2

    def test_flapping_nodes_do_not_stop_the_waves(self, leader: Leader) -> None:
        for _ in range(20):
            leader.run(2, leader.nodes[:6])
            leader.run(STEP_S, leader.nodes[:4])
        assert leader.moved == 4

    def test_a_drain_ends_the_wait(self, leader: Leader) -> None:
        leader.cluster.set_availability("n03", NODE_AVAILABILITY_DRAIN)
        leader.cluster.run()
        assert leader.moved == 1

"""Moves of volumes: the commands, the API, the planner and the leader's loop, with nodes that only keep names."""

import asyncio
import itertools
import random
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message
from swarm_api.kinds import VOLUME
from swarm_api.node_volumes_pb2 import (
    FetchProgress,
    FetchTaskImagesRequest,
    FetchVolumeRequest,
    OfferVolumeRequest,
    VolumeCopy,
)
from swarm_api.objects_pb2 import Volume, VolumeMove
from swarm_api.states import is_moving
from swarm_api.transfers_pb2 import TransferSource
from swarm_cli.actions.wait import Wait, wait_for
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.leader import volume_mover
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.conftest import Run
from tests.unit.cli.test_documented_commands import commands
from tests.unit.served_cluster import ServedCluster, in_background, on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]

NAMES = ("db_data", "db_log")
MOUNTS = [f"--mount=source={name},target=/{name}" for name in NAMES]
STEPS = 34  # before and after each of a move's calls


class Nodes:
    """`NodeCalls`.  At every step, a task that has not ended must be where whole copies are."""

    def __init__(self, cluster: ServedCluster) -> None:
        self.cluster = cluster
        self.copies = {("n2", name): "" for name in NAMES}
        self.whole = set(self.copies)
        self.at_step: dict[int, Callable[[], object]] = {}
        self.interruptions: dict[int, Callable[[], object]] = {}  # by people, while the leader's call waits
        self.fetch_fails: grpc.StatusCode | None = None
        self.image_fails: grpc.StatusCode | None = None
        self.images: list[tuple[str, str, list[str]]] = []  # who fetched which, and where tasks ran meanwhile
        self.progress: Iterator[FetchProgress] = iter(())  # what the target reports before it has the copy
        self.steps = itertools.count()
        self.leader: asyncio.Task[None] | None = None

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        await self._step()
        answer = self._answer(node_id, method, await anext(requests))
        await self._step()
        for progress in self.progress if method == "FetchVolume" else ():
            yield progress.SerializeToString()
            await asyncio.sleep(0.001)
        yield answer.SerializeToString()

    async def _step(self) -> None:
        assert {(node, name) for node in self.writers() for name in NAMES} <= self.whole
        self.at_step.pop(step := next(self.steps), lambda: None)()
        if step in self.interruptions:
            await asyncio.to_thread(self.interruptions.pop(step))
        await asyncio.sleep(0)

    def _answer(self, node_id: str, method: str, raw: bytes) -> Message:
        if method == "FetchTaskImages":
            self.images.append(
                (node_id, FetchTaskImagesRequest.FromString(raw).task.spec.container.image, self.writers())
            )
            if self.image_fails:
                raise StatusError(self.image_fails, "The registry cannot be reached.")
            return FetchProgress(is_complete=True)
        if method == "OfferVolume":
            return TransferSource(ticket=OfferVolumeRequest.FromString(raw).reader_id)
        if method == "FetchVolume":
            fetch = FetchVolumeRequest.FromString(raw)
            assert fetch.source.ticket == node_id and (fetch.source.node_id, fetch.copy.volume) in self.whole
            assert not self.writers()
            self.copies[node_id, fetch.copy.volume] = fetch.copy.id
            if self.fetch_fails:
                raise StatusError(self.fetch_fails, "No space left on device.")
            self.whole.add((node_id, fetch.copy.volume))
            return FetchProgress(is_complete=True)
        copy = VolumeCopy.FromString(raw)
        key = (node_id, copy.volume)
        if method == "DiscardVolume" and self.copies.get(key) == copy.id:
            del self.copies[key]
            self.whole.discard(key)
        if method == "MeasureVolume" and key not in self.copies:
            raise StatusError(grpc.StatusCode.NOT_FOUND, "No such volume.")
        return VolumeCopy(id=self.copies.get(key, ""))

    def writers(self) -> list[str]:
        return [task.node_id for task in self.cluster.snapshot.tasks.values() if is_live(task) and is_assigned(task)]

    def volume(self) -> Volume:
        found = self.cluster.snapshot.named(VOLUME, NAMES[0])
        assert found is not None
        return found

    def elect(self) -> None:
        """The leader dies, and another one knows only the state."""
        if self.leader:
            self.leader.cancel()
        self.leader = asyncio.create_task(volume_mover.VolumeMover(self.cluster, self).run(self.cluster.term))

    def lead_until(self, is_reached: Callable[[], Any]) -> None:
        async def lead() -> None:
            self.elect()
            assert self.leader
            try:
                async with asyncio.timeout(60):
                    while not is_reached():
                        await asyncio.sleep(0.001)
                        if self.leader.done():
                            self.leader.result()
            finally:
                self.leader.cancel()

        in_background(lead()).result()

    def ends_on(self, node_id: str) -> None:
        self.lead_until(lambda: not any(is_moving(v) or v.leftovers for v in self.cluster.snapshot.volumes.values()))
        assert set(self.copies) == self.whole == {(node_id, name) for name in NAMES}
        assert self.writers() == [data.node_id for data in self.volume().data] == [node_id]


@pytest.fixture(autouse=True)
def three_nodes(cluster: ServedCluster) -> None:
    cluster.add_node("n2")
    cluster.add_node("n3")


@pytest.fixture
def nodes(cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch) -> Nodes:
    """The service db runs on n2 with two volumes; it is never restarted after a failure."""
    monkeypatch.setattr(volume_mover, "RETRY_S", 0.001)
    for name in NAMES:
        swarm("volume", "create", name)
    swarm("volume", "move", *NAMES, "n2")
    swarm("service", "create", "-d", "--name", "db", "--restart-condition", "none", *MOUNTS, "postgres")
    return Nodes(cluster)


def move(swarm: Run, node: str) -> str:
    return swarm("volume", "move", "-d", *NAMES, node).err


def test_the_target_gets_the_image_before_the_task_stops(swarm: Run, nodes: Nodes) -> None:
    move(swarm, "n3")
    nodes.ends_on("n3")
    assert nodes.images == [("n3", "postgres", ["n2"])]


def test_a_move_without_its_image_stops_no_task(cluster: ServedCluster, swarm: Run, nodes: Nodes) -> None:
    running = [task.id for task in cluster.running("db")]
    nodes.image_fails = grpc.StatusCode.FAILED_PRECONDITION
    move(swarm, "n3")
    nodes.ends_on("n2")
    assert [task.id for task in cluster.running("db")] == running
    assert "Service db would lack its image" in nodes.volume().move.message


def test_a_one_shot_that_begins_during_the_checks_is_not_stopped(cluster, swarm, nodes):
    job = "service", "create", "-d", "--name", "import", "--mode", "replicated-job", *MOUNTS, "postgres"
    nodes.interruptions = {0: lambda: swarm(*job)}
    move(swarm, "n3")
    nodes.lead_until(lambda: not is_moving(nodes.volume()))
    assert [task.node_id for task in cluster.tasks("import")] == ["n2"]
    assert cluster.running("import")
    assert "cannot follow" in nodes.volume().move.message


def test_the_leader_dies_at_each_step(swarm: Run, nodes: Nodes) -> None:
    for step, target in zip(range(STEPS), itertools.cycle(["n3", "n2"])):
        nodes.steps, nodes.at_step = itertools.count(), {step: nodes.elect}
        assert not move(swarm, target)
        nodes.ends_on(target)
        assert not nodes.at_step


@pytest.mark.parametrize("lost", ["source", "target"])
def test_a_node_is_lost_at_each_step_and_returns(cluster: ServedCluster, swarm: Run, nodes: Nodes, lost: str) -> None:
    def lose() -> None:
        node_id = getattr(nodes.volume().move, f"{lost}_node_id")
        cluster.core.lose(node_id)
        cluster.core.run()

    for step, target in zip(range(STEPS), itertools.cycle(["n3", "n2"])):
        nodes.steps, nodes.at_step = itertools.count(), {step: lose}
        assert not move(swarm, target)
        nodes.lead_until(lambda: not nodes.at_step and (nodes.volume().move.message or not is_moving(nodes.volume())))
        on_loop(cluster.core.connect, getattr(nodes.volume().move, f"{lost}_node_id"))
        on_loop(cluster.core.run)
        nodes.ends_on(target)


def test_calls_that_fail_at_random_cost_no_data(swarm: Run, nodes: Nodes) -> None:
    chance = random.Random(1)
    codes = [grpc.StatusCode[name] for name in ("UNAVAILABLE", "DEADLINE_EXCEEDED", "INTERNAL", "FAILED_PRECONDITION")]

    def fail() -> None:
        raise StatusError(chance.choice(codes), "Input/output error.")

    homes = ["n2"]
    for _ in range(12):
        nodes.steps, nodes.at_step = itertools.count(), dict.fromkeys(chance.sample(range(2 * STEPS), 4), fail)
        assert not move(swarm, "n3" if homes[-1] == "n2" else "n2")
        nodes.lead_until(lambda: not is_moving(nodes.volume()))
        homes.append(nodes.volume().data[0].node_id)
        nodes.ends_on(homes[-1])
    assert {before == after for before, after in itertools.pairwise(homes)} == {True, False}  # some failed, some moved


@pytest.mark.parametrize("code", [grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.UNAVAILABLE])
def test_after_a_failure_the_task_runs_where_it_was(
    swarm: Run, nodes: Nodes, code: grpc.StatusCode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(volume_mover, "STALL_TIMEOUT_S", 0.01 if code is grpc.StatusCode.UNAVAILABLE else 999)
    nodes.fetch_fails = code
    move(swarm, "n3")
    nodes.ends_on("n2")
    assert nodes.volume().move.message == "Node n3: No space left on device."


def test_a_target_that_answers_but_does_not_advance_gives_the_task_back(
    swarm: Run, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(volume_mover, "HANG_TIMEOUT_S", 0.01)
    nodes.progress = itertools.cycle([FetchProgress(copied_bytes=2), FetchProgress(copied_bytes=1)])
    move(swarm, "n3")
    nodes.ends_on("n2")
    assert "from n2 to n3 does not advance" in nodes.volume().move.message


def test_a_copy_that_passes_over_what_it_has_advances(
    swarm: Run, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(volume_mover, "HANG_TIMEOUT_S", 0.01)
    nodes.progress = (FetchProgress(copied_bytes=1, received_frames=count) for count in range(100))
    move(swarm, "n3")
    nodes.ends_on("n3")


def test_a_move_asks_the_budget_before_and_after_its_checks(swarm: Run, nodes: Nodes) -> None:
    swarm("service", "update", "-d", "--label-add", "swarm.per-replica=false", "db")
    swarm("service", "update", "-d", "--replicas", "2", "--constraint-add", "node.id==n2", "db")
    loose = swarm("service", "update", "-d", "--max-unavailable", "2", "--constraint-rm", "node.id==n2", "db")
    assert "lets all its tasks stop at once" in loose.err
    assert not move(swarm, "n3")
    swarm("service", "update", "-d", "--max-unavailable", "1", "db")
    nodes.lead_until(lambda: not is_moving(nodes.volume()))
    assert "budget" in nodes.volume().move.message and nodes.writers() == ["n2", "n2"]
    assert "2 would stop at once" in move(swarm, "n3")
    swarm("volume", "move", "-d", "--ignore-budget", *NAMES, "n3")
    nodes.lead_until(lambda: not is_moving(nodes.volume()))
    assert nodes.writers() == ["n3", "n3"]


def test_a_move_is_cancelled_at_each_step(swarm: Run, nodes: Nodes) -> None:
    """The request is decided in the middle of the leader's call, so the last ones race its commit."""
    outcomes: list[int] = []
    for step in range(STEPS):
        source = nodes.volume().data[0].node_id
        target = "n3" if source == "n2" else "n2"
        nodes.steps = itertools.count()
        nodes.interruptions = {step: lambda: outcomes.append(swarm("volume", "cancel", "db_log").code)}
        assert not move(swarm, target)
        nodes.lead_until(lambda: len(outcomes) > step)  # noqa: B023
        nodes.ends_on(target if outcomes[step] else source)
    assert outcomes == sorted(outcomes) and set(outcomes) == {0, 1}


@pytest.mark.parametrize("step", [2, 9, 14, 22, 25])
def test_a_service_is_removed_and_made_again_during_a_move(swarm: Run, nodes: Nodes, step: int) -> None:
    def replace() -> None:
        swarm("service", "rm", "db")
        swarm("service", "create", "-d", "--name", "db2", *MOUNTS, "postgres")

    nodes.interruptions = {step: replace}
    move(swarm, "n3")
    nodes.ends_on("n3")
    assert not nodes.interruptions


def test_a_task_on_a_node_that_is_cut_off_holds_the_copy_back(cluster: ServedCluster, swarm: Run, nodes: Nodes) -> None:
    nodes.at_step = {7: lambda: cluster.core.lose("n2")}
    move(swarm, "n3")
    nodes.lead_until(lambda: "n2 is down" in nodes.volume().move.message)
    assert (nodes.volume().move.phase, set(nodes.copies)) == (VolumeMove.PHASE_STOPPING, {("n2", n) for n in NAMES})


def test_a_second_person_is_refused_and_may_cancel(swarm: Run, nodes: Nodes) -> None:
    nodes.fetch_fails = grpc.StatusCode.UNAVAILABLE
    move(swarm, "n3")
    nodes.lead_until(lambda: nodes.volume().move.message)
    assert "is being moved to n3" in move(swarm, "n1")
    assert "is being moved to n3" in swarm("volume", "rm", "--force", "db_log").err
    assert "busy with a move of volume db_data" in swarm("service", "ps", "db").out
    assert swarm("volume", "cancel", "db_log").code == 0
    assert "leftover on n3" in swarm("volume", "ls").out
    assert "has yet to delete" in move(swarm, "n3")
    nodes.ends_on("n2")


def test_a_leftover_stays_if_it_is_the_last_copy_and_no_task_gets_it(swarm: Run, nodes: Nodes) -> None:
    nodes.at_step = {23: lambda: [nodes.copies.pop(("n3", name)) for name in NAMES], STEPS: lambda: None}
    move(swarm, "n3")
    nodes.lead_until(lambda: not nodes.at_step)
    assert nodes.volume().move.phase == VolumeMove.PHASE_DONE
    assert set(nodes.copies) == {("n2", name) for name in NAMES}
    swarm("service", "update", "-d", "--replicas", "3", "--label-add", "swarm.per-replica=true", "db")
    assert set(nodes.writers()) == {"n1", "n3"}


@pytest.mark.usefixtures("nodes")
def test_a_move_that_tasks_could_not_follow_is_refused(swarm: Run) -> None:
    assert "service db also mounts db_log" in swarm("volume", "move", "db_data", "n3").err
    swarm("service", "update", "-d", "--constraint-add", "node.hostname!=n3", "db")
    assert "that node fails node.hostname" in move(swarm, "n3")
    swarm("service", "update", "-d", "--replicas", "2", "--label-add", "swarm.per-replica=true", "db")
    assert "has data on n1, n2; name one of these with --from" in move(swarm, "n3")
    assert "n1 has other data" in swarm("volume", "move", "--from", "n2", *NAMES, "n1").err


def test_the_documented_commands_run(swarm: Run) -> None:
    swarm("volume", "create", "db_data")
    swarm("volume", "move", "db_data", "n2")
    for command in commands("reference/volumes.md"):
        if "--size" not in command:  # needs an engine: tests/e2e/test_volumes.py
            done = swarm(*command)
            assert done.code == 0, (command, done.err)
    assert swarm("volume", "ls", "-q").out.split() == ["db_data", "media"]


@contextmanager
def leading(nodes: Nodes) -> Iterator[None]:
    """Meanwhile the leader carries out moves."""
    on_loop(nodes.elect)
    yield
    assert nodes.leader
    on_loop(nodes.leader.cancel)


def test_the_command_returns_when_the_task_runs_there_and_the_old_copy_is_gone(swarm: Run, nodes: Nodes) -> None:
    with leading(nodes):
        done = swarm("volume", "move", *NAMES, "n3")
    assert (done.code, done.out.split(), done.err.splitlines()[-1]) == (0, list(NAMES), "db_log: moved to n3")
    assert "db: 1 of 1 running" in done.err
    assert (set(nodes.copies), nodes.writers()) == ({("n3", name) for name in NAMES}, ["n3"])


def test_the_command_fails_with_the_move(swarm: Run, nodes: Nodes) -> None:
    nodes.fetch_fails = grpc.StatusCode.FAILED_PRECONDITION
    with leading(nodes):
        done = swarm("volume", "move", "-q", *NAMES, "n3")
    assert (done.code, done.out, done.err) == (1, "", "Error: Nothing was moved. Node n3: No space left on device.\n")


def test_a_move_outlasts_the_command_and_each_phase_is_said_once(swarm: Run, nodes: Nodes) -> None:
    done = swarm("volume", "move", "--timeout", "0.25", *NAMES, "n3")
    *phases, last = done.err.splitlines()
    assert (done.code, last) == (4, "Error: The move continues after 0.25 s; see 'swarm-cli volume ls'.")
    assert phases in ([], [f"{name}: checking both nodes" for name in NAMES])  # none, if the first look came late
    nodes.ends_on("n3")


def test_the_command_says_that_it_moved_although_the_service_is_not_ready(
    cluster: ServedCluster, swarm: Run, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    briefly = Wait(detach=False, quiet=False, timeout_s=0.01)
    monkeypatch.setattr("swarm_cli.actions.volumes.wait_for", lambda session, ids, _: wait_for(session, ids, briefly))
    cluster.hang_image("postgres")
    with leading(nodes):
        done = swarm("volume", "move", *NAMES, "n3")
    assert "db_log: moved to n3, but" in done.err
    assert done.code == 4 and "n3" in nodes.writers()

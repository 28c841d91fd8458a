"""Standalone containers behind the door. Each plan is that of a new leader, which knows only the state."""

import asyncio
from typing import Any

import pytest
from google.protobuf.message import Message
from swarm_api import standalone_pb2 as pb
from swarm_api.control_pb2 import CreateNetworkRequest, UpdateServiceRequest
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import RunStatus
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_STATE_DOWN, NODE_STATE_READY, TASK_STATE_RUNNING
from swarm_manager.core.dispatch.assignments import assignments_for
from swarm_manager.core.node_changes.drain import drain_state
from swarm_manager.core.orchestrate.workloads.container_states import describe
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.auth import LOCAL_ADMIN

from tests.unit.manager.in_process_manager import InProcessManager


class Cluster(InProcessManager):
    """Requests return the text of their refusal."""

    def __init__(self) -> None:
        super().__init__()
        for node in map(copy_of, self.store.snapshot.nodes.values()):
            node.status.state = NODE_STATE_READY
            self.store.put(node)

    async def ask(self, request: Message, service: str = "StandaloneContainers") -> str:
        path = f"/swarm.v1.{service}/{request.DESCRIPTOR.name.removesuffix('Request')}"
        _, text = await self.call(path, LOCAL_ADMIN, request.SerializeToString())
        self.lead()
        return text

    async def create(self, name: str, port: int = 0, volume: str = "", **task: Any) -> str:
        mounts = [{"type": "TYPE_VOLUME", "source": volume, "target": "/data"}] if volume else []
        ports = [{"published_port": port, "target_port": 80}] if port else []
        task["container"] = {"image": "busybox:1", "mounts": mounts}
        spec = {"annotations": {"name": name}, "task": task, "endpoint": {"ports": ports}}
        return await self.ask(pb.CreateContainerRequest(spec=spec))

    async def start(self, name: str) -> str:
        if not (refusal := await self.ask(pb.SetContainerRunRequest(container=name))):
            self.report(name, RunStatus.PHASE_RUNNING)
        return refusal

    def get(self, name: str) -> pb.ClusterContainer:
        service = self.store.snapshot.named(SERVICE, name)
        assert service is not None
        return describe(self.store.snapshot, service)

    def report(self, name: str, phase: RunStatus.Phase.ValueType) -> None:
        task = self.get(name).task
        task.status.state = TASK_STATE_RUNNING
        task.status.container.run.CopyFrom(RunStatus(number=task.run.number, phase=phase))
        self.store.put(task)
        self.lead()

    def receivers(self) -> set[str]:
        view = self.store.snapshot
        ports = [item.port for item in assignments_for(view, "m1").values() if item.HasField("port")]
        return {
            view.services[key].spec.annotations.name for port in ports for key in (port.service_id, *port.shared_with)
        }


@pytest.fixture
def cluster() -> Cluster:
    return Cluster()


async def test_one_of_two_clients_gets_a_name(cluster: Cluster) -> None:
    won, lost = sorted(await asyncio.gather(cluster.create("a"), cluster.create("a")))
    assert not won
    assert "already in use" in lost


async def test_ports_are_held_only_while_started_and_shared_in_a_group(cluster: Cluster) -> None:
    for name, group in (("a", "g"), ("b", "g"), ("other", "")):
        assert not await cluster.create(name, 8080, standalone={"port_group": group})
    assert [await cluster.start(name) for name in "ab"] == ["", ""]
    assert cluster.receivers() == {"a", "b"}
    cluster.report("a", RunStatus.PHASE_EXITED)
    assert cluster.receivers() == {"b"}
    assert "already published" in await cluster.start("other")
    assert "is running" in await cluster.ask(pb.RemoveContainerRequest(container="b"))
    await cluster.ask(pb.RemoveContainerRequest(container="b", force=True))
    await cluster.start("other")
    assert cluster.receivers() == {"other"}


@pytest.mark.parametrize(("condition", "moves"), [("CONDITION_ANY", True), ("CONDITION_NONE", False)])
async def test_only_a_restart_policy_moves_it_from_a_lost_node(cluster: Cluster, condition: str, moves: bool) -> None:
    await cluster.create("a", restart={"condition": condition})
    await cluster.start("a")
    node = copy_of(cluster.store.snapshot.nodes[cluster.get("a").task.node_id])
    node.status.state = NODE_STATE_DOWN
    cluster.store.put(node)
    cluster.lead()
    task = cluster.get("a").task
    assert (task.node_id not in ("", node.id), task.run.number, task.run.stopped) == (moves, 1, False)


async def test_a_drain_stops_it_and_keeps_it(cluster: Cluster) -> None:
    await cluster.create("a")
    await cluster.start("a")
    task = cluster.get("a").task
    node = copy_of(cluster.store.snapshot.nodes[task.node_id])
    node.spec.availability = NODE_AVAILABILITY_DRAIN
    cluster.store.put(node)
    cluster.lead()
    assert cluster.store.snapshot.tasks[task.id].run.stopped
    cluster.report("a", RunStatus.PHASE_EXITED)
    assert task.id not in {left.id for left in drain_state(cluster.store.snapshot, node.id).left}
    assert "drained" in await cluster.start("a")


async def test_containers_spread_unless_they_share_a_volume(cluster: Cluster) -> None:
    for name in "abcdef":
        await cluster.create(name, volume="data" if name in "def" else "")
    assert [len({cluster.get(name).task.node_id for name in names}) for names in ("abc", "def")] == [2, 1]


async def test_an_affinity_names_a_container_or_its_id(cluster: Cluster) -> None:
    await cluster.create("a")
    first = cluster.get("a")
    for name, pattern in zip("bcd", (first.name, first.id, first.id[:12]), strict=True):
        await cluster.create(name, placement={"affinities": [{"kind": "container", "pattern": pattern}]})
        assert cluster.get(name).task.node_id == first.task.node_id


async def test_a_replacement_goes_to_an_anonymous_volume_that_is_still_empty(cluster: Cluster) -> None:
    await cluster.create("old")
    old = cluster.get("old").task
    old.status.container.anonymous_volumes.add(name="a" * 64, target="/data")
    cluster.store.put(old)
    await cluster.create("new", volume="a" * 64)
    assert cluster.get("new").task.node_id == old.node_id


async def test_changes_keep_the_task(cluster: Cluster) -> None:
    await cluster.create("a")
    before, name = cluster.get("a"), "b" * 80
    changes: dict[str, Any] = {"connect": {"target": "net"}, "resources": {"reservations": {"memory_bytes": 1 << 24}}}
    assert not await cluster.ask(pb.UpdateContainerRequest(container=before.id[:12], name=name, **changes))
    after = cluster.get(name)
    assert (after.id, after.task.id, bool(after.task.networks[0].address)) == (before.id, before.task.id, True)
    for fields in ({"spec": after.service.spec}, {"command": "COMMAND_RESTART"}):
        assert "standalone container" in await cluster.ask(UpdateServiceRequest(id=name, **fields), "Control")


async def test_a_second_connection_changes_nothing_and_is_refused_once_the_container_starts() -> None:
    cluster = Cluster()
    assert not await cluster.ask(CreateNetworkRequest(spec={"annotations": {"name": "front"}}), "Control")
    assert not await cluster.create("late", networks=[{"target": "front", "aliases": ["old"]}])
    again = pb.UpdateContainerRequest(container="late", connect={"target": "front", "aliases": ["new"]})
    assert not await cluster.ask(again)
    assert [joined.aliases for joined in cluster.get("late").task.spec.networks] == [["old"]]
    await cluster.start("late")
    assert "already connected" in await cluster.ask(again)

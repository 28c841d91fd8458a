"""The manager never wants two tasks of one slot on the same data, and still finishes every update."""

from collections.abc import Callable

import pytest
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.mounts import parse_mount
from swarm_api.types_pb2 import TASK_STATE_RUNNING, NodeAvailability, Share, UpdateConfig
from swarm_manager.control.service_updates import restarted
from swarm_manager.core.state.objects import copy_of, is_live

from tests.unit.core.simulated import SimulatedCluster, service_spec


def database(mount: str, *, allow_overlap: bool = False, replicas: int = 1) -> ServiceSpec:
    spec = service_spec("db", replicas=replicas)
    spec.task.container.mounts.append(parse_mount(f"{mount},target=/data"))
    spec.update.order, spec.update.allow_overlap = UpdateConfig.ORDER_START_FIRST, allow_overlap
    return spec


def rename(cluster: SimulatedCluster) -> None:
    old = cluster.service("db").spec
    spec = ServiceSpec(task=old.task, replicated=old.replicated, annotations={"name": "new"})
    cluster.remove("db")
    cluster.create(spec)


def canary(cluster: SimulatedCluster) -> None:
    spec = copy_of(cluster.service("db").spec)
    spec.task.container.image = "app:2"
    cluster.set_spec("db", spec, Share(tasks=1))


def update(cluster: SimulatedCluster) -> None:
    cluster.update("db", image="app:2")


def restart(cluster: SimulatedCluster) -> None:
    cluster.put(restarted(cluster.service("db"), "", cluster.now))


def overlaps(spec: ServiceSpec, change: Callable[[SimulatedCluster], None], *, replaces: bool = True) -> bool:
    """Make the change, and tell whether a task was ever free to start while another of its slot ran."""
    cluster = SimulatedCluster("n1")
    cluster.create(spec)
    cluster.run(30)
    before, found = set(cluster.snapshot.tasks), False
    change(cluster)
    while cluster.plan() or cluster.step_workers():
        placed = [task for task in cluster.snapshot.tasks.values() if task.node_id and is_live(task)]
        slots = [task.slot for task in placed if task.desired_state >= TASK_STATE_RUNNING]
        found |= len(set(slots)) < len(slots)
    running = {task.id for task in cluster.snapshot.tasks.values() if task.status.state == TASK_STATE_RUNNING}
    assert len(running) == spec.replicated.replicas
    assert (running != before) == replaces
    return found


@pytest.mark.parametrize("mount", ["source=data", "type=bind,source=/srv/db"])
@pytest.mark.parametrize("change", [update, restart, rename])
def test_a_writer_stops_first(mount: str, change: Callable[[SimulatedCluster], None]) -> None:
    assert not overlaps(database(mount), change)


@pytest.mark.parametrize("change", [update, restart, canary, rename])
def test_neighbours_with_their_own_data_stop_first(change: Callable[[SimulatedCluster], None]) -> None:
    assert not overlaps(database("source=data-{{.Task.Slot}}", replicas=2), change)


@pytest.mark.parametrize(
    "spec",
    [
        database("source=data", allow_overlap=True),
        database("source=data", replicas=2),
        database("type=bind,source=/srv/db", replicas=2),
        database("source=data,readonly"),
        database("source=data-{{.Task.ID}}"),
        database("source=data,volume-opt=type=nfs"),
        database("type=bind,source=/var/run/docker.sock"),
    ],
)
def test_others_start_first(spec: ServiceSpec) -> None:
    assert overlaps(spec, update)


def test_the_status_says_why() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(database("source=data"))
    cluster.run(30)
    update(cluster)
    cluster.plan()
    message = cluster.service("db").update_status.message
    assert message == "update in progress; tasks stop first, because they write the volume data"


def test_a_drain_that_is_called_off_puts_no_second_writer_on_a_folder() -> None:
    def drain_for_a_moment(cluster: SimulatedCluster) -> None:
        cluster.set_availability("n1", NodeAvailability.NODE_AVAILABILITY_DRAIN)
        cluster.plan()
        cluster.set_availability("n1", NodeAvailability.NODE_AVAILABILITY_ACTIVE)

    assert not overlaps(database("type=bind,source=/srv/db", replicas=2), drain_for_a_moment, replaces=False)


def test_scaling_down_and_up_at_once_keeps_the_slot_of_a_folder() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(database("type=bind,source=/srv/db-{{.Task.Slot}}", replicas=2))
    cluster.run(30)
    for replicas in (1, 2):
        cluster.update("db", replicas=replicas)
        cluster.plan()
    cluster.run(30)
    assert sorted(task.slot for task in cluster.running("db")) == [1, 2]


def test_each_slot_of_a_renamed_service_gets_its_own_data() -> None:
    cluster = SimulatedCluster("n2")
    cluster.create(database("source=data,per-replica=true"))
    cluster.run(30)
    cluster.add_node("n1")
    cluster.update("db", replicas=2)
    cluster.run(30)
    rename(cluster)
    cluster.run(30)
    assert {task.slot: task.node_id for task in cluster.running("new")} == {1: "n2", 2: "n1"}

"""An anonymous volume stays with its slot once it has data, and restricts nothing before."""

from hashlib import sha256

import pytest
from swarm_api.control_pb2 import RemoveStackRequest
from swarm_api.kinds import VOLUME, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.stack_parts import StackRemoval
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import (
    TASK_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    Mount,
    TaskState,
    UpdateConfig,
)
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.restores import placed
from swarm_manager.core.backups.runs import current_series
from swarm_manager.core.mounts.anonymous_data import covered_volumes, note_orphaned_volumes
from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import merge_reports

from tests.unit.core.simulated import SimulatedCluster, report, service_spec


def database(name: str = "db", replicas: int = 1) -> ServiceSpec:
    spec = service_spec(name, replicas=replicas)
    spec.annotations.labels[STACK_LABEL] = "shop"
    return spec


def started(spec: ServiceSpec) -> tuple[SimulatedCluster, Task]:
    cluster = SimulatedCluster("n1", "n2", "n3")
    cluster.create(spec)
    cluster.run(30)
    return cluster, cluster.running("db")[0]


def write(
    cluster: SimulatedCluster,
    task: Task,
    state: TaskState.ValueType = TASK_STATE_RUNNING,
    *,
    name: str = "",
    has_data: bool = True,
) -> str:
    """Report the task's volume at /data, and return its name."""
    name = name or sha256(task.id.encode()).hexdigest()
    news = report(task.id, state)
    news.status.container.anonymous_volumes.add(name=name, target="/data", has_data=has_data)
    cluster.workers[task.node_id].states[task.id] = state
    cluster.commit(merge_reports(cluster.snapshot, task.node_id, [news], cluster.now))
    return name


def places(cluster: SimulatedCluster) -> set[tuple[str, ...]]:
    """Let the cluster settle; return the node and the volumes of each running task."""
    cluster.run(60)
    return {(task.node_id, *(mount.source for mount in task.spec.container.mounts)) for task in cluster.running("db")}


@pytest.mark.parametrize("is_global", [False, True])
def test_each_slot_keeps_its_own(is_global: bool) -> None:
    spec = database(replicas=4)
    if is_global:
        getattr(spec, "global").SetInParent()
    cluster, first = started(spec)
    expected = {(task.node_id, write(cluster, task)) for task in cluster.running("db")}
    assert places(cluster) == expected
    assert len(cluster.tasks("db")) == len(expected)
    cluster.end_task(first)
    assert places(cluster) == expected
    cluster.update("db", image="app:2")
    assert places(cluster) == expected
    cluster.remove("db")
    cluster.run(60)
    cluster.create(spec)
    assert places(cluster) == expected


@pytest.mark.parametrize("has_data", [False, True])
def test_only_data_prevent_start_first(has_data: bool) -> None:
    cluster, task = started(database())
    write(cluster, task, has_data=has_data)
    cluster.update("db", image="app:2", update=UpdateConfig(order=UpdateConfig.ORDER_START_FIRST))
    cluster.plan_until_done()
    (successor,) = (other for other in cluster.wanted("db") if other.id != task.id)
    assert successor.desired_state == (TASK_STATE_READY if has_data else TASK_STATE_RUNNING)


@pytest.mark.parametrize("has_data", [False, True])
def test_only_data_prevent_a_failover(has_data: bool) -> None:
    cluster, task = started(database())
    write(cluster, task, has_data=has_data)
    cluster.lose(task.node_id)
    assert len(places(cluster)) == (0 if has_data else 1)


def test_a_waiting_task_starts_empty_when_its_volume_is_given_up() -> None:
    cluster, task = started(database())
    write(cluster, task)
    cluster.lose(task.node_id)
    assert not places(cluster)
    cluster.commit([Change(kind=VOLUME.number, id=volume_id, delete=True) for volume_id in cluster.snapshot.volumes])
    assert [volumes for _, *volumes in places(cluster)] == [[]]
    assert not cluster.snapshot.volumes


@pytest.mark.parametrize("committed", range(5))
def test_data_that_are_saved_at_the_stop_reach_the_successor(committed: int) -> None:
    cluster, task = started(database())
    cluster.update("db", image="app:2")
    cluster.plan_until_done()
    name = write(cluster, task, TASK_STATE_SHUTDOWN)
    cluster.plan_and_die(committed)
    assert places(cluster) == {(task.node_id, name)}
    assert cluster.running("db")[0].spec.container.image == "app:2"


@pytest.mark.parametrize("successor_wrote", [False, True])
def test_a_node_returns_with_data_that_it_had_not_reported(successor_wrote: bool) -> None:
    cluster, old = started(database())
    cluster.lose(old.node_id)
    cluster.run(60)
    [new] = cluster.running("db")
    newer = write(cluster, new, has_data=successor_wrote)
    cluster.connect(old.node_id)
    older = write(cluster, old, TASK_STATE_SHUTDOWN)
    assert places(cluster) == {(new.node_id, newer) if successor_wrote else (old.node_id, older)}
    assert cluster.snapshot.named(VOLUME, older)


def test_a_node_cannot_claim_other_volumes() -> None:
    cluster, _ = started(database(replicas=3))
    first, second, third = cluster.running("db")
    name = write(cluster, first)
    write(cluster, second, name=name)
    write(cluster, third, name="shop_data")
    assert places(cluster) == {(first.node_id, name), (second.node_id,), (third.node_id,)}


def test_a_tmpfs_needs_consent_and_frees_the_task() -> None:
    cluster, task = started(database())
    name = write(cluster, task)
    cluster.lose(task.node_id)
    assert not places(cluster)
    changed = copy_of(cluster.service("db"))
    changed.spec.task.container.mounts.add(type=Mount.TYPE_TMPFS, target="/data/")
    [objection] = covered_volumes(cluster.snapshot, task.spec.container, changed)
    assert name in objection
    cluster.set_spec("db", changed.spec)
    assert [volumes for _, *volumes in places(cluster)] == [[""]]


def test_a_rename_needs_consent() -> None:
    cluster, task = started(database())
    name, findings = write(cluster, task), Findings()
    cluster.run()
    note_orphaned_volumes(cluster.snapshot, "shop", [Service(spec=database("store"))], (), findings)
    assert name in findings.objections[0]


def test_down_deletes_them_even_if_they_are_written_meanwhile() -> None:
    cluster, first = started(database(replicas=2))
    second, early = cluster.running("db")[1], write(cluster, first)
    cluster.run()
    removal = StackRemoval(RemoveStackRequest(remove_volumes=True), "shop", cluster.snapshot.services.values())
    assert [(name_of(volume), why) for volume, why in removal.volumes(cluster.snapshot.volumes.values())] == [
        (early, "")
    ]
    removed = copy_of(cluster.service("db"))
    removed.pending_delete = removed.deletes_volumes = True
    cluster.put(removed)
    late = write(cluster, second, TASK_STATE_SHUTDOWN)
    cluster.run()
    assert [name_of(volume) for volume in cluster.snapshot.volumes.values() if volume.removal.node_ids] == [late]


def test_the_next_volume_of_a_slot_continues_its_backups() -> None:
    spec = database()
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, target="/data/")
    spec.backups.add(path="/data/")
    cluster, task = started(spec)
    write(cluster, task)
    cluster.run(30)
    (first,) = covered_copies(cluster.snapshot)
    assert first.policy is not None
    cluster.put(current_series(cluster.snapshot, first, "series", 0))
    cluster.remove("db")
    cluster.run(30)
    cluster.commit([Change(kind=VOLUME.number, id=first.volume.id, delete=True)])
    cluster.create(spec)
    cluster.run(30)
    write(cluster, cluster.running("db")[0])
    cluster.run(30)
    assert [covered.series and covered.series.id for covered in covered_copies(cluster.snapshot)] == ["series"]


@pytest.mark.parametrize("is_global", [False, True])
def test_a_volume_that_is_restored_before_the_next_deploy_returns_to_its_slot(is_global: bool) -> None:
    spec = database()
    if is_global:
        getattr(spec, "global").SetInParent()
    cluster, task = started(spec)
    name = write(cluster, task)
    cluster.run(30)
    (covered,) = covered_copies(cluster.snapshot)
    series = current_series(cluster.snapshot, covered, "series", 0)
    cluster.remove("db")
    cluster.run(30)
    cluster.commit([Change(kind=VOLUME.number, id=covered.volume.id, delete=True)])
    series.restore.volume, series.restore.node_id = name, task.node_id
    restored = placed(cluster.snapshot, series, "restored", cluster.now)
    assert restored is not None
    cluster.put(restored)
    cluster.create(spec)
    assert (task.node_id, name) in places(cluster)

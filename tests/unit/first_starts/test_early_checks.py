"""Every replica has its health checked from its start on, except on new data."""

import pytest
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING, TASK_STATE_STARTING, Mount
from swarm_manager.core.orchestrate.slots.early_checks import mounts_proven_by
from swarm_manager.core.state.status import merge_reports
from swarm_worker.core.early_checks import early_pause_s

from tests.unit.core.simulated import SimulatedCluster, report
from tests.unit.first_starts.test_short_gap import spec_with, updated

VOLUME = Mount(type=Mount.TYPE_VOLUME, source="data", target="/data")


def task_with(*mounts: Mount) -> Task:
    task = Task()
    task.spec.container.mounts.extend(mounts)
    return task


def is_early(task: Task, *image_volumes: str) -> bool:
    return early_pause_s(task, image_volumes) is not None


@pytest.mark.parametrize(
    ("task", "image_volumes", "expected"),
    [
        (Task(), [], True),
        (Task(of_job=True), [], False),
        (Task(), ["/data/"], False),
        (Task(), ["/tmp"], True),
        (task_with(VOLUME), [], False),
        (task_with(Mount(type=Mount.TYPE_BIND, source="/srv/db", target="/data")), [], False),
        (task_with(Mount(type=Mount.TYPE_TMPFS, target="/data")), ["/data"], False),
        (task_with(Mount(type=Mount.TYPE_VOLUME, source="data", target="/data", read_only=True)), ["/data"], True),
    ],
)
def test_a_first_task_is_checked_early_unless_it_has_data(task: Task, image_volumes: list[str], expected: bool) -> None:
    assert is_early(task, *image_volumes) == expected


def test_a_task_after_a_crash_is_checked_early_on_its_data() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(spec_with("data"))
    cluster.run(10)
    (first,) = cluster.running("db")
    cluster.commit(merge_reports(cluster.snapshot, "n1", [report(first.id, TASK_STATE_FAILED)], cluster.now))
    cluster.run(20)
    (second,) = cluster.running("db")
    assert not is_early(first, "/data")
    assert is_early(second, "/data")
    assert not is_early(second, "/data", "/new")
    assert not second.ends_outage


@pytest.mark.parametrize(("volume", "expected"), [("data", True), ("empty", False)])
def test_an_update_is_checked_early_on_the_same_data(volume: str, expected: bool) -> None:
    cluster = updated(spec_with("data", 2), spec_with(volume, 2, "app:2"))
    cluster.run(60)
    assert [is_early(task) for task in cluster.running("db")] == [expected] * 2


def test_a_task_that_never_worked_passes_on_only_what_it_inherited() -> None:
    old, new = task_with(VOLUME), task_with(VOLUME)
    assert mounts_proven_by(old, new) == []
    old.proven_mounts.append("/data")
    assert mounts_proven_by(old, new) == ["/data"]
    old.data.add(name="data", is_new=True)
    assert mounts_proven_by(old, new) == []
    assert not is_early(old)


def test_an_anonymous_volume_that_stays_empty_holds_no_new_data() -> None:
    old = Task()
    old.status.state = TASK_STATE_RUNNING
    old.status.container.anonymous_volumes.add(target="/data")
    old.status.container.anonymous_volumes.add(target="/written", has_data=True)
    assert mounts_proven_by(old, Task()) == ["/data"]
    assert mounts_proven_by(old, task_with(VOLUME)) == []


def test_a_release_reaches_its_second_slot_no_sooner_for_early_checks() -> None:
    new = spec_with("", 2, "app:2")
    new.update.parallelism = 1
    cluster = updated(spec_with("", 2), new)

    def new_tasks() -> list[Task]:
        return [task for task in cluster.running("db") if task.spec.container.image == "app:2"]

    news = report(new_tasks()[0].id, TASK_STATE_RUNNING)
    news.status.container.usual_first_check_ms = 30_000
    cluster.commit(merge_reports(cluster.snapshot, "n1", [news], cluster.now))
    cluster.run(25)
    assert len(new_tasks()) == 1
    cluster.run(20)
    assert len(new_tasks()) == 2


@pytest.mark.parametrize("has_passed", [True, False])
def test_the_data_remember_a_passed_check_when_their_slot_has_no_task_left(has_passed: bool) -> None:
    cluster = SimulatedCluster("n1")
    cluster.workers["n1"].stuck.add("app:1")
    cluster.create(spec_with("data"))
    cluster.run(5)
    (first,) = cluster.tasks("db")
    news = report(first.id, TASK_STATE_RUNNING if has_passed else TASK_STATE_STARTING)
    news.status.container.pid = 7
    news.status.container.sockets.SetInParent()
    cluster.commit(merge_reports(cluster.snapshot, "n1", [news], cluster.now))
    cluster.run(5)
    cluster.set_spec("db", spec_with("data", 0))
    cluster.run(30)
    assert not cluster.tasks("db")
    cluster.set_spec("db", spec_with("data"))
    cluster.run(5)
    assert is_early(*cluster.tasks("db")) == has_passed

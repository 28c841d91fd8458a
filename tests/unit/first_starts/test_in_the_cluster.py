"""The managers wait for a long first start on local data, say so, and leave the decision to the user."""

from collections.abc import Callable

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.control_pb2 import ServiceProgress
from swarm_api.objects_pb2 import Task, UpdateStatus
from swarm_api.specs_pb2 import BackupPolicy, ServiceDependency, ServiceSpec
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING, Mount, UpdateConfig
from swarm_manager.control.service_updates import restarted, rolled_back
from swarm_manager.core.alerts.conditions import conditions
from swarm_manager.core.backups.moments import first_start_in_the_way
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import merge_reports

from tests.unit.core.simulated import SimulatedCluster, report, service_spec


def database(image: str = "app:1") -> ServiceSpec:
    spec = service_spec("db", image=image)
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="data", target="/data")
    return spec


def running(spec: ServiceSpec) -> SimulatedCluster:
    cluster = SimulatedCluster("n1")
    cluster.workers["n1"].stuck.add("slow")
    cluster.create(spec)
    cluster.run(10)
    return cluster


def fail_check(cluster: SimulatedCluster, task: Task) -> None:
    news = report(task.id, TASK_STATE_STARTING, "not ready: no answer")
    news.status.unready = True
    news.status.container.pid = 7
    cluster.commit(merge_reports(cluster.snapshot, task.node_id, [news], cluster.now))


def start_slowly(cluster: SimulatedCluster, spec: ServiceSpec) -> Task:
    cluster.set_spec("db", spec)
    cluster.run(10)
    task = next(task for task in cluster.wanted("db") if task.spec.container.image == "slow")
    fail_check(cluster, task)
    cluster.run(3600)
    return task


def wanted_ids(cluster: SimulatedCluster) -> list[str]:
    return [task.id for task in cluster.wanted("db")]


def test_an_update_waits_and_says_why_and_then_goes_on_with_the_dependents() -> None:
    cluster = running(database())
    task = start_slowly(cluster, database("slow"))
    web = service_spec("web")
    web.depends_on.add(service="db", condition=ServiceDependency.CONDITION_HEALTHY)
    cluster.create(web)
    cluster.run(10)
    found = progress(cluster.snapshot, "s-db")
    alerts = conditions(next_picture(Picture(), Moment(cluster.snapshot, now_ns=cluster.now_ns))).values()
    assert found.verdict == ServiceProgress.VERDICT_WAITING
    assert "may be importing" in found.reason
    assert [alert.kind for alert in alerts if "may be importing" in alert.remedy] == ["task_unready"]
    assert not cluster.running("web")
    cluster.workers["n1"].stuck.clear()
    cluster.run(60)
    assert wanted_ids(cluster) == [task.id]
    assert cluster.service("db").update_status.state == UpdateStatus.STATE_COMPLETED
    assert cluster.running("web")


def test_no_fallback_ends_it_on_a_file_server() -> None:
    old, new = database(), database("slow")
    for spec in (old, new):
        spec.task.container.mounts[0].volume_driver_opts["type"] = "nfs"
    cluster = running(old)
    task = start_slowly(cluster, new)
    assert wanted_ids(cluster) == [task.id]
    assert "may be importing" in progress(cluster.snapshot, "s-db").reason


def test_a_failure_in_another_slot_does_not_end_it() -> None:
    cluster = running(service_spec("db", replicas=2))
    spec = database("slow")
    spec.replicated.replicas = spec.update.parallelism = 2
    task = start_slowly(cluster, spec)
    cluster.end_task(next(other for other in cluster.wanted("db") if other.id != task.id))
    cluster.run(60)
    assert cluster.service("db").update_status.failed
    assert task.id in wanted_ids(cluster)


@pytest.mark.parametrize(
    ("config", "state"),
    [
        (UpdateConfig(failure_action=UpdateConfig.FAILURE_ACTION_ROLLBACK), UpdateStatus.STATE_ROLLBACK_COMPLETED),
        (UpdateConfig(only_pauses=True), UpdateStatus.STATE_PAUSED),
    ],
)
def test_a_named_failure_action_acts(config: UpdateConfig, state: int) -> None:
    cluster, spec = running(database()), database("slow")
    spec.update.CopyFrom(config)
    start_slowly(cluster, spec)
    assert cluster.service("db").update_status.state == state


@pytest.mark.parametrize(
    "act",
    [
        lambda cluster: cluster.update("db", image="app:3"),
        lambda cluster: cluster.put(restarted(cluster.service("db"), "ann", cluster.now)),
        lambda cluster: cluster.put(rolled_back(cluster.service("db"), 0, cluster.now)),
    ],
    ids=["deploy", "restart", "rollback"],
)
def test_a_user_can_replace_it(act: Callable[[SimulatedCluster], None]) -> None:
    cluster = running(database())
    task = start_slowly(cluster, database("slow"))
    act(cluster)
    cluster.run(60)
    (successor,) = cluster.wanted("db")
    assert successor.id != task.id
    assert successor.desired_state == TASK_STATE_RUNNING


def test_a_task_that_was_healthy_ends_although_its_daemon_has_forgotten_that() -> None:
    cluster = running(database())
    (task,) = cluster.running("db")
    fail_check(cluster, copy_of(task))
    assert cluster.snapshot.tasks[task.id].status.unhealthy


@pytest.mark.parametrize(
    ("consistency", "waits"), [(BackupPolicy.CONSISTENCY_STOP, True), (BackupPolicy.CONSISTENCY_PAUSE, False)]
)
def test_a_backup_does_not_stop_it(consistency: BackupPolicy.Consistency.ValueType, waits: bool) -> None:
    cluster, series = running(database()), BackupSeries()
    series.spec.annotations.name, series.spec.node_id = "data", "n1"
    series.run.policy.consistency = consistency
    assert not first_start_in_the_way(cluster.snapshot, [series])
    start_slowly(cluster, database("slow"))
    assert bool(first_start_in_the_way(cluster.snapshot, [series])) == waits

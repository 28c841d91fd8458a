"""Outages and reboots: what runs on, in which order the rest starts, and what counts as a failure."""

from collections.abc import Callable
from unittest.mock import Mock

import pytest
from swarm_api.control_pb2 import ServiceProgress, UpdateServiceRequest
from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.objects_pb2 import NodeDescription, Task, TaskStatus, UpdateStatus
from swarm_api.specs_pb2 import ServiceDependency, ServiceSpec
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    RestartPolicy,
    UpdateConfig,
)
from swarm_manager.control.service_updates import restarted
from swarm_manager.control.services import _restart_tasks
from swarm_manager.core import planner
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.status import merge_reports, node_seen

from tests.unit.core.simulated import SimulatedCluster, service_spec

pytestmark = pytest.mark.rest

MODES = ("replicated", "global", "replicated_job", "global_job")


def pinned(name: str, zone: str = "b", mode: str = "replicated") -> ServiceSpec:
    spec = service_spec(name, networks=("net-back",))
    spec.task.placement.constraints.append(f"node.labels.zone=={zone}")
    spec.task.restart.condition = RestartPolicy.CONDITION_ON_FAILURE
    getattr(spec, mode).SetInParent()
    if mode == "replicated_job":
        spec.replicated_job.total_completions = 1
    return spec


def dependent(on: str, condition: ServiceDependency.Condition.ValueType, *, optional: bool = False) -> ServiceSpec:
    spec = pinned("app", "a")
    spec.depends_on.add(service=on, condition=condition, optional=optional)
    return spec


def cluster_with(*specs: ServiceSpec) -> SimulatedCluster:
    cluster = SimulatedCluster()
    cluster.add_node("n1", zone="a")
    cluster.add_node("n2", zone="b")
    cluster.add_network("back")
    for spec in specs:
        cluster.create(spec)
    cluster.run(1)
    return cluster


def report(cluster: SimulatedCluster, task: Task, status: TaskStatus) -> None:
    cluster.workers[task.node_id].states[task.id] = status.state
    reports = [TaskReport(task_id=task.id, status=status)]
    cluster.commit(merge_reports(cluster.snapshot, task.node_id, reports, cluster.now))


def interrupt(cluster: SimulatedCluster, name: str) -> None:
    report(cluster, cluster.running(name)[0], TaskStatus(state=TASK_STATE_FAILED, interrupted=True))


def answer_roll_call(cluster: SimulatedCluster, name: str) -> None:
    for task in cluster.running(name):
        report(cluster, task, TaskStatus(state=TASK_STATE_RUNNING, roll_call_ns=task.roll_call_ns))


def serving(cluster: SimulatedCluster) -> set[str]:
    return {item.endpoint.task_id for item in cluster.workers["n1"].assignments.values() if item.endpoint.serving}


@pytest.mark.parametrize("mode", MODES)
def test_a_task_that_can_move_nowhere_runs_on_when_its_node_returns(mode: str) -> None:
    cluster = cluster_with(pinned("db", mode=mode), pinned("client", "a"))
    [before] = cluster.tasks("db")
    cluster.lose("n2")
    cluster.run(600)
    assert progress(cluster.snapshot, "s-db").running == 0
    assert before.id not in serving(cluster)
    cluster.connect("n2")
    cluster.run(60)
    assert cluster.tasks("db") == [before]
    assert before.id in serving(cluster)


@pytest.mark.parametrize("mode", ["global", "global_job"])
def test_a_global_service_converges_without_a_node_that_is_down(mode: str) -> None:
    cluster = cluster_with(pinned("agent", mode=mode))
    cluster.lose("n2")
    cluster.run()
    assert progress(cluster.snapshot, "s-agent").verdict == ServiceProgress.VERDICT_CONVERGED


@pytest.mark.parametrize("committed", range(4))
def test_a_task_and_its_sidecar_wait_together_and_move_when_a_place_appears(committed: int) -> None:
    cluster = cluster_with(pinned("db"), service_spec("proxy", networks=("service:db",)))
    before = cluster.tasks("proxy")
    for change in (cluster.lose, cluster.connect):
        change("n2")
        cluster.run(10)
    assert cluster.tasks("proxy") == before
    cluster.lose("n2")
    cluster.run(10)
    cluster.add_node("n3", zone="b")
    cluster.plan_and_die(committed)
    cluster.run()
    cluster.connect("n2")
    cluster.run()
    assert cluster.nodes_of("db") == cluster.nodes_of("proxy") == ["n3"]


def test_a_plan_for_something_else_does_not_put_a_stand_in_on_the_returned_node() -> None:
    cluster = cluster_with(pinned("db"))
    cluster.lose("n2")
    cluster.run()
    cluster.connect("n2")
    assert planner.plan(cluster.snapshot, cluster.now, {planner.FREED}, iter(())).changes == []


def stop(cluster: SimulatedCluster) -> None:
    spec = pinned("db", mode=cluster.service("db").spec.WhichOneof("mode") or "")
    if spec.HasField("global"):
        getattr(spec, "global").stopped = True
    else:
        spec.replicated.replicas = 0
    cluster.set_spec("db", spec)


@pytest.mark.parametrize("mode", ["replicated", "global"])
@pytest.mark.parametrize(
    ("change", "images"),
    [
        (lambda cluster: cluster.update("db", image="app:2"), ["app:2"]),
        (lambda cluster: cluster.remove("db"), []),
        (lambda cluster: cluster.set_availability("n2", NODE_AVAILABILITY_DRAIN), []),
        (stop, []),
    ],
)
def test_a_change_during_an_outage_takes_effect(
    mode: str, change: Callable[[SimulatedCluster], None], images: list[str]
) -> None:
    cluster = cluster_with(pinned("db", mode=mode))
    [before] = cluster.tasks("db")
    cluster.lose("n2")
    cluster.run(10)
    change(cluster)
    cluster.run(10)
    assert cluster.snapshot.tasks[before.id].desired_state >= TASK_STATE_SHUTDOWN
    cluster.connect("n2")
    cluster.run(60)
    assert [task.spec.container.image for task in cluster.running("db")] == images


@pytest.mark.parametrize("mode", MODES)
def test_a_task_that_completed_during_an_outage_does_not_run_again(mode: str) -> None:
    cluster = cluster_with(pinned("once", mode=mode))
    [task] = cluster.tasks("once")
    cluster.lose("n2")
    cluster.run(10)
    cluster.workers["n2"].end(task.id, TASK_STATE_COMPLETE)
    cluster.connect("n2")
    cluster.run(60)
    assert [task.status.state for task in cluster.tasks("once")] == [TASK_STATE_COMPLETE]


@pytest.mark.parametrize("optional", [False, True])
@pytest.mark.parametrize("condition", [ServiceDependency.CONDITION_STARTED, ServiceDependency.CONDITION_HEALTHY])
def test_after_a_power_loss_no_task_starts_on_a_stale_status(
    condition: ServiceDependency.Condition.ValueType, optional: bool
) -> None:
    app = dependent("db", condition, optional=optional)
    app.replicated.replicas = 2
    cluster = cluster_with(pinned("db"), app)
    answer_roll_call(cluster, "db")
    answer_roll_call(cluster, "app")
    for left in (1, 0):
        interrupt(cluster, "app")
        cluster.run(60)
        assert len(cluster.running("app")) == left
    interrupt(cluster, "db")
    cluster.plan_until_done()
    assert not any(task.node_id for task in cluster.wanted("app"))
    cluster.run()
    assert len(cluster.running("app")) == 2


def test_a_dependency_that_answers_lets_the_replacement_start() -> None:
    cluster = cluster_with(pinned("db"), dependent("db", ServiceDependency.CONDITION_HEALTHY))
    answer_roll_call(cluster, "db")
    interrupt(cluster, "app")
    cluster.run()
    assert not cluster.running("app")
    answer_roll_call(cluster, "db")
    cluster.run()
    assert cluster.running("app")


def test_a_completed_one_shot_counts_while_its_node_is_down() -> None:
    cluster = cluster_with(pinned("migrate"), dependent("migrate", ServiceDependency.CONDITION_COMPLETED))
    cluster.end_task(cluster.running("migrate")[0], TASK_STATE_COMPLETE)
    cluster.run(1)
    cluster.lose("n2")
    interrupt(cluster, "app")
    cluster.run()
    assert cluster.running("app")
    assert len(cluster.tasks("migrate")) == 1


def test_an_update_does_not_go_on_after_its_migration_was_rolled_back() -> None:
    migrate = pinned("migrate")
    migrate.update.failure_action = UpdateConfig.FAILURE_ACTION_ROLLBACK
    cluster = cluster_with(migrate, dependent("migrate", ServiceDependency.CONDITION_COMPLETED))
    cluster.end_task(cluster.running("migrate")[0], TASK_STATE_COMPLETE)
    cluster.run(60)
    cluster.update("migrate", image="app:2")
    cluster.update("app", image="app:2")
    cluster.run(1)
    cluster.end_task(cluster.running("migrate")[0], TASK_STATE_FAILED)
    cluster.run(60)
    assert not cluster.running("migrate")
    assert [task.spec.container.image for task in cluster.running("app")] == ["app:1"]
    assert "migrate, which failed and was rolled back" in progress(cluster.snapshot, "s-app").reason
    way_out = progress(cluster.snapshot, "s-app").reason
    cluster.put(restarted(cluster.service("migrate"), "ann", cluster.now))
    for image in ("app:1", "app:2"):
        cluster.run(60)
        assert [task.spec.container.image for task in cluster.running("app")] == [image]
        for task in cluster.running("migrate"):
            cluster.end_task(task, TASK_STATE_COMPLETE)
    assert "swarm-cli service restart migrate" in way_out


@pytest.mark.parametrize("mode", MODES)
def test_reboots_neither_use_up_attempts_nor_give_them_back(mode: str) -> None:
    spec = pinned("db", mode=mode)
    spec.task.restart.max_attempts = 1
    cluster = cluster_with(spec)
    cluster.end_task(cluster.running("db")[0])
    cluster.run(60)
    for _ in range(7):
        interrupt(cluster, "db")
        cluster.run(1)
    cluster.end_task(cluster.running("db")[0])
    cluster.run(60)
    assert progress(cluster.snapshot, "s-db").verdict == ServiceProgress.VERDICT_FAILED


@pytest.mark.parametrize(("mode", "good_start"), list(zip(MODES, (0, 13, 13, 0), strict=True)))
def test_many_attempts_are_counted_exactly_with_a_short_history(mode: str, good_start: int) -> None:
    spec = pinned("db", mode=mode)
    spec.task.restart.max_attempts = 15
    spec.task.restart.window.seconds = 300
    cluster = cluster_with(spec)
    for start in range(good_start + 16):
        if start == good_start:
            cluster.run(300)
        if start % 6 == 5:
            interrupt(cluster, "db")
            cluster.run(1)
        cluster.end_task(cluster.running("db")[0])
        cluster.run(61)
        assert len(cluster.snapshot.tasks_of_service("s-db")) <= 11
    assert progress(cluster.snapshot, "s-db").verdict == ServiceProgress.VERDICT_FAILED


def test_a_restart_gives_back_attempts_whose_tasks_were_deleted() -> None:
    spec = pinned("db")
    spec.task.restart.max_attempts = 12
    cluster = cluster_with(spec)

    def crash(times: int) -> None:
        for _ in range(times):
            cluster.end_task(cluster.running("db")[0])
            cluster.run(61)

    crash(3)
    cluster.put(restarted(cluster.service("db"), "ann", cluster.now))
    cluster.run(61)
    crash(12)
    assert cluster.running("db")
    crash(1)
    assert not cluster.running("db")


def test_a_reboot_does_not_fail_an_update() -> None:
    cluster = cluster_with(pinned("db"))
    cluster.update("db", image="app:2")
    cluster.run(1)
    interrupt(cluster, "db")
    cluster.run(60)
    assert cluster.service("db").update_status.state == UpdateStatus.STATE_COMPLETED


@pytest.mark.parametrize("mode", ["global", "global_job"])
@pytest.mark.parametrize("survives", [False, True])
def test_a_global_task_without_restarts_is_back_after_an_outage(mode: str, survives: bool) -> None:
    spec = pinned("agent", mode=mode)
    spec.task.restart.condition = RestartPolicy.CONDITION_NONE
    cluster = cluster_with(spec)
    [before] = cluster.tasks("agent")
    for change in (cluster.lose, cluster.connect):
        change("n2")
        cluster.run(10)
    (answer_roll_call if survives else interrupt)(cluster, "agent")
    cluster.run(60)
    [after] = cluster.running("agent")
    assert (after.id == before.id) == survives
    cluster.end_task(after)
    cluster.run(60)
    assert not cluster.running("agent")


@pytest.mark.parametrize("stands_in", [False, True])
def test_a_restart_of_one_task_during_an_outage_takes_effect(monkeypatch: pytest.MonkeyPatch, stands_in: bool) -> None:
    monkeypatch.setattr("swarm_manager.control.services.require", Mock())
    monkeypatch.setattr("swarm_manager.control.services.find", lambda view, _, task_id: view.tasks[task_id])
    cluster = cluster_with(pinned("db"))
    [before] = cluster.tasks("db")
    cluster.lose("n2")
    cluster.run(10)
    chosen = [task.id for task in cluster.wanted("db") if task.stands_in == stands_in]
    request = UpdateServiceRequest(command=UpdateServiceRequest.COMMAND_RESTART, task_ids=chosen)
    _restart_tasks(cluster.snapshot, Mock(follow=cluster.put), cluster.service("db"), request)
    cluster.run(10)
    cluster.connect("n2")
    cluster.run(60)
    [after] = cluster.running("db")
    assert after.id != before.id


def test_a_dependency_that_is_starting_has_started_at_first_and_after_a_reboot() -> None:
    cluster = cluster_with()
    cluster.workers["n2"].stuck.add("app:1")
    cluster.create(pinned("db"))
    cluster.create(dependent("db", ServiceDependency.CONDITION_STARTED))
    for _ in range(2):
        cluster.workers["n2"].hangs = True
        cluster.run(10)
        assert not cluster.running("app")
        cluster.workers["n2"].hangs = False
        cluster.run(10)
        assert (len(cluster.running("db")), len(cluster.running("app"))) == (0, 1)
        for task in cluster.wanted("db") + cluster.wanted("app"):
            report(cluster, task, TaskStatus(state=TASK_STATE_FAILED, interrupted=True))


def boot(cluster: SimulatedCluster, node_id: str, boot_id: str) -> None:
    description = NodeDescription()
    description.CopyFrom(cluster.snapshot.nodes[node_id].description)
    description.boot_id = boot_id
    cluster.commit(node_seen(cluster.snapshot, node_id, description, "", cluster.now))


@pytest.mark.parametrize(("boot_id", "running"), [("first", 1), ("second", 0)])
def test_a_task_assigned_just_before_a_power_loss_waits_again(boot_id: str, running: int) -> None:
    cluster = cluster_with(pinned("db"))
    cluster.add_node("n3", zone="a")
    boot(cluster, "n1", "first")
    answer_roll_call(cluster, "db")
    cluster.workers["n1"].hangs = cluster.workers["n3"].hangs = True
    app = dependent("db", ServiceDependency.CONDITION_HEALTHY)
    getattr(app, "global").SetInParent()
    cluster.create(app)
    cluster.run(10)
    boot(cluster, "n1", boot_id)
    cluster.workers["n1"].hangs = False
    cluster.run(10)
    assert len(cluster.running("app")) == running
    interrupt(cluster, "db")
    cluster.run(10)
    assert cluster.nodes_of("app") == ["n1"]

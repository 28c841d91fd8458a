"""The disruption budget in the planner."""

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.ids import new_id
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    NODE_AVAILABILITY_MAINTENANCE,
    TASK_STATE_SHUTDOWN,
    Mount,
    UpdateConfig,
)
from swarm_manager.control.service_updates import past_budget, restarted
from swarm_manager.core import planner
from swarm_manager.core.orchestrate.slots.budget import blocked, charged, unavailable
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.overview.service_problems import service_problems
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec


def members(budget=1, *, has_data=True, **update):
    cluster = SimulatedCluster("n1", "n2", "n3")
    spec = service_spec("db", replicas=3)
    spec.max_unavailable = budget
    spec.update.CopyFrom(UpdateConfig(**update))
    if has_data:
        spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="data", target="/data", per_replica=True)
    cluster.create(spec)
    cluster.run(10)
    return cluster


def release(cluster):
    spec = copy_of(cluster.service("db").spec)
    spec.task.container.image = "app:2"
    cluster.set_spec("db", spec)


def updated(cluster):
    return sorted(task.slot for task in cluster.wanted("db") if task.spec.container.image == "app:2")


def prepare_successors(cluster):
    """The next plan can stop the old tasks."""
    cluster.plan_until_done()
    while cluster.step_workers():
        pass


def member(cluster, slot):
    return next(task for task in cluster.wanted("db") if task.slot == slot)


@pytest.mark.parametrize(("budget", "at_once"), [(0, 3), (1, 1), (2, 2), (5, 3)])
def test_the_budget_limits_an_update_of_all_at_once(budget, at_once):
    cluster = members(budget)
    release(cluster)
    prepare_successors(cluster)
    cluster.plan_until_done()
    assert len(cluster.running("db")) == 3 - at_once
    assert not cluster.service("db").update_status.blocked_by
    cluster.run(10)
    assert updated(cluster) == [1, 2, 3]


@pytest.mark.parametrize("parallelism", [0, 1])
@pytest.mark.parametrize("way_on", ["return", "force"])
def test_an_update_replaces_what_is_down_and_then_says_why_it_waits(parallelism, way_on):
    cluster = members(parallelism=parallelism, failure_action=UpdateConfig.FAILURE_ACTION_ROLLBACK)
    node_id = member(cluster, 3).node_id
    cluster.lose(node_id)
    release(cluster)
    cluster.run(600)
    service = cluster.service("db")
    found = progress(cluster.snapshot, service.id)
    assert (updated(cluster), found.verdict) == ([3], found.VERDICT_WAITING)
    assert f"allows 1 unavailable task, and task 3 is on node {node_id}, which is down" in found.reason
    assert [problem.kind for problem in service_problems(cluster.snapshot, service, found, [], 0)] == ["update_blocked"]
    if way_on == "force":
        cluster.put(past_budget(cluster.snapshot, service, cluster.now))
    else:
        cluster.connect(node_id)
    cluster.run(10)
    assert updated(cluster) == [1, 2, 3]
    assert not cluster.service("db").update_status.blocked_by


def test_a_forced_update_still_waits_for_what_it_has_stopped_itself():
    cluster = members(parallelism=1)
    cluster.lose(member(cluster, 3).node_id)
    for worker in cluster.workers.values():
        worker.stuck.add("app:2")
    release(cluster)
    cluster.run(10)
    cluster.put(past_budget(cluster.snapshot, cluster.service("db"), cluster.now))
    cluster.run(10)
    assert updated(cluster) == [1, 3]


def test_a_task_in_maintenance_counts_but_is_not_free_to_stop():
    cluster = members()
    first = member(cluster, 1)
    cluster.set_availability(first.node_id, NODE_AVAILABILITY_MAINTENANCE)
    assert str(blocked(cluster.snapshot, [member(cluster, 2)])).endswith("which is in maintenance")
    assert not blocked(cluster.snapshot, [first])
    cluster.end_task(member(cluster, 2))
    cluster.step_workers()
    assert blocked(cluster.snapshot, [first])


def test_two_decisions_on_one_snapshot_conflict():
    cluster = members(parallelism=1, delay={"seconds": 30})
    release(cluster)
    cluster.run(1)
    cluster.now_ns += 60 * 10**9
    prepare_successors(cluster)
    plan = planner.plan(cluster.snapshot, cluster.now, planner.ALL, iter(new_id, ""))
    stopping = copy_of(member(cluster, 3))
    assert not blocked(cluster.snapshot, [stopping])
    stopping.desired_state = TASK_STATE_SHUTDOWN
    cluster.put(stopping, *charged(cluster.snapshot, [stopping]))
    assert cluster.propose(plan.changes).stale


@pytest.mark.parametrize("order", UpdateConfig.Order.values())
def test_a_partner_keeps_the_budget_of_its_sidecar(order):
    cluster = members(0, has_data=False, order=order)
    sidecar = service_spec("agent", replicas=3, networks=("service:db",))
    sidecar.max_unavailable = 1
    cluster.create(sidecar)
    cluster.run(10)
    release(cluster)
    while cluster.plan() | cluster.step_workers():
        assert len(unavailable(cluster.snapshot, cluster.service("agent"))) <= 1
    assert [task.spec.container.image for task in cluster.running("db")] == ["app:2"] * 3


def test_only_a_slot_that_a_backup_holds_is_worth_a_longer_wait():
    cluster = members()
    first = member(cluster, 1)
    cluster.set_ready(first, is_ready=False)
    assert not blocked(cluster.snapshot, [member(cluster, 2)]).awaits_backup
    copy = {"annotations": {"name": "data"}, "node_id": first.node_id}
    cluster.put(BackupSeries(id="series", spec=copy, run={"holds_tasks": True}))
    assert blocked(cluster.snapshot, [member(cluster, 2)]).awaits_backup


def test_another_budget_replaces_no_task():
    cluster = members()
    before = cluster.wanted("db")
    spec = copy_of(cluster.service("db").spec)
    spec.max_unavailable = 2
    cluster.set_spec("db", spec)
    cluster.run(10)
    assert cluster.wanted("db") == before


def test_a_crash_does_not_shorten_the_delay_of_any_service():
    cluster = members(0, parallelism=1, delay={"seconds": 90})
    release(cluster)
    cluster.run(10)
    cluster.end_task(member(cluster, 1))
    cluster.run(70)
    assert updated(cluster) == [1]
    cluster.run(20)
    assert updated(cluster) == [1, 2]


@pytest.mark.parametrize("cause", ["user", "dependency"])
def test_a_later_restart_does_not_inherit_the_force_of_an_update(cause):
    """The forced update stays open for as long as the member is down."""
    cluster = members()
    cluster.create(service_spec("vault"))
    spec = copy_of(cluster.service("db").spec)
    spec.depends_on.add(service="vault", restart=True)
    cluster.set_spec("db", spec)
    cluster.lose(member(cluster, 3).node_id)
    release(cluster)
    cluster.run(10)
    cluster.put(past_budget(cluster.snapshot, cluster.service("db"), cluster.now))
    cluster.run(600)
    assert updated(cluster) == [1, 2, 3]
    serving = [task.id for task in cluster.running("db")]
    if cause == "user":
        cluster.put(restarted(cluster.service("db"), "ann", cluster.now))
    else:
        cluster.update("vault", image="app:2")
    cluster.run(600)
    assert [task.id for task in cluster.running("db")] == serving
    assert cluster.service("db").update_status.blocked_by


@pytest.mark.parametrize("unready", [0, 1])
def test_a_fix_within_the_start_period_reaches_all_members_that_wait_for_each_other(unready):
    cluster = SimulatedCluster("n1")
    cluster.workers["n1"].stuck = {"app:1", "app:2"}
    spec = service_spec("db", replicas=3)
    spec.task.container.healthcheck.readiness = True
    cluster.create(spec)
    cluster.run(60)
    for task in cluster.wanted("db")[:unready]:
        cluster.set_ready(task, is_ready=False)
    release(cluster)
    cluster.run(1)
    assert updated(cluster) == [1, 2, 3]


def test_a_global_task_counts_from_the_moment_of_its_drain():
    """The planner will stop it without asking again."""
    cluster = SimulatedCluster("n1", "n2")
    spec = service_spec("db")
    spec.max_unavailable = 1
    getattr(spec, "global").SetInParent()
    cluster.create(spec)
    cluster.run(10)
    first, second = cluster.running("db")
    cluster.set_availability(first.node_id, NODE_AVAILABILITY_DRAIN)
    assert blocked(cluster.snapshot, [second])


def test_a_plan_charges_a_sidecar_that_it_leaves_for_later():
    cluster = members(0)
    sidecar = service_spec("agent", replicas=3, networks=("service:db",))
    sidecar.max_unavailable = 1
    cluster.create(sidecar)
    cluster.run(10)
    release(cluster)
    prepare_successors(cluster)
    plan = planner.plan(cluster.snapshot, cluster.now, planner.ALL, iter(new_id, ""), covers=lambda key: key == "s-db")
    cluster.put(*charged(cluster.snapshot, cluster.running("agent")[-1:]))
    assert cluster.propose(plan.changes).stale

"""Evictions take turns within a disruption budget, and two changes cannot spend the same allowance."""

import pytest
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_ACTIVE,
    NODE_AVAILABILITY_DRAIN,
    NODE_AVAILABILITY_MAINTENANCE,
    Mount,
    NodeAvailability,
)
from swarm_manager.control.checks.node_budget_checks import review
from swarm_manager.core.node_changes.budgets import blockers, delays, evicted_ids
from swarm_manager.core.node_changes.drain import drain_verdict
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Conflict

from tests.unit.core.simulated import SimulatedCluster, service_spec
from tests.unit.core.test_node_changes import all_on_n1, change, mounting


def budgeted(spec: ServiceSpec) -> ServiceSpec:
    spec.replicated.replicas = 3
    spec.max_unavailable = 1
    return spec


def database() -> ServiceSpec:
    return budgeted(mounting("db", "data-{{.Task.Slot}}"))


def on_shared_storage() -> ServiceSpec:
    """Its tasks can move, but each stops before its successor starts."""
    spec = budgeted(service_spec("db"))
    spec.task.container.mounts.add(type=Mount.TYPE_BIND, source="/srv/db", target="/data")
    return spec


def spread(*specs: ServiceSpec) -> SimulatedCluster:
    cluster = SimulatedCluster("n1", "n2", "n3")
    for spec in specs:
        cluster.create(spec)
    cluster.run()
    return cluster


@pytest.mark.parametrize(
    "specs",
    [
        [on_shared_storage()],
        [budgeted(service_spec("db"))],
        [service_spec("vpn", replicas=3), budgeted(service_spec("db", networks=("service:vpn",)))],
    ],
    ids=["stop first", "start first", "sidecar"],
)
def test_tasks_that_can_move_leave_within_the_budget(specs: list[ServiceSpec]) -> None:
    cluster = all_on_n1(*specs)
    assert not blockers(cluster.snapshot, change(cluster, "n1"))
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    while cluster.plan() or cluster.step_workers():
        assert len({task.slot for task in cluster.running("db")}) >= 2
    assert len(cluster.running("db")) == 3 and "n1" not in cluster.nodes_of("db")


def test_a_waiting_drain_says_why_and_can_be_forced() -> None:
    cluster = all_on_n1(on_shared_storage())
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    while len(cluster.running("db")) == 3:  # none stops before its successor is prepared
        assert cluster.plan() or cluster.step_workers()
    assert "db.2 (The budget of db allows 1" in drain_verdict(cluster.snapshot, "n1", bool).reason
    node = change(cluster, "n1")["n1"]
    node.forced_task_ids.extend(evicted_ids(cluster.snapshot, node))
    cluster.put(node)
    cluster.plan()
    assert all(task.node_id != "n1" for task in cluster.wanted("db"))


def test_a_drain_that_cannot_begin_is_announced() -> None:
    cluster = spread(on_shared_storage())
    assert not delays(cluster.snapshot, change(cluster, "n1"), bool)
    cluster.set_availability("n2", NODE_AVAILABILITY_MAINTENANCE)
    [sentence] = delays(cluster.snapshot, change(cluster, "n1"), bool)
    assert "n2, which is in maintenance" in sentence
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    cluster.run(60)
    assert "n1" in cluster.nodes_of("db")
    cluster.set_availability("n2", NODE_AVAILABILITY_ACTIVE)
    cluster.run(60)
    assert "n1" not in cluster.nodes_of("db")


def test_a_member_stays_with_its_sidecar_if_another_fails_after_the_drain_was_accepted() -> None:
    proxy = mounting("proxy", "cache-{{.Task.Slot}}")
    proxy.MergeFrom(service_spec("proxy", replicas=3, networks=("service:db",)))
    cluster = spread(database(), proxy)
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    cluster.lose("n2")
    cluster.run(10)
    assert sorted(cluster.nodes_of("db")) == sorted(cluster.nodes_of("proxy")) == ["n1", "n3"]
    cluster.connect("n2")
    cluster.run(60)
    assert sorted(cluster.nodes_of("db")) == sorted(cluster.nodes_of("proxy")) == ["n2", "n3"]


@pytest.mark.parametrize("is_global", [False, True])
@pytest.mark.parametrize("availability", [NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE])
def test_of_two_changes_at_once_only_one_is_made(availability: NodeAvailability.ValueType, is_global: bool) -> None:
    spec = database()
    if is_global:
        getattr(spec, "global").SetInParent()
    cluster = spread(spec)
    first, second = ChangeSetBuilder(), ChangeSetBuilder()
    for node_id, changes in (("n1", first), ("n2", second)):
        changes.update(change(cluster, node_id, to=availability)[node_id])
        review(cluster.snapshot, changes)
    cluster.commit(list(first.change_set.changes))
    assert isinstance(cluster.propose(list(second.change_set.changes)), Conflict)
    assert blockers(cluster.snapshot, change(cluster, "n2", to=availability))  # before the planner has stopped any
    cluster.run(60)
    assert blockers(cluster.snapshot, change(cluster, "n2", to=availability))


def test_a_budget_that_the_user_may_not_see_counts_without_its_name() -> None:
    cluster = spread(database())
    [sentence] = blockers(cluster.snapshot, change(cluster, "n1", "n2"), lambda _: False)
    assert "db" not in sentence

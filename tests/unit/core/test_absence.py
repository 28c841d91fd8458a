"""Nodes that are away on purpose keep their tasks, for a time."""

import pytest
from swarm_api.defaults import MAINTENANCE_GRACE_S, RESTART_GRACE_S
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE
from swarm_manager.core.cluster import absence

from tests.unit.core.simulated import SimulatedCluster, service_spec


@pytest.fixture
def cluster() -> SimulatedCluster:
    made = SimulatedCluster("n1", "n2")
    made.create(service_spec("web", replicas=2))
    made.run()
    return made


def power_off_for_maintenance(cluster: SimulatedCluster) -> None:
    cluster.set_availability("n2", NODE_AVAILABILITY_MAINTENANCE)
    cluster.cut_off.add("n2")
    cluster.commit(absence.silent(cluster.snapshot, cluster.snapshot.nodes["n2"], cluster.now))
    cluster.run(MAINTENANCE_GRACE_S - 1)
    assert absence.overdue(cluster.snapshot, cluster.snapshot.nodes["n2"], cluster.now) == []
    assert cluster.nodes_of("web") == ["n1"]


def test_a_node_whose_daemon_restarts_gets_no_new_tasks_and_is_excused_for_a_time(cluster: SimulatedCluster) -> None:
    cluster.commit(absence.announced(cluster.snapshot, "n2", cluster.now))
    cluster.update("web", replicas=4)
    cluster.run(RESTART_GRACE_S - 1)
    assert cluster.nodes_of("web") == ["n1", "n1", "n1", "n2"]
    assert absence.is_excused(cluster.snapshot.nodes["n2"], cluster.now)
    cluster.run(1)
    assert not absence.is_excused(cluster.snapshot.nodes["n2"], cluster.now)


def test_a_crash_after_a_restart_is_not_excused(cluster: SimulatedCluster) -> None:
    cluster.commit(absence.announced(cluster.snapshot, "n2", cluster.now))
    cluster.connect("n2")
    assert not absence.is_excused(cluster.snapshot.nodes["n2"], cluster.now)


def test_after_a_reboot_a_node_in_maintenance_has_its_own_tasks_and_no_others(cluster: SimulatedCluster) -> None:
    everywhere = service_spec("agent")
    getattr(everywhere, "global").SetInParent()
    cluster.create(everywhere)
    cluster.run()
    power_off_for_maintenance(cluster)
    cluster.connect("n2")
    for task in list(cluster.snapshot.tasks_on_node("n2").values()):
        cluster.end_task(task)
    cluster.update("web", replicas=4)
    cluster.run(60)
    assert (cluster.nodes_of("web"), cluster.nodes_of("agent")) == (["n1", "n1", "n1", "n2"], ["n1", "n2"])


def test_tasks_stop_waiting_at_the_end_of_the_grace_period(cluster: SimulatedCluster) -> None:
    power_off_for_maintenance(cluster)
    cluster.run(1)
    cluster.commit(absence.overdue(cluster.snapshot, cluster.snapshot.nodes["n2"], cluster.now))
    cluster.run()
    assert cluster.nodes_of("web") == ["n1", "n1"]


def test_tasks_stop_waiting_when_the_operator_gives_the_node_up(cluster: SimulatedCluster) -> None:
    power_off_for_maintenance(cluster)
    cluster.set_availability("n2", NODE_AVAILABILITY_DRAIN)
    cluster.run()
    assert cluster.nodes_of("web") == ["n1", "n1"]

"""Nodes that are away on purpose keep their tasks, for a time."""

import pytest
from swarm_api.defaults import MAINTENANCE_GRACE_S, RESTART_GRACE_S
from swarm_api.objects_pb2 import UpdateStatus
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE
from swarm_manager.core.cluster import absence
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import node_seen

from tests.unit.core.simulated import SimulatedCluster, service_spec

pytestmark = pytest.mark.long


@pytest.fixture
def cluster() -> SimulatedCluster:
    made = SimulatedCluster("n1", "n2")
    made.create(service_spec("web", replicas=2))
    made.run()
    return made


def power_off_for_maintenance(cluster: SimulatedCluster, node_id: str = "n2") -> None:
    cluster.set_availability(node_id, NODE_AVAILABILITY_MAINTENANCE)
    cluster.cut_off.add(node_id)
    cluster.commit(absence.silent(cluster.snapshot, cluster.snapshot.nodes[node_id], cluster.now))
    cluster.run(MAINTENANCE_GRACE_S - 1)
    assert absence.overdue(cluster.snapshot, cluster.snapshot.nodes[node_id], cluster.now) == []
    assert len(cluster.running("web")) == 1


def create_global(cluster: SimulatedCluster, name: str) -> None:
    everywhere = service_spec(name)
    getattr(everywhere, "global").SetInParent()
    cluster.create(everywhere)
    cluster.run()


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
    create_global(cluster, "agent")
    power_off_for_maintenance(cluster)
    cluster.connect("n2")
    for task in list(cluster.snapshot.tasks_on_node("n2").values()):
        cluster.end_task(task)
    cluster.update("web", replicas=4)
    cluster.run(60)
    assert (cluster.nodes_of("web"), cluster.nodes_of("agent")) == (["n1", "n1", "n1", "n2"], ["n1", "n2"])


@pytest.mark.parametrize(("in_maintenance", "places"), [(False, ["n1", "n1"]), (True, ["n1", "n2"])])
def test_a_node_that_shuts_down_gets_replacements_only_in_maintenance(
    cluster: SimulatedCluster, in_maintenance: bool, places: list[str]
) -> None:
    if in_maintenance:
        cluster.set_availability("n2", NODE_AVAILABILITY_MAINTENANCE)
    description = copy_of(cluster.snapshot.nodes["n2"]).description
    description.shutting_down = True
    cluster.commit(node_seen(cluster.snapshot, "n2", description, "", cluster.now))
    (task,) = cluster.snapshot.tasks_on_node("n2").values()
    cluster.end_task(task)
    cluster.run(60)
    assert cluster.nodes_of("web") == places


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


@pytest.mark.parametrize("away", ["n1", "n2"])
@pytest.mark.parametrize("change", [{"replicas": 1}, {"image": "app:2"}])
def test_a_task_that_waits_for_its_node_goes_before_one_that_serves(
    cluster: SimulatedCluster, away: str, change: dict[str, object]
) -> None:
    power_off_for_maintenance(cluster, away)
    serving = cluster.running("web")
    cluster.update("web", **change)
    cluster.plan_until_done()
    assert cluster.running("web") == serving


def test_the_update_of_a_global_service_passes_a_node_that_is_down(cluster: SimulatedCluster) -> None:
    create_global(cluster, "agent")
    power_off_for_maintenance(cluster, "n1")
    cluster.update("agent", image="app:2")
    cluster.run(60)
    assert [task.spec.container.image for task in cluster.running("agent")] == ["app:2"]
    assert cluster.service("agent").update_status.state == UpdateStatus.STATE_COMPLETED
    cluster.connect("n1")
    cluster.run(60)
    assert [task.spec.container.image for task in cluster.running("agent")] == ["app:2", "app:2"]


def test_a_sidecar_does_not_wait_for_a_node_that_its_partner_has_left(cluster: SimulatedCluster) -> None:
    cluster.create(service_spec("proxy", replicas=2, networks=("service:web",)))
    cluster.run()
    power_off_for_maintenance(cluster)
    cluster.update("web", image="app:2")
    cluster.run(60)
    assert cluster.nodes_of("proxy") == cluster.nodes_of("web") == ["n1", "n1"]

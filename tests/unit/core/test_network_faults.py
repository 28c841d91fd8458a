"""Tasks keep away from nodes whose networking does not work for them, unless no other node can take them."""

import pytest
from swarm_api.objects_pb2 import NetworkFaults
from swarm_api.types_pb2 import PortConfig
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import node_seen

from tests.unit.core.simulated import SimulatedCluster, service_spec
from tests.unit.core.test_events import event_texts

RULES_LOST = NetworkFaults(engine_rules_lost=True)


def report(cluster: SimulatedCluster, node_id: str, faults: NetworkFaults) -> None:
    description = copy_of(cluster.snapshot.nodes[node_id].description)
    description.network_faults.CopyFrom(faults)
    cluster.commit(node_seen(cluster.snapshot, node_id, description, "", cluster.now))


def with_host_port(replicas: int) -> SimulatedCluster:
    cluster = SimulatedCluster("n1", "n2")
    spec = service_spec("web", replicas=replicas)
    spec.endpoint.ports.add(target_port=80, published_port=80, publish_mode=PortConfig.PUBLISH_MODE_HOST)
    cluster.create(spec)
    cluster.run()
    return cluster


def test_a_task_that_waits_for_its_network_moves_and_one_that_runs_stays() -> None:
    cluster = SimulatedCluster("n1", "n2")
    network = cluster.add_network("back")
    cluster.create(service_spec("old", replicas=2, networks=(network,)))
    cluster.run()
    cluster.create(service_spec("new", replicas=2, networks=(network,)))
    cluster.plan_until_done()
    report(cluster, "n1", NetworkFaults(network_ids=[network]))
    cluster.create(service_spec("other", replicas=2))
    cluster.run(30)
    assert cluster.nodes_of("new") == ["n2", "n2"]
    assert cluster.nodes_of("old") == cluster.nodes_of("other") == ["n1", "n2"]


def test_a_task_whose_host_port_is_dead_moves() -> None:
    cluster = with_host_port(1)
    assert cluster.nodes_of("web") == ["n1"]
    report(cluster, "n1", RULES_LOST)
    cluster.run(30)
    assert cluster.nodes_of("web") == ["n2"]
    assert any("which leaves: its node has a network problem" in sentence for sentence in event_texts(cluster.snapshot))
    assert [task.evades_network_fault for task in cluster.running("web")] == [True]


def test_a_task_stays_when_the_other_nodes_are_full() -> None:
    cluster = with_host_port(2)
    before = cluster.tasks("web")
    report(cluster, "n1", RULES_LOST)
    cluster.run(30)
    assert cluster.tasks("web") == before


def test_one_free_node_moves_one_task() -> None:
    cluster = with_host_port(2)
    for node_id in ("n1", "n2"):
        report(cluster, node_id, RULES_LOST)
    cluster.add_node("n3")
    cluster.run(30)
    assert (len(cluster.tasks("web")), cluster.nodes_of("web")) == (3, ["n2", "n3"])


def test_a_fault_of_all_nodes_stops_nothing() -> None:
    cluster = with_host_port(1)
    for node_id in ("n1", "n2"):
        report(cluster, node_id, RULES_LOST)
    cluster.update("web", replicas=2)
    cluster.run(30)
    assert len(cluster.tasks("web")) == len(cluster.running("web")) == 2


def test_a_task_moves_as_soon_as_another_node_is_repaired() -> None:
    cluster = with_host_port(1)
    for node_id in ("n1", "n2"):
        report(cluster, node_id, RULES_LOST)
    cluster.run(30)
    report(cluster, "n2", NetworkFaults())
    cluster.run(30)
    assert cluster.nodes_of("web") == ["n2"]


def test_a_node_whose_kernel_fails_the_trial_keeps_its_tasks_and_gets_no_new_ones_until_it_passes() -> None:
    def report_kernel(error: str) -> None:
        description = copy_of(cluster.snapshot.nodes["n1"].description)
        description.kernel_error = error
        cluster.commit(node_seen(cluster.snapshot, "n1", description, "", cluster.now))

    cluster = with_host_port(2)
    before = cluster.tasks("web")
    report_kernel("No vxlan.")
    cluster.create(service_spec("new", replicas=2))
    cluster.run(600)
    assert cluster.tasks("web") == before
    assert cluster.nodes_of("new") == ["n2", "n2"]
    report_kernel("")
    cluster.create(service_spec("later", replicas=2))
    cluster.run()
    assert "n1" in cluster.nodes_of("later")


@pytest.mark.parametrize(("mode", "nodes"), [("none", ["n1"]), ("host", ["n1"]), ("bridge", [])])
def test_such_a_node_is_the_last_resort_of_a_task_that_needs_no_network(mode: str, nodes: list[str]) -> None:
    cluster = SimulatedCluster("n1", "n2")
    description = copy_of(cluster.snapshot.nodes["n1"].description)
    description.kernel_error = "No vxlan."
    cluster.commit(node_seen(cluster.snapshot, "n1", description, "", cluster.now))
    tied = service_spec("tied", networks=(mode,))
    tied.task.placement.constraints.append("node.id==n1")
    cluster.create(tied)
    cluster.create(service_spec("free", replicas=3, networks=(mode,)))
    cluster.run(30)
    assert [task.node_id for task in cluster.running("tied")] == nodes
    assert cluster.nodes_of("free") == ["n2", "n2", "n2"]

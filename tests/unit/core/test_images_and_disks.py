"""Placement knows which nodes have an image, and which have no room."""

from typing import Any

from swarm_api.objects_pb2 import NodeDescription
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import node_seen

from tests.unit.core.simulated import SimulatedCluster, service_spec


def report(cluster: SimulatedCluster, node_id: str, **fields: Any) -> None:
    description = copy_of(cluster.snapshot.nodes[node_id].description)
    description.ClearField("disk")
    description.MergeFrom(NodeDescription(**fields))
    cluster.commit(node_seen(cluster.snapshot, node_id, description, "", cluster.now))


def test_a_node_with_the_image_is_preferred_only_where_loads_are_equal() -> None:
    cluster = SimulatedCluster("n1", "n2", "n3")
    report(cluster, "n2", images=[{"names": ["shop:latest"]}])
    for name in ("first", "second"):
        spec = service_spec(name, replicas=1)
        spec.task.container.image = "shop"
        cluster.create(spec)
        cluster.run()
    assert (cluster.nodes_of("first"), cluster.nodes_of("second")) == (["n2"], ["n1"])


def test_a_full_disk_keeps_its_tasks_and_gets_no_others_until_it_has_room() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("old", replicas=1))
    cluster.run()
    report(cluster, "n1", disk={"is_full": True})
    cluster.create(service_spec("new", replicas=1))
    cluster.run(30)
    assert [task.status.err for task in cluster.tasks("new")] == ["No suitable node: 1 node has a full disk."]
    assert cluster.nodes_of("old") == ["n1"]
    report(cluster, "n1")
    cluster.run()
    assert cluster.nodes_of("new") == ["n1"]

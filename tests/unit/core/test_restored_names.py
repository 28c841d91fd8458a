"""Which machines get the names and labels of a restored cluster's nodes."""

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node, NodeDescription, Restoration
from swarm_manager.core.cluster.reset import ClusterReset, reset_cluster
from swarm_manager.core.state.node_names import REPLACEABLE_S
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import node_seen
from swarm_manager.core.state.times import SECOND_NS

from tests.unit.core.simulated import SimulatedCluster

LABELS = {"disk": "ssd"}


def restored_state(cluster):
    restoration = Restoration(epoch=7, restored_at=cluster.now, taken_at=cluster.now, nodes_due=cluster.now)
    restoration.nodes_due.seconds += 300
    return reset_cluster(cluster.snapshot, ClusterReset(Node(id="sole"), cluster.snapshot.index + 1, restoration))


def restored(**spec):
    cluster = SimulatedCluster("n1")
    node = copy_of(cluster.snapshot.nodes["n1"])
    node.MergeFrom(Node(spec=spec))
    node.spec.annotations.labels.update(LABELS)
    cluster.put(node)
    cluster.snapshot = restored_state(cluster)
    return cluster


def connect(cluster, node_id):
    """Connect a machine that calls itself n1."""
    if node_id not in cluster.snapshot.nodes:
        cluster.put(Node(id=node_id))
    cluster.commit(node_seen(cluster.snapshot, node_id, NodeDescription(hostname="n1"), "", cluster.now))
    return shown(cluster, node_id)


def shown(cluster, node_id):
    node = cluster.snapshot.nodes[node_id]
    return node_name(node), dict(node.spec.annotations.labels)


@pytest.mark.parametrize(
    ("spec", "name"), [({}, "n1"), ({"hostname": "db1"}, "db1"), ({"annotations": {"name": "main"}}, "main")]
)
def test_the_first_namesake_stands_in_until_the_old_node_is_back(spec, name):
    cluster = restored(**spec)
    assert connect(cluster, "sole") == (name, LABELS)
    assert cluster.snapshot.node_is_gone("n1")
    assert connect(cluster, "late")[1] == {}
    assert connect(cluster, "n1") == (name, LABELS)
    assert shown(cluster, "sole") == ("n1-sole", {})


def test_a_node_that_has_rejoined_keeps_all():
    cluster = restored()
    connect(cluster, "n1")
    assert connect(cluster, "new") == ("n1-new", {})


def test_names_are_free_only_for_a_day():
    cluster = restored()
    cluster.now_ns += (REPLACEABLE_S + 1) * SECOND_NS
    assert connect(cluster, "new") == ("n1-new", {})


def test_the_name_stays_with_the_restored_data():
    cluster = restored()
    connect(cluster, "new")
    cluster.put(BackupSeries(id="s", spec={"node_id": "new"}, restore={"id": "r", "ended_s": 1}))
    assert connect(cluster, "n1")[0] == "n1-n1"
    assert shown(cluster, "new") == ("n1", LABELS)

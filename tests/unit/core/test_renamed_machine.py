"""Templates keep a machine's accepted host name."""

from swarm_api.kinds import name_of
from swarm_api.spec.templates import expand, values_of
from swarm_api.types_pb2 import TASK_STATE_RUNNING, Mount
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec

SOURCE = "data-{{.Node.Hostname}}"


def renamed_and_updated():
    """Return a cluster whose machine was renamed under a database, and the database's next task."""
    cluster, spec = SimulatedCluster("n1"), service_spec("db", replicas=1)
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=SOURCE, target="/d")
    cluster.create(spec)
    cluster.run(10)
    node = copy_of(cluster.snapshot.nodes["n1"])
    node.accepted.hostname = "n1"
    node.description.hostname = "fresh"
    (service,) = map(copy_of, cluster.snapshot.services.values())
    service.spec.task.force_update += 1
    cluster.put(node, service)
    cluster.run(60)
    (task,) = (task for task in cluster.wanted("db") if task.spec.force_update)
    return cluster, task


def test_a_service_keeps_its_volume_on_both_sides():
    cluster, task = renamed_and_updated()
    assert task.status.state == TASK_STATE_RUNNING
    assert list(map(name_of, cluster.snapshot.volumes.values())) == ["data-n1"]
    (sent,) = (sent for sent in cluster.workers["n1"].tasks() if sent.id == task.id)
    assert expand(SOURCE, values_of(sent, "n1", cluster.snapshot.nodes["n1"].description)) == "data-n1"

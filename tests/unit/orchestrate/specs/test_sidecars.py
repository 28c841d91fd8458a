"""Services that share the network of another one: where their tasks are, when they start, and what replaces them."""

import pytest
from swarm_api.objects_pb2 import Task
from swarm_api.spec.networks import sharing
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import NodeAvailability, TaskState, UpdateConfig

from tests.unit.core.simulated import SimulatedCluster, service_spec


def sidecar(replicas: int = 1) -> ServiceSpec:
    spec = service_spec("side", replicas=replicas)
    spec.task.networks.add(target=sharing("db"))
    return spec


def pairs(cluster: SimulatedCluster) -> list[tuple[str, str]]:
    """The tasks that the sidecar's share the network of, with those that should be: the running ones of its partner."""
    partners = {task.slot or task.node_id: task for task in cluster.running("db")}

    def partner(task: Task) -> Task:
        found = partners[task.slot or task.node_id]
        assert found.node_id == task.node_id
        return found

    return [(task.shares_network_of, partner(task).id) for task in cluster.running("side")]


def check_pairs(cluster: SimulatedCluster, count: int) -> None:
    found = pairs(cluster)
    assert len(found) == count
    assert all(shared == wanted for shared, wanted in found)


@pytest.mark.parametrize("new_leaders", [False, True])
def test_each_task_runs_where_its_partner_does(new_leaders: bool) -> None:
    cluster = SimulatedCluster("n1", "n2", "n3", new_leaders=new_leaders)
    cluster.create(sidecar(3))
    cluster.run(20)
    (first, *_) = cluster.snapshot.tasks_of_service("s-side").values()
    assert "Waits for service db, whose network it shares and which does not exist." in first.status.err
    cluster.create(service_spec("db", replicas=2))
    cluster.run(20)
    check_pairs(cluster, 2)
    waiting = next(t for t in cluster.snapshot.tasks_of_service("s-side").values() if t.slot == 3)
    assert waiting.status.err == "Waits for task 3 of service db, whose network it shares, to start."
    cluster.update("db", replicas=3)
    cluster.run(20)
    check_pairs(cluster, 3)


@pytest.mark.parametrize("order", [UpdateConfig.ORDER_STOP_FIRST, UpdateConfig.ORDER_START_FIRST])
def test_a_task_is_replaced_with_its_partner(order: UpdateConfig.Order.ValueType) -> None:
    cluster = SimulatedCluster("n1", "n2")
    db = service_spec("db", replicas=2)
    db.update.order = order
    cluster.create(db)
    cluster.create(sidecar(2))
    cluster.run(20)
    before = {task.id for task in cluster.running("side")}
    cluster.end_task(cluster.running("db")[0])
    cluster.run(20)
    check_pairs(cluster, 2)
    assert len(before & {task.id for task in cluster.running("side")}) == 1  # the other pair is left alone
    cluster.update("db", image="db:2")
    cluster.run(20)
    check_pairs(cluster, 2)
    assert not before & {task.id for task in cluster.running("side")}


@pytest.mark.parametrize("mode", ["lost", "drained"])
def test_a_pair_moves_together(mode: str) -> None:
    cluster = SimulatedCluster("n1", "n2")
    cluster.create(service_spec("db"))
    cluster.create(sidecar())
    cluster.run(20)
    (db,) = cluster.running("db")
    if mode == "lost":
        cluster.lose(db.node_id)
    else:
        cluster.set_availability(db.node_id, NodeAvailability.NODE_AVAILABILITY_DRAIN)
    cluster.run(20)
    (moved,) = cluster.running("db")
    assert moved.node_id != db.node_id
    check_pairs(cluster, 1)


def test_global_services_are_paired_by_node() -> None:
    cluster = SimulatedCluster("n1", "n2")
    for name in ("db", "side"):
        spec = service_spec(name)
        getattr(spec, "global").SetInParent()
        if name == "side":
            spec.task.networks.add(target=sharing("db"))
        cluster.create(spec)
    cluster.run(20)
    check_pairs(cluster, 2)
    cluster.end_task(cluster.running("db")[0])
    cluster.run(20)
    check_pairs(cluster, 2)


def test_a_task_from_before_a_service_left_the_node_s_network_is_no_partner() -> None:
    cluster = SimulatedCluster("n1")
    db = service_spec("db")
    db.task.networks.add(target="host")
    cluster.create(db)
    cluster.create(sidecar())
    cluster.run(20)
    assert not cluster.running("side")
    assert cluster.running("db")[0].status.state == TaskState.TASK_STATE_RUNNING

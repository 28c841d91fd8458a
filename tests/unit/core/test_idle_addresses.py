"""Replicas that no node can take fill a network, and its other services still heal and update."""

import pytest
from swarm_api.types_pb2 import UpdateConfig
from swarm_manager.core import planner
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec


def crowded(*, networks=1, ipv6=False, new_leaders=False):
    cluster = SimulatedCluster("n1", "n2", new_leaders=new_leaders)
    ids = tuple(cluster.add_network(f"net{number}", f"10.0.{number}.0/27") for number in range(networks))
    for network_id in ids:
        network = copy_of(cluster.snapshot.networks[network_id])
        network.spec.ipv6 = ipv6
        cluster.put(network)
    cluster.create(service_spec("web", replicas=2, networks=ids))
    cluster.run()
    unplaceable = service_spec("gpu", replicas=40, networks=ids)
    unplaceable.task.placement.constraints.append("node.labels.gpu==yes")
    cluster.create(unplaceable)
    cluster.run(1)
    assert any("is full" in task.status.err for task in cluster.wanted("gpu"))
    return cluster


@pytest.mark.parametrize("options", [{}, {"networks": 2}, {"ipv6": True}, {"new_leaders": True}], ids=str)
def test_a_task_that_ends_is_replaced(options):
    cluster = crowded(**options)
    for _ in range(3):
        ended = cluster.running("web")[0]
        cluster.end_task(ended)
        cluster.run(30)
        assert len(cluster.running("web")) == 2
    attachments = [one for task in (*cluster.wanted("web"), *cluster.wanted("gpu")) for one in task.networks]
    ipv6 = [one.ipv6_address for one in attachments if one.ipv6_address]
    assert len(set(ipv6)) == sum(bool(one.address) for one in attachments if options.get("ipv6"))


def test_the_tasks_of_a_lost_node_are_replaced():
    cluster = crowded()
    cluster.lose("n2")
    cluster.run(30)
    assert cluster.nodes_of("web") == ["n1", "n1"]


@pytest.mark.parametrize("order", UpdateConfig.Order.values())
def test_an_update_ends(order):
    cluster = crowded()
    cluster.update("web", image="web:2", update=UpdateConfig(order=order))
    cluster.run(60)
    assert [task.spec.container.image for task in cluster.running("web")] == ["web:2"] * 2


def test_a_plan_that_is_committed_in_parts_never_has_an_address_twice():
    cluster = crowded()
    cluster.end_task(cluster.running("web")[0])
    ids = iter(["successor"])
    with pytest.MonkeyPatch.context() as patch:  # as a leader of release 0.3 leaves it
        patch.setattr(planner, "take_idle_addresses", lambda *_: [])
        cluster.commit(planner.plan(cluster.snapshot, cluster.now, planner.ALL, ids).changes)
    waiting = copy_of(cluster.snapshot.tasks["successor"])
    waiting.status.err = "another reason"  # so the next plan writes it before the task that gives way
    cluster.put(waiting)
    for change in planner.plan(cluster.snapshot, cluster.now, planner.ALL, ids).changes:
        cluster.commit([change])
    assert cluster.snapshot.tasks["successor"].node_id


def test_the_replicas_that_gave_way_run_when_they_get_a_node():
    cluster = crowded()
    cluster.end_task(cluster.running("web")[0])
    cluster.run(30)
    cluster.add_node("n3", gpu="yes")
    cluster.update("gpu", replicas=5)
    cluster.run(30)
    assert cluster.nodes_of("gpu") == ["n3"] * 5

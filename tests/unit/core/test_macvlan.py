"""A macvlan network may have no more addresses than tasks."""

import pytest
from swarm_api.objects_pb2 import Network
from swarm_api.specs_pb2 import NetworkSpec
from swarm_api.types_pb2 import UpdateConfig

from tests.unit.core.simulated import SimulatedCluster, service_spec


@pytest.mark.parametrize(("ip_range", "replicas"), [("192.168.0.53/32", 1), ("192.168.0.52/30", 4)])
def test_an_update_stops_first_where_the_old_tasks_have_all_addresses(ip_range: str, replicas: int) -> None:
    cluster = SimulatedCluster("n1", "n2")
    lan = NetworkSpec(annotations={"name": "lan"}, driver="macvlan")
    lan.ipam.add(subnet="192.168.0.0/24", gateway="192.168.0.254", ip_range=ip_range)
    cluster.put(Network(id="lan", spec=lan))
    spec = service_spec("web", replicas=replicas, networks=("lan",))
    spec.update.order, spec.update.parallelism = UpdateConfig.ORDER_START_FIRST, 1
    cluster.create(spec)
    cluster.run()
    cluster.update("web", image="app:2")
    for _ in range(120):
        cluster.run(1)
        assert len(cluster.running("web")) >= replicas - 1
    assert [task.spec.container.image for task in cluster.running("web")] == ["app:2"] * replicas

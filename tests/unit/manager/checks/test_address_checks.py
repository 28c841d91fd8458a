"""A leader of 0.2 would ignore a fixed address, and refuse every update of its service."""

from swarm_api.control_pb2 import CreateServiceRequest
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.auth import LOCAL_ADMIN

from tests.unit.manager.in_process_manager import InProcessManager


async def test_a_fixed_address_needs_a_finalized_cluster() -> None:
    manager, request = InProcessManager(), CreateServiceRequest()
    assert manager.store.snapshot.cluster is not None
    cluster = copy_of(manager.store.snapshot.cluster)
    cluster.version = "0.2"
    manager.store.put(cluster)
    spec = request.spec
    spec.annotations.name, spec.replicated.replicas, spec.task.container.image = "dns", 1, "busybox:1"
    spec.task.networks.add(target="net", addresses=["10.0.0.9"])
    _, refusal = await manager.call("/swarm.v1.Control/CreateService", LOCAL_ADMIN, request.SerializeToString())
    assert "A fixed address needs cluster version" in refusal

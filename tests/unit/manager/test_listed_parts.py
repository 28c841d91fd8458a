"""Lists and watches leave out the data of large mounted files."""

from swarm_api.control_pb2 import GetRequest, ListRequest, WatchRequest
from swarm_api.objects_pb2 import Config
from swarm_api.spec.archives import _PART_LABEL
from swarm_manager.control.data_objects import DataObjectRpcs
from swarm_manager.control.watch import WatchRpcs
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from tests.unit.manager.stores import cluster, furnished


async def test_only_a_request_for_one_part_gets_its_data() -> None:
    set_caller(LOCAL_ADMIN)
    store = furnished(cluster())
    rpcs, watch = DataObjectRpcs(store), WatchRpcs(store).Watch(WatchRequest())
    await anext(watch)
    store.put(
        Config(id="part", spec={"annotations": {"name": "part", "labels": {_PART_LABEL: ""}}, "data": b"large"}),
        Config(id="plain", spec={"annotations": {"name": "plain"}, "data": b"small"}),
    )
    watched = [event.object.config for event in (await anext(watch)).events]
    await watch.aclose()
    for configs in (watched, (await rpcs.ListConfigs(ListRequest())).configs):
        assert {config.id: config.spec.data for config in configs} == {"part": b"", "plain": b"small"}
    assert (await rpcs.GetConfig(GetRequest(id="part"))).config.spec.data == b"large"

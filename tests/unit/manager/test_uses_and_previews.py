"""Who uses an object, and the dry runs that say what deleting a volume or an image would do."""

import grpc
import pytest
from swarm_api.control_pb2 import DeleteVolumesRequest, ListUsesRequest
from swarm_api.images_pb2 import ListImagesRequest, RemoveImagesRequest
from swarm_api.objects_pb2 import Volume
from swarm_api.types_pb2 import NODE_STATE_DOWN, Mount
from swarm_manager.core.allocate.allocator import new_ingress_network
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from tests.unit.manager import test_permitted
from tests.unit.manager.stores import MemoryStore, node
from tests.unit.manager.test_image_copies import NEW, OLD, PLAIN, Machines, web
from tests.unit.manager.test_permitted import Ask, refused

ask, door, store = test_permitted.ask, test_permitted.door, test_permitted.store


def volume(name: str, *node_ids: str) -> Volume:
    copies = [Volume.NodeData(node_id=node_id, state=Volume.NodeData.STATE_PRESENT) for node_id in node_ids]
    return Volume(id=f"id-of-{name}", spec={"annotations": {"name": name}}, data=copies)


def mount(store: MemoryStore, service_id: str, source: str) -> None:
    service = copy_of(store.snapshot.services[service_id])
    service.spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=source, target=f"/{source}")
    store.put(service)


async def test_uses_name_only_what_the_caller_may_see(store: MemoryStore, ask: Ask) -> None:
    store.put(volume("shop_data-1"), new_ingress_network("ingress"))
    mount(store, "service-shop", "shop_data-{{.Task.Slot}}")
    mount(store, "service-shop", "blog_volume")
    mount(store, "service-blog", "shop_data-1")
    everything, own = [(await ask(user, "ListUses", ListUsesRequest())).uses for user in ("alice", "vera")]
    assert everything["id-of-shop_data-1"].services == ["blog_service", "shop_service"]
    assert everything["ingress"].services == ["blog_service", "shop_service"]
    assert set(own) == {"network-shop", "secret-shop", "id-of-shop_data-1"}
    assert all(use.services == ["shop_service"] for use in own.values())


@pytest.mark.parametrize(
    ("name", "only_on", "said"),
    [
        ("data", "", "All files of data on host-n1, host-n2 are deleted."),
        ("data", "", "It is still mounted by shop_service"),
        ("data", "n2", "on host-n2 are deleted. This cannot be undone. Its files on host-n1 are kept."),
        ("/srv/data", "", "No file is deleted."),
        ("shop_volume", "", "No node that is up has files to delete."),
    ],
)
async def test_a_dry_run_says_which_files_go(store: MemoryStore, ask: Ask, name: str, only_on: str, said: str) -> None:
    store.put(node("n2"), volume("data", "n1", "n2"), volume("/srv/data", "n1"))
    mount(store, "service-shop", "data")
    before = store.snapshot
    answer = await ask("alice", "DeleteVolumes", DeleteVolumesRequest(volumes=[name], node=only_on, dry_run=True))
    assert said in " ".join(answer.effects)
    assert store.snapshot is before


async def test_a_dry_run_is_refused_as_the_deletion_is(store: MemoryStore, ask: Ask) -> None:
    down = node("n2")
    down.status.state = NODE_STATE_DOWN
    store.put(down, volume("shop_data", "n1", "n2"))
    request = DeleteVolumesRequest(volumes=["shop_data"], dry_run=True)
    refused(await ask("vera", "DeleteVolumes", request))
    assert "is down" in refused(await ask("alice", "DeleteVolumes", request), grpc.StatusCode.FAILED_PRECONDITION)
    request.force = True
    answer = await ask("alice", "DeleteVolumes", request)
    assert "on host-n1 are deleted" in answer.effects[0]
    assert "stays unused on host-n2" in answer.warnings[0]


async def test_a_dry_run_names_images_and_removes_none() -> None:
    set_caller(LOCAL_ADMIN, "RemoveImages")
    machines = Machines(web(), m1={PLAIN: OLD, "junk:1": NEW})
    (listed,) = [answer async for answer in machines.rpcs.ListImages(ListImagesRequest())]
    assert {image.shown_names[0]: list(image.services) for image in listed.images} == {PLAIN: ["web"], "junk:1": []}
    named = RemoveImagesRequest(names=[PLAIN], force=True, dry_run=True)
    unused = RemoveImagesRequest(prune=RemoveImagesRequest.PRUNE_ALL, dry_run=True)
    removals = [removal for request in (named, unused) async for removal in machines.rpcs.RemoveImages(request)]
    problems = {removal.image: removal.nodes[0].problem for removal in removals}
    assert problems == {PLAIN: f"The image {PLAIN} is in use by service web.", "junk:1": ""}
    assert {method for _, method in machines.calls} == {"ListImages"}

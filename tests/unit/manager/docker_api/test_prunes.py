"""What the prunes leave that only a cluster has. tests/e2e/docker_api compares the rest with an engine."""

import json

import pytest
from swarm_api.images.image_names import digest_of, pinned_name, spare_name
from swarm_api.images.notes import note_spec
from swarm_api.images.removal import plan_removals
from swarm_api.images_pb2 import Image, NodeImages, RemoveImagesRequest
from swarm_api.objects_pb2 import Config, User, Volume
from swarm_api.types_pb2 import NODE_STATE_DOWN
from swarm_manager.rpc.auth import USER, Caller

from tests.unit.manager.stores import node

ALL = '{"all": ["true"]}'
ID = digest_of(b"web")


async def create(api, *names):
    for name in names:
        await api.ok("POST", "/volumes/create", {"Name": name})
        await api.ok("POST", "/networks/create", {"Name": name})


async def pruned(api):
    volumes = await api.ok("POST", "/volumes/prune", filters=ALL)
    networks = await api.ok("POST", "/networks/prune")
    return volumes["VolumesDeleted"], networks["NetworksDeleted"]


def idle_service(name):
    container = {"Image": "busybox", "Mounts": [{"Type": "volume", "Source": name, "Target": f"/{name}"}]}
    task = {"ContainerSpec": container, "Networks": [{"Target": name}]}
    return {"Name": "idle", "TaskTemplate": task, "Mode": {"Replicated": {"Replicas": 0}}}


async def test_what_an_idle_service_or_its_rollback_needs_stays(api):
    await create(api, "old", "new", "spare")
    await api.ok("POST", "/services/create", idle_service("old"))
    version = (await api.ok("GET", "/services/idle"))["Version"]["Index"]
    await api.ok("POST", "/services/idle/update", idle_service("new"), version=str(version))
    assert await pruned(api) == (["spare"], ["spare"])


async def test_what_a_job_without_tasks_needs_stays(api):
    await create(api, "nightly", "spare")
    await api.ok("POST", "/services/create", idle_service("nightly") | {"Mode": {"ReplicatedJob": {}}})
    assert await pruned(api) == (["spare"], ["spare"])


async def test_named_volumes_go_unasked_only_for_old_clients(api):
    await create(api, "named")
    unnamed = (await api.ok("POST", "/volumes/create", {}))["Name"]
    assert (await api.ok("POST", "/v1.42/volumes/prune"))["VolumesDeleted"] == [unnamed]
    assert (await api.ok("POST", "/v1.41/volumes/prune"))["VolumesDeleted"] == ["named"]


async def test_a_node_that_is_down_keeps_only_its_own_volumes(api):
    down = node("down")
    down.status.state = NODE_STATE_DOWN
    api.store.put(down, Volume(id="v1", spec={"annotations": {"name": "far"}}, data=[{"node_id": "down"}]))
    await create(api, "near")
    assert await pruned(api) == (["near"], ["near"])
    assert not api.store.snapshot.volumes["v1"].HasField("removal")


@pytest.mark.parametrize("also", [[], [{"role": "viewer"}]])
async def test_another_namespace_loses_nothing(api, also):
    await create(api, "blog_data", "shop_data")
    bindings = [{"role": "deployer", "namespace": "shop"}, *also]
    api.store.put(User(id="u1", spec={"annotations": {"name": "dora"}, "roles": bindings}))
    api.caller = Caller(USER, "dora", proof=b"a certificate")
    assert await pruned(api) == (["shop_data"], ["shop_data"])
    assert (await api.send("POST", "/build/prune"))[0] == 403


@pytest.mark.parametrize("filters", [{"name": ["a"]}, {"until": ["soon"]}, {"until": ["1h", "1s"]}, {"all": ["x"]}])
async def test_a_bad_filter_is_refused(api, filters):
    for noun in ("containers", "networks", "volumes", "images", "build"):
        assert (await api.send("POST", f"/{noun}/prune", filters=json.dumps(filters)))[0] == 400, noun


@pytest.mark.parametrize(
    ("other", "notes", "cleared"),
    [
        ({"is_managed": True}, [], ["n1", "n2"]),
        ({}, [], ["n1"]),
        ({"names": ["web:1"]}, [], []),
        ({"names": [spare_name("web:1")]}, [], []),
        ({"has_containers": True}, [], []),
        ({"is_kept": True}, [], []),
        ({}, [Config(spec=note_spec("web", "web", ID))], []),
    ],
)
def test_an_image_is_dangling_only_if_it_is_on_every_node(other, notes, cleared):
    nodes = [
        NodeImages(node_id="n1", images=[Image(id=ID, names=[pinned_name("web", ID)], is_managed=True)]),
        NodeImages(node_id="n2", images=[Image(id=ID, **other)]),
    ]
    request = RemoveImagesRequest(prune="PRUNE_MANAGED", among={"ids": [ID], "only_untagged": True})
    assert [node_id for removal in plan_removals(request, nodes, notes) for node_id in removal.names] == cleared

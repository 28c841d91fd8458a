"""An updater creates a container, disconnects it, connects it to all of the old one's networks, and starts it."""

import pytest
from swarm_api.ids import hex_id
from swarm_api.objects_pb2 import RunStatus
from swarm_api.standalone_pb2 import CreateContainerRequest, SetContainerRunRequest
from swarm_manager.http.docker.containers import find_container
from swarm_manager.http.docker.routes import container_updates

from tests.unit.manager.docker_api.test_answers import RPCS, started

FRESH = {"Container": "fresh"}


@pytest.fixture(autouse=True)
def _no_wait_for_nodes(monkeypatch):
    monkeypatch.setattr(container_updates, "settled", find_container)


async def ask(api, request):
    path = RPCS + request.DESCRIPTOR.name.removesuffix("Request")
    await api.door.handle(api.caller, path, request.SerializeToString())
    api.manager.lead()


async def create(api, networks=(), ports=()):
    task = {"container": {"image": "a:1"}, "networks": [{"target": name} for name in networks]}
    spec = {"annotations": {"name": "fresh"}, "task": task, "endpoint": {"ports": ports}}
    await ask(api, CreateContainerRequest(spec=spec))


async def inspect(api):
    api.manager.lead()
    return await api.ok("GET", "/containers/fresh/json")


@pytest.mark.parametrize(
    ("name", "settings"),
    [("bridge", {}), ("bridge", {"ports": [{"target_port": 80}]}), ("none", {"networks": ["none"]})],
)
async def test_a_disconnected_container_starts_only_when_it_is_connected_again(api, name, settings):
    await create(api, **settings)
    before = await inspect(api)
    await api.ok("POST", f"/networks/{name}/disconnect", FRESH | {"Force": True})
    between = await inspect(api)
    assert between["NetworkSettings"]["Networks"] == {}
    assert between["Config"] == before["Config"]
    assert (await api.send("POST", f"/networks/{name}/disconnect", FRESH))[0] == 409
    for action in ("start", "restart"):
        status, answer = await api.send("POST", f"/containers/fresh/{action}")
        assert status == 409
        assert "connect it" in answer["message"]
    endpoint = before["NetworkSettings"]["Networks"][name] | {"EndpointID": "e", "MacAddress": "02:42:ac:11:00:02"}
    await api.ok("POST", f"/networks/{hex_id(name)}/connect", FRESH | {"EndpointConfig": endpoint})
    assert await inspect(api) == before
    await ask(api, SetContainerRunRequest(container="fresh"))


@pytest.mark.parametrize("names", [["front", "bridge"], ["bridge", "front"]])
async def test_other_networks_are_connected_in_any_order(api, names):
    await api.ok("POST", "/networks/create", {"Name": "front"})
    await create(api)
    await api.ok("POST", "/networks/bridge/disconnect", FRESH)
    for name in names:
        await api.ok("POST", f"/networks/{name}/connect", FRESH)
    await ask(api, SetContainerRunRequest(container="fresh"))
    assert "front" in (await inspect(api))["NetworkSettings"]["Networks"]


async def test_what_would_have_no_effect_is_refused(api):
    await started(api, RunStatus.PHASE_RUNNING)
    await create(api, ["none"])
    for name in ("solo", "fresh"):
        for path in ("bridge/connect", "bridge/disconnect", "host/connect", "host/disconnect"):
            assert (await api.send("POST", f"/networks/{path}", {"Container": name}))[0] == 409

"""A refused request about a container names its cause and changes nothing."""

from collections.abc import AsyncIterator
from unittest.mock import AsyncMock

import pytest
from swarm_api.standalone_pb2 import ClusterContainer, CreateContainerRequest
from swarm_manager.errors import RefusedError
from swarm_manager.http.docker.routes import containers

from tests.unit.manager.docker_api.served import Api

RPCS = "/swarm.v1.StandaloneContainers/"


async def refusing_node(_: object) -> AsyncIterator[ClusterContainer]:
    yield ClusterContainer()
    raise RefusedError("The engine refuses.")


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/containers/solo/update", {"NanoCpus": 99 * 10**9, "CpusetCpus": "7"}),
        ("/networks/back/connect", {"Container": "solo"}),
    ],
)
async def test_a_change_that_the_node_refuses_is_undone(api: Api, path: str, body: object) -> None:
    request = CreateContainerRequest(spec={"annotations": {"name": "solo"}, "task": {"container": {"image": "a:1"}}})
    await api.manager.call(RPCS + "CreateContainer", api.caller, request.SerializeToString())
    await api.ok("POST", "/networks/create", {"Name": "back"})
    api.handlers[RPCS + "WaitContainer"] = refusing_node
    assert (await api.send("POST", path, body))[1] == {"message": "The engine refuses."}
    (task,) = (
        service.spec.task for service in api.store.snapshot.services.values() if service.spec.annotations.name == "solo"
    )
    assert (task.resources.limits.nano_cpus, task.container.cpuset_cpus, len(task.networks)) == (0, "", 0)


@pytest.mark.parametrize("host", [{"NetworkMode": "nope"}, {"VolumesFrom": ["nope"]}])
async def test_only_a_missing_image_makes_clients_pull(api: Api, monkeypatch: pytest.MonkeyPatch, host: object) -> None:
    monkeypatch.setattr(containers, "find_image", AsyncMock(return_value={"Id": "sha256:" + "b" * 64, "Config": {}}))
    status, answer = await api.send("POST", "/containers/create", {"Image": "a:1", "Cmd": ["sh"], "HostConfig": host})
    assert (status, "nope" in answer["message"]) == (400, True)


async def test_inspect_of_an_unknown_name_gets_past_the_plugins(api: Api) -> None:
    assert (await api.send("GET", "/plugins/nope/json"))[0] == 404


async def test_settings_that_the_engine_rejects_are_a_bad_request(api: Api, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(containers, "find_image", AsyncMock(return_value={"Id": "sha256:" + "b" * 64, "Config": {}}))
    rejected = ClusterContainer(task={"status": {"state": "TASK_STATE_REJECTED", "err": "no such log driver"}})
    api.handlers[RPCS + "WaitContainer"] = refusing_node
    api.handlers[RPCS + "GetContainer"] = AsyncMock(return_value=rejected)
    assert await api.send("POST", "/containers/create", {"Image": "a:1"}) == (400, {"message": "no such log driver"})

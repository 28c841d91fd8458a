"""What a client writes of a container reads back, and what it reads can be written again."""

import asyncio
import json
from unittest.mock import AsyncMock

import pytest
from swarm_api.containers_pb2 import HealthLog
from swarm_api.routing.labels import has_router_labels
from swarm_api.spec.docker_view import has_docker_view
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.routes import containers
from swarm_manager.http.docker.translate.container_shapes import CONFIG, HOST_CONFIG

from tests.unit.manager.docker_api.test_container_translation import inspected, translated

RPCS = "/swarm.v1.StandaloneContainers/"
POWERS = {"swarm.docker.socket": "true", "traefik.enable": "true", "com.docker.stack.namespace": "bank"}
IMAGE = {
    "Id": "sha256:" + "b" * 64,
    "Config": {
        "Cmd": ["serve"],
        "Labels": {"made": "here", "tier": "any", **POWERS},
        "StopSignal": "SIGINT",
        "Volumes": {"/cache": {}},
        "Healthcheck": {"Test": ["CMD", "true"], "Retries": 9},
    },
}
HOSTS = [
    {"RestartPolicy": {"Name": "unless-stopped", "MaximumRetryCount": 0}},
    {"CpuPeriod": 50_000, "CpuQuota": 25_000, "NanoCpus": 0},
    {"Binds": ["data:/d"], "Tmpfs": {"/t": "size=1m"}, "Mounts": [{"Type": "volume", "Target": "/m"}]},
    {"PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": "8000-8010"}]}, "Dns": [], "Init": False},
    {"Isolation": "default", "Memory": 2**26, "NetworkMode": "none"},
]


async def obliging_node(_):
    yield ClusterContainer()


@pytest.fixture(autouse=True)
def without_nodes(api, monkeypatch):
    monkeypatch.setattr(containers, "find_image", AsyncMock(return_value=IMAGE))
    api.handlers[RPCS + "WaitContainer"] = obliging_node


async def create(api, name="solo", **body):
    answer = await api.ok("POST", "/containers/create", {"Image": "a:1", **body}, name=name)
    return answer["Warnings"]


async def inspect(api, name="solo"):
    return await api.ok("GET", f"/containers/{name}/json")


async def copy(api):
    old = await inspect(api)
    networking = {"EndpointsConfig": old["NetworkSettings"]["Networks"]}
    return await create(api, "copy", **old["Config"], HostConfig=old["HostConfig"], NetworkingConfig=networking)


def stored(api, name="solo"):
    specs = (service.spec for service in api.store.snapshot.services.values())
    return next(spec for spec in specs if spec.annotations.name == name)


@pytest.mark.parametrize("host", HOSTS)
async def test_a_container_is_created_again_from_its_answer(api, host):
    await create(api, HostConfig=host)
    warnings = await copy(api)
    old, new = await inspect(api), await inspect(api, "copy")
    assert host.items() <= old["HostConfig"].items()
    assert (new["Config"], new["HostConfig"]) == (old["Config"], old["HostConfig"])
    assert "ignores" not in str(warnings)


async def test_an_option_without_effect_is_named_and_reads_back_in_its_proper_case(api):
    warnings = await create(api, user=None, hostconfig={"blkioweight": 300, "binds": ["data:/d"]})
    assert "Raftswarm ignores HostConfig.blkioweight." in warnings
    assert {"BlkioWeight": 300, "Binds": ["data:/d"]}.items() <= (await inspect(api))["HostConfig"].items()


async def test_the_image_fills_in_what_the_container_leaves_open(api):
    await create(api, Labels={"tier": "web"}, Healthcheck={"Interval": 10**9})
    config = (await inspect(api))["Config"]
    assert config["Healthcheck"] == {"Test": ["CMD", "true"], "Retries": 9, "Interval": 10**9}
    assert (config["Labels"], config["StopSignal"]) == ({"made": "here", "tier": "web"}, "SIGINT")
    for label, count in (("made=here", 1), ("tier=any", 0)):
        assert len(await api.ok("GET", "/containers/json", all="1", filters=json.dumps({"label": [label]}))) == count


async def test_labels_of_an_image_get_no_power_through_an_updater(api):
    await create(api)
    await copy(api)
    assert not has_docker_view(stored(api, "copy").task.container)
    assert not has_router_labels(stored(api, "copy"))


def test_a_container_of_an_earlier_release_shows_a_bind_once():
    spec, _ = translated(HostConfig={"Binds": ["data:/d"], "Mounts": [{"Type": "tmpfs", "Target": "/t"}]})
    spec.task.standalone.client_data = '{"Config":{"Volumes":{}},"HostConfig":{"Binds":["data:/d"]},"Image":{}}'
    host = inspected(spec)["HostConfig"]
    assert (host["Binds"], host["Mounts"]) == (["data:/d"], [{"Type": "tmpfs", "Target": "/t"}])


async def test_an_updated_quota_is_relative_to_the_earlier_period(api):
    await create(api, HostConfig={"CpuPeriod": 50_000, "CpuQuota": 25_000})
    change = {"CpuQuota": 10_000, "RestartPolicy": {"Name": "unless-stopped", "MaximumRetryCount": 0}}
    await api.ok("POST", "/containers/solo/update", change)
    assert (change | {"CpuPeriod": 50_000, "NanoCpus": 0}).items() <= (await inspect(api))["HostConfig"].items()
    assert stored(api).task.resources.limits.nano_cpus == 200_000_000


async def test_a_connection_takes_links_and_the_fields_of_an_answer(api):
    await create(api)
    await api.ok("POST", "/networks/create", {"Name": "back"})
    chosen = {"Aliases": ["www"], "Links": ["db:store"]}
    repeated = {"EndpointID": "e", "MacAddress": "02:42:0a:00:00:02", "DNSNames": ["old"], "IPPrefixLen": 24}
    await api.ok("POST", "/networks/back/connect", {"Container": "solo", "EndpointConfig": chosen | repeated, "id": 1})
    assert chosen.items() <= (await inspect(api))["NetworkSettings"]["Networks"]["back"].items()
    assert stored(api).task.container.dns_config.aliases == {"store": "db"}


@pytest.mark.parametrize(("path", "field"), [("/volumes/create", "ClusterVolumeSpec"), ("/secrets/create", "driver")])
async def test_only_fields_that_an_engine_acts_on_are_refused(api, path, field):
    body = {"name": "new", "Data": "eA==", "Labels": None, "abortSignal": True}
    status, answer = await api.send("POST", path, body | {field: {"Name": "x"}})
    assert (status, field in answer["message"]) == (400, True)
    await api.ok("POST", path, body)


@pytest.mark.parametrize(("delay_s", "outputs"), [(0, ["fine"]), (3600, [])])
async def test_the_health_log_is_shown_if_the_node_answers(api, delay_s, outputs):
    container = ClusterContainer(state=ClusterContainer.STATE_RUNNING)
    container.task.status.container.run.health = "healthy"

    async def read_log(_):
        await asyncio.sleep(delay_s)
        return HealthLog(checks=[{"output": "fine"}])

    api.handlers[RPCS + "GetContainer"] = AsyncMock(return_value=container)
    api.handlers["/swarm.v1.Containers/ReadHealthLog"] = read_log
    health = (await inspect(api))["State"]["Health"]
    assert (health["Status"], [check["Output"] for check in health["Log"]]) == ("healthy", outputs)


async def test_the_listing_follows_a_change(api):
    await create(api)
    for name in ("second", "third"):
        (listed,) = await api.ok("GET", "/containers/json", all="1", filters='{"label": ["made"]}')
        await api.ok("POST", f"/containers/{listed['Id']}/rename", name=name)
    assert listed["Names"] == ["/second"]


def test_notes_do_not_hide_a_limit_that_was_changed_in_another_way():
    spec, _ = translated(HostConfig={"CpuQuota": 50_000})
    spec.task.resources.limits.nano_cpus = 10**9
    assert {"CpuQuota": 0, "NanoCpus": 10**9}.items() <= inspected(spec)["HostConfig"].items()


@pytest.mark.parametrize("value", [None, -1, "", "a:b:c", [], [""], [None], [{}], {}, {"": None}, True])
def test_any_value_of_any_field_is_refused_or_can_be_shown(value):
    bodies = [*({name: value} for name in CONFIG), *({"HostConfig": {name: value}} for name in HOST_CONFIG)]
    for body in bodies:
        try:
            spec, _ = translated(dict.fromkeys(("", "a"), ClusterContainer()), **body)
        except BadRequestError:
            continue
        assert inspected(spec)["Config"]["ExposedPorts"]["80/tcp"] == {}, body


async def test_compose_can_repeat_its_links(api):
    for name in ("front", "back"):
        await api.ok("POST", "/networks/create", {"Name": name})
    links = {"Links": ["shop-db-1:db"]}
    await create(api, NetworkingConfig={"EndpointsConfig": {"front": links}})
    await api.ok("POST", "/networks/back/connect", {"Container": "solo", "EndpointConfig": links})
    assert stored(api).task.container.dns_config.aliases == {"db": "shop-db-1"}

"""Networks and volumes through Docker's API."""

import pytest
from swarm_api.standalone_pb2 import CreateContainerRequest
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.docker_api.test_answers import RPCS


async def test_a_bridge_is_an_overlay_that_reads_back_as_a_bridge(api):
    body = {"Name": "front", "Driver": "bridge", "Labels": {"a": "b"}, "Options": {"bridge.name": "br0"}}
    created = await api.ok("POST", "/networks/create", body)
    assert "Options.bridge.name" in created["Warning"]
    assert api.store.snapshot.networks[created["Id"]].spec.driver == "overlay"
    (listed,) = await api.ok("GET", "/networks", filters='{"label": ["a=b"]}')
    assert (listed["Driver"], listed["Labels"]) == ("bridge", {"a": "b"})
    assert (await api.send("POST", "/networks/create", body))[0] == 409


async def test_a_prune_keeps_networks_in_use(api):
    for name in ("used", "idle"):
        await api.ok("POST", "/networks/create", {"Name": name})
    task = {"ContainerSpec": {"Image": "busybox"}, "Networks": [{"Target": "used"}]}
    await api.ok("POST", "/services/create", {"Name": "joined", "TaskTemplate": task})
    assert await api.ok("POST", "/networks/prune") == {"NetworksDeleted": ["idle"]}
    assert (await api.send("GET", "/networks/idle"))[0] == 404


async def test_a_volume_is_created_once_and_found_only_by_its_name(api):
    for _ in range(2):
        await api.ok("POST", "/volumes/create", {"Name": "data", "Driver": "local"})
    (volume_id,) = api.store.snapshot.volumes
    assert (await api.send("POST", "/volumes/create", {"Name": "data", "Driver": "nfs"}))[0] == 409
    assert (await api.send("DELETE", f"/volumes/{volume_id[:6]}"))[0] == 404
    assert (await api.ok("GET", "/volumes/data"))["Driver"] == "local"


async def test_settings_without_effect_are_named_and_read_back(api):
    ipv4 = {"Subnet": "172.28.0.0/16", "IPRange": "172.28.5.0/24", "Gateway": "172.28.5.254"}
    ipv6 = {"Subnet": "fd00:5::/64", "IPRange": "fd00:5::/96", "AuxiliaryAddresses": {"a": "fd00:5::9"}}
    body = {"Name": "front", "Scope": "local", "Attachable": True, "EnableIPv4": False, "EnableIPv6": True}
    body |= {"Options": {"icc": "false"}, "IPAM": {"Driver": "default", "Options": {"a": "b"}, "Config": [ipv4, ipv6]}}
    created = await api.ok("POST", "/networks/create", body)
    for name in ("Scope", "EnableIPv4", "Options.icc", "IPAM.Options", "[0].Gateway", "[1].IPRange", "[1].Auxiliary"):
        assert name in created["Warning"]
    shown = await api.ok("GET", "/networks/front", scope="local")
    assert {name: shown[name] for name in body} == body
    assert list(api.store.snapshot.networks[created["Id"]].spec.ipam[0].reserved.values()) == [ipv4["Gateway"]]


async def test_a_network_of_a_service_is_not_dangling(api):
    for name in ("used", "idle"):
        await api.ok("POST", "/networks/create", {"Name": name})
    task = {"ContainerSpec": {"Image": "busybox"}, "Networks": [{"Target": "used"}]}
    await api.ok("POST", "/services/create", {"Name": "joined", "TaskTemplate": task})
    listed = await api.ok("GET", "/networks", filters='{"dangling": ["true"]}')
    assert [network["Name"] for network in listed] == ["idle"]


async def test_a_gateway_outside_the_subnet_gets_only_a_warning(api):
    for number, gateway in enumerate(["172.29.0.1", "172.28.1.1/24", "fd00::1"]):
        ipam = {"Config": [{"Subnet": f"172.28.{number}.0/24", "Gateway": gateway}]}
        created = await api.ok("POST", "/networks/create", {"Name": f"lan{number}", "IPAM": ipam})
        assert "Gateway" in created["Warning"]


async def test_the_named_gateway_as_a_fixed_address_gets_only_a_warning(api):
    pool = {"Subnet": "172.28.0.0/24", "Gateway": "172.28.0.1", "AuxiliaryAddresses": {"printer": "172.28.0.9"}}
    await api.ok("POST", "/networks/create", {"Name": "lan", "IPAM": {"Config": [pool]}})
    api.manager.lead()

    async def create(name, address):
        task = {"container": {"image": "a:1"}, "networks": [{"target": "lan", "addresses": [address]}]}
        request = CreateContainerRequest(spec={"annotations": {"name": name}, "task": task})
        return await api.door.handle(api.caller, RPCS + "CreateContainer", request.SerializeToString())

    assert "gateway" in str(await create("router", "172.28.0.1"))
    api.manager.lead()
    assert "172.28.0.1" in [joined.address for task in api.store.snapshot.tasks.values() for joined in task.networks]
    with pytest.raises(StatusError, match="reserves it"):
        await create("other", "172.28.0.9")

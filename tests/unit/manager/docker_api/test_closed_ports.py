"""What is closed by default is so through Docker's API too."""

from unittest.mock import AsyncMock

import pytest
from swarm_api.kinds import SERVICE
from swarm_manager.http.docker.routes import containers


@pytest.fixture(autouse=True)
def any_image(monkeypatch):
    monkeypatch.setattr(
        containers, "find_image", AsyncMock(return_value={"Id": "sha256:" + "b" * 64, "Config": {"Cmd": ["sh"]}})
    )


@pytest.mark.parametrize(("address", "stored"), [("", "127.0.0.1"), ("0.0.0.0", ""), ("::", "")])
async def test_a_containers_database_port_needs_an_address_to_be_open(api, nodes, address, stored):
    host = {"PortBindings": {"5432/tcp": [{"HostIp": address, "HostPort": "5432"}]}}
    created = await api.ok("POST", "/containers/create", {"Image": "postgres", "HostConfig": host}, name="db")
    (port,) = api.store.snapshot.named(SERVICE, "db").spec.endpoint.ports
    assert port.host_ip == stored
    assert any("0.0.0.0:5432:5432" in warning for warning in created["Warnings"] or ()) == bool(stored)
    shown = await api.ok("GET", "/containers/db/json")
    await api.ok("POST", "/containers/create", {"Image": "postgres", "HostConfig": shown["HostConfig"]}, name="copy")
    assert api.store.snapshot.named(SERVICE, "copy").spec.endpoint.ports[0].host_ip == stored


async def test_a_services_database_port_stays_closed_through_an_update(api):
    ports = [{"TargetPort": 6379, "PublishedPort": 6379}]
    body = {"Name": "db", "TaskTemplate": {"ContainerSpec": {"Image": "redis"}}, "EndpointSpec": {"Ports": ports}}
    await api.ok("POST", "/services/create", body)
    shown = await api.ok("GET", "/services/db")
    shown["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "redis:8"
    await api.ok("POST", "/services/db/update", shown["Spec"], version=str(shown["Version"]["Index"]))
    assert [port.host_ip for port in api.store.snapshot.named(SERVICE, "db").spec.endpoint.ports] == ["127.0.0.1"]


async def test_a_container_has_its_ports_while_it_is_in_a_network_that_leads_out(api, nodes):
    await api.ok("POST", "/networks/create", {"Name": "back", "Internal": True})
    await api.ok("POST", "/networks/create", {"Name": "front"})
    host = {"NetworkMode": "back", "PortBindings": {"80/tcp": [{"HostPort": "8080"}]}}
    await api.ok("POST", "/containers/create", {"Image": "nginx", "HostConfig": host}, name="solo")
    await api.ok("POST", "/containers/solo/start")
    nodes.step()
    assert not api.store.snapshot.published
    await api.ok("POST", "/networks/front/connect", {"Container": "solo"})
    nodes.step()
    assert list(api.store.snapshot.published) == ["tcp/8080"]
    await api.ok("POST", "/networks/front/disconnect", {"Container": "solo"})
    nodes.step()
    assert not api.store.snapshot.published


@pytest.mark.parametrize(("address", "status"), [("127.0.0.1", 400), ("0.0.0.0", 201)])
async def test_a_network_that_would_not_keep_its_ports_on_one_address_is_refused(api, address, status):
    body = {"Name": "back", "Options": {"com.docker.network.bridge.host_binding_ipv4": address}}
    assert (await api.send("POST", "/networks/create", body))[0] == status


async def test_a_bind_that_would_show_the_file_systems_below_it_is_refused(api):
    mounts = [{"Type": "bind", "Source": "/srv", "Target": "/srv", "BindOptions": {"NonRecursive": True}}]
    container = {"Image": "app", "HostConfig": {"Mounts": mounts}}
    service = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "app", "Mounts": mounts}}}
    for path, body in (("/containers/create", container), ("/services/create", service)):
        status, answer = await api.send("POST", path, body)
        assert (status, "one by one" in str(answer)) == (400, True)

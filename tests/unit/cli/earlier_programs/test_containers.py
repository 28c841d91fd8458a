"""Containers of Docker's API: how old ones read, and warnings where they are placed differently."""

import json

import grpc
import pytest
from swarm_api import standalone_pb2 as pb
from swarm_api.objects_pb2 import Service, Task
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.standalone_pb2_grpc import StandaloneContainersStub
from swarm_manager.http.docker.translate.container_create import container_spec
from swarm_manager.http.docker.translate.containers import container_json
from swarm_manager.http.docker.translate.fields import Fields

pytestmark = pytest.mark.long

IMAGE = {"Id": "sha256:" + "b" * 64, "Config": {"Cmd": ["serve"]}}
#: As release 0.3 stored and answered them.
NOTES = {"Config": {"Image": "web:1", "ExposedPorts": {}, "Volumes": {}}, "HostConfig": {"Binds": ["data:/d"]}}
LISTS = "CapAdd CapDrop SecurityOpt DeviceCgroupRules GroupAdd ExtraHosts Dns DnsSearch DnsOptions"


def inspected(spec):
    return container_json(pb.ClusterContainer(service=Service(spec=spec), task=Task(spec=spec.task)), {})


def old_container(**container):
    mounts = [{"type": "TYPE_VOLUME", "source": name, "target": f"/{name[0]}"} for name in ("data", "mounted")]
    container |= {"image": "web:1", "mounts": mounts}
    return inspected(ServiceSpec(task={"container": container, "standalone": {"client_data": json.dumps(NOTES)}}))


def test_only_an_old_container_shows_empty_fields_in_place_of_null():
    old = old_container()
    new = inspected(container_spec(Fields({"Image": "web:1"}), IMAGE, {})[0])
    for name in LISTS.split():
        assert old["HostConfig"][name] == []
        assert new["HostConfig"][name] is None
    assert old["HostConfig"]["PortBindings"] == {}
    assert [old["Config"][name] for name in ("Env", "ExposedPorts", "Volumes")] == [[], {}, {}]
    assert old_container(cap_add=["NET_ADMIN"])["HostConfig"]["CapAdd"] == ["NET_ADMIN"]


def test_an_old_container_can_be_created_again_from_what_it_shows():
    old = old_container()
    spec, _ = container_spec(Fields(old["Config"] | {"HostConfig": old["HostConfig"]}), IMAGE, {})
    assert sorted(mount.target for mount in spec.task.container.mounts) == ["/d", "/m"]


@pytest.fixture
def containers(cluster, tmp_path):
    with grpc.insecure_channel(f"unix:{tmp_path}/run/manager.sock") as channel:
        yield StandaloneContainersStub(channel)


def create(containers, name, *volumes, image="db:1", project="shop", **task):
    mounts = [{"type": "TYPE_VOLUME", "source": volume, "target": "/data"} for volume in volumes]
    task["container"] = {"image": image, "mounts": mounts, "labels": {"com.docker.compose.project": project}}
    request = pb.CreateContainerRequest(spec={"annotations": {"name": name}, "task": task})
    return " ".join(containers.CreateContainer(request).warnings)


def test_members_of_a_database_are_warned_that_they_share_a_node(cluster, containers):
    assert create(containers, "first", "data1") == ""
    assert create(containers, "on-the-only-node", "data2") == ""
    cluster.add_node("n2")
    assert "begin on one node" in create(containers, "member", "data3")
    assert cluster.tasks("member")[0].node_id == "n1"
    assert create(containers, "recreated", "data3") == ""
    assert create(containers, "stateless") == ""
    assert create(containers, "web", "uploads", image="web:1") == ""
    assert create(containers, "blog", "posts", project="blog") == ""
    assert create(containers, "placed", "data4", placement={"constraints": ["node.id==n2"]}) == ""


def test_a_start_without_its_node_warns_of_the_files(cluster, containers, swarm):
    create(containers, "solo")
    start = pb.SetContainerRunRequest(container="solo")
    assert not containers.SetContainerRun(start).warnings
    stop = pb.SetContainerRunRequest(container="solo", action="ACTION_STOP")
    assert not containers.SetContainerRun(stop).warnings
    cluster.add_node("n2")
    cluster.lose_node("n1")
    assert "without its own files" in " ".join(containers.SetContainerRun(start).warnings)
    until = cluster.core.now.ToJsonString()
    cluster.run(1)
    events = swarm("events", "--since", "2023-01-01", "--until", until)
    assert "without its own files" in events.out

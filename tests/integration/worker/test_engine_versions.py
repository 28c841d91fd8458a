"""What differs between Docker's versions, on each of them."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.files.machine_files import ROOT_VARIABLE
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import Mount
from swarm_worker.core.events import Health, Phase
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.containers import DockerRuntime
from swarm_worker.engine.networks import DockerNetworks
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.net.engine_networks import BRIDGE, EngineNetwork, Interface, Pool
from swarm_worker.net.plan import mac_of
from swarm_worker.tasks.files import TaskFiles
from swarm_worker.tasks.runtime import CreateOrder, RefusedError, UnavailableError

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.process import wait_until
from tests.engines import EACH_OTHER, fetched

IMAGE = "busybox:local"


@pytest.fixture(scope="module", params=["installed", *EACH_OTHER])
def host(request: pytest.FixtureRequest) -> Iterator[Host]:
    engine = None if request.param == "installed" else fetched(request.param)
    with Testbed(f"wv{os.getpid()}") as bed:
        yield bed.up(1, images=[IMAGE], engine=engine)[0]


@pytest.fixture
def networks(host: Host) -> DockerNetworks:
    return DockerNetworks(DockerApi(f"unix://{host.engine.socket}"))


@pytest.fixture
def runtime(host: Host, networks: DockerNetworks, tmp_path: Path) -> DockerRuntime:
    return DockerRuntime(DockerApi(f"unix://{host.engine.socket}"), networks, "n1", RunFiles(tmp_path))


def joined(networks: DockerNetworks, *names: str) -> Task:
    """A task in new networks with these names."""
    task = Task(id=new_id(), slot=1)
    task.service_annotations.name = "web"
    task.spec.container.image = IMAGE
    task.spec.container.command.extend(["sleep", "1000"])
    for name in names:
        network_id, net = new_id(), f"10.98.{len(task.networks) + 1}"
        add_network(networks, network_id, name, net)
        task.networks.add(network_id=network_id, address=f"{net}.9")
    return task


def add_network(networks: DockerNetworks, network_id: str, name: str, net: str) -> None:
    pool = Pool(f"{net}.0/24", f"{net}.254", f"{net}.0/30")
    networks.ensure(EngineNetwork(network_id, name, BRIDGE, {}, pool, ingress=name == "ingress"))


def order_for(task: Task) -> CreateOrder:
    macs = tuple(mac_of(attachment.address) for attachment in task.networks)
    return CreateOrder(task, "cl", "n1", mac_addresses=macs)


def leave(networks: DockerNetworks, runtime: DockerRuntime, task: Task, container_id: str) -> None:
    runtime.remove(container_id)
    for attachment in task.networks:
        networks.remove(attachment.network_id)


def test_addresses_in_all_networks_and_the_default_route(
    host: Host, networks: DockerNetworks, runtime: DockerRuntime
) -> None:
    """Other nodes compute the MAC addresses, and find no container that has another one."""
    task = joined(networks, "middle", "alpha", "zeta")
    order = order_for(task)
    made = runtime.create(order)
    assert runtime.start(made.id).phase is Phase.RUNNING
    inside = host.run(["docker", "exec", made.id, "sh", "-c", "cat /sys/class/net/eth*/address; ip route"]).stdout
    assert set(order.mac_addresses) <= set(inside.split()), inside
    next_worker = DockerNetworks(DockerApi(f"unix://{host.engine.socket}"))
    add_network(next_worker, task.networks[0].network_id, "middle", "10.98.1")  # it has not seen the others yet
    (attachment,) = next_worker.attachments([])
    assert attachment.interfaces == {
        joined.network_id: Interface(joined.address, mac)
        for joined, mac in zip(task.networks, order.mac_addresses, strict=True)
    }
    assert "default via 10.98.2.254 " in inside, "through the network whose name is the first"
    leave(networks, runtime, task, made.id)


def test_eth0_is_in_the_first_network_and_never_in_ingress(host, networks, runtime):
    def eth0():
        return host.run(["docker", "exec", made.id, "ip", "-4", "-o", "address", "show", "eth0"]).stdout

    task = joined(networks, "web", "more", "ingress")
    made = runtime.start(runtime.create(order_for(task)).id)
    first = 1 if host.engine.request("GET", "/version")["ApiVersion"] >= "1.48" else 2  # older ones go by the names
    assert f" 10.98.{first}.9/" in eth0()
    host.run(["docker", "restart", "-t", "0", made.id])
    assert f" 10.98.{first}.9/" in eth0()
    host.run(["docker", "stop", "-t", "0", made.id])
    successor = Task()
    successor.CopyFrom(task)
    successor.id = new_id()
    del successor.networks[0]
    runtime.take_over(order_for(successor), made.id)
    host.run(["docker", "start", made.id])
    assert " 10.98.2.9/" in eth0()
    leave(networks, runtime, task, made.id)


def test_a_container_with_another_mac_address_is_refused(
    host: Host, networks: DockerNetworks, runtime: DockerRuntime
) -> None:
    task = joined(networks, "front")
    config = {"NetworkMode": f"front.{task.networks[0].network_id}"}
    body: dict[str, object] = {"Image": IMAGE, "Cmd": ["sleep", "1000"], "HostConfig": config}
    mac = {"MacAddress": "02:00:00:00:00:07"}
    if host.engine.request("GET", "/version")["ApiVersion"] < "1.44":
        body.update(mac)
    else:
        body["NetworkingConfig"] = {"EndpointsConfig": {config["NetworkMode"]: mac}}
    container_id = host.engine.request("POST", "/containers/create", body=body)["Id"]
    with pytest.raises(RefusedError, match=r"02:00:00:00:00:07 in the network front\..*other nodes could not reach it"):
        runtime.start(container_id)
    assert host.run(["docker", "ps", "-aq"]).stdout == ""
    leave(networks, runtime, task, container_id)


def test_a_network_may_be_replaced_before_the_container_starts(
    host: Host, networks: DockerNetworks, runtime: DockerRuntime
) -> None:
    task = joined(networks, "front", "back")
    made = runtime.create(order_for(task))
    network_id = task.networks[0].network_id
    networks.remove(network_id)
    with pytest.raises(UnavailableError, match="not found"):
        runtime.start(made.id)
    died = f"docker events --since 60s --until 0s --filter event=die --filter container={made.id}".split()
    assert host.run(died).stdout == "", "it would count as a task that failed"
    with pytest.raises(UnavailableError, match="is not on this node"):
        runtime.create(order_for(task))
    add_network(networks, network_id, "front", "10.98.1")
    assert runtime.start(made.id).phase is Phase.RUNNING
    leave(networks, runtime, task, made.id)


def test_an_image_is_mounted_or_the_needed_version_is_named(host: Host, runtime: DockerRuntime) -> None:
    task = Task(id=new_id(), slot=1)
    task.service_annotations.name = "web"
    task.spec.container.image = IMAGE
    task.spec.container.command.extend(["sleep", "1000"])
    task.spec.container.mounts.add(type=Mount.TYPE_IMAGE, source=IMAGE, target="/other")
    order = order_for(task)
    if host.run(["docker", "version", "-f", "{{.Server.Version}}"]).stdout < "28":
        with pytest.raises(RefusedError, match="28 is needed"):
            runtime.create(order)
        return
    made = runtime.create(order)
    runtime.start(made.id)
    assert "busybox" in host.run(["docker", "exec", made.id, "ls", "/other/bin/"]).stdout
    runtime.remove(made.id)


@pytest.mark.parametrize(
    "options", [{}, {"type": "none", "o": "bind", "device": "/run/shop/a/b"}], ids=["bind", "volume"]
)
def test_a_link_that_comes_after_the_check_gives_a_restricted_task_no_other_folder(
    host: Host, runtime: DockerRuntime, monkeypatch: pytest.MonkeyPatch, options: dict[str, str]
) -> None:
    """The test sees the host as the container image sees its machine: from another mount namespace."""
    init = host.init()
    assert init is not None
    monkeypatch.setenv(ROOT_VARIABLE, f"/proc/{init.pid}/root")
    prepare = """
        mkdir -p /run/shop /run/private/b; echo private >/run/private/b/file
        mount -t tmpfs shop /run/shop; mount --make-shared /run/shop; cd /run/shop
        mkdir -p a/b/disk; echo own >a/b/file; mount -t tmpfs disk a/b/disk; echo disk >a/b/disk/file; echo one >single
    """
    host.run(["sh", "-ec", prepare])
    task = Task(id=new_id(), slot=1, restricted=True)
    task.service_annotations.name = "web"
    spec = task.spec.container
    spec.image = IMAGE
    spec.command.extend(["sleep", "1000"])
    kind, source = (Mount.TYPE_VOLUME, "data") if options else (Mount.TYPE_BIND, "/run/shop/a/b")
    spec.mounts.add(type=kind, source=source, target="/data", volume_driver_opts=options)
    spec.mounts.add(type=Mount.TYPE_BIND, source="/run/shop/single", target="/single", read_only=True)
    files = TaskFiles(Path("/run/node"))
    files.binds.pin(task)  # an attempt that found no image
    made = runtime.create(order_for(files.binds.pin(task)))

    host.run(["sh", "-ec", "cd /run/shop; mv a moved; ln -s /run/private a"])
    runtime.start(made.id)
    seen = host.run(["docker", "exec", made.id, "cat", "/data/file", "/single"]).stdout
    assert seen.split() == ["own", "one"]
    assert host.run(["sh", "-c", f"docker cp {made.id}:/data/file - | tar -xO"]).stdout == "own\n"
    assert host.run(["docker", "exec", made.id, "cat", "/data/disk/file"]).stdout == "disk\n"

    runtime.remove(made.id)
    with pytest.raises(RefusedError, match="/run/shop/a is a link to /run/private on this node"):
        files.binds.pin(task)
    TaskFiles(Path("/run/node")).close()  # the next daemon's
    left = host.run(["sh", "-ec", "ls /run; cat /run/shop/moved/b/disk/file; umount -R /run/shop"]).stdout.split()
    assert "node-binds" not in left
    assert left[-1] == "disk", "the mounts in the source stay"


def test_a_volume_is_mounted_inside_a_read_only_one(
    host: Host, runtime: DockerRuntime, networks: DockerNetworks, monkeypatch: pytest.MonkeyPatch
) -> None:
    init = host.init()
    assert init is not None
    monkeypatch.setenv(ROOT_VARIABLE, f"/proc/{init.pid}/root")
    host.run(["docker", "run", "--rm", "--network", "none", "-v", "inner:/in", IMAGE, "touch", "/in/file"])
    task = joined(networks)
    for source, target in (("outer", "/all"), ("inner", "/all/a/b")):
        task.spec.container.mounts.add(type=Mount.TYPE_VOLUME, source=source, target=target, read_only=True)
    container = runtime.start(runtime.create(order_for(task)).id)
    assert host.run(["docker", "exec", container.id, "ls", "/all/a/b"]).stdout == "file\n"
    runtime.remove(container.id)


def test_a_health_check_passes_before_its_first_interval(
    host: Host, networks: DockerNetworks, runtime: DockerRuntime
) -> None:
    if int(host.engine.request("GET", "/version")["Version"].partition(".")[0]) < 25:
        pytest.skip("the engine has no start interval")
    task = joined(networks, "early")
    check = task.spec.container.healthcheck
    check.test.extend(["CMD-SHELL", "test -e /asked || { touch /asked; exit 1; }"])
    check.interval.FromSeconds(3600)
    check.retries = 1
    made = runtime.create(order_for(task))
    runtime.start(made.id)
    wait_until(lambda: runtime.inspect(made.id).health is not Health.STARTING, "a result of the check", 60)
    assert runtime.inspect(made.id).health is Health.HEALTHY
    leave(networks, runtime, task, made.id)

"""A container outlives its task, on each of Docker's versions."""

import asyncio
import os
import shutil
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from swarm_api.containers_pb2 import LogRead
from swarm_api.dispatcher_pb2 import Assignment, SecretAssignment
from swarm_api.ids import new_id
from swarm_api.node_paths import NodePaths
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import Mount, PortConfig, TaskState
from swarm_worker.core.events import Phase
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.containers import DockerRuntime
from swarm_worker.engine.frames import split_frames
from swarm_worker.engine.log_frames import TIME
from swarm_worker.engine.networks import DockerNetworks
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.log_drain.sources import Sources
from swarm_worker.tasks.runtime import UnusableError

from testbed.cluster import Testbed
from testbed.host import Host
from tests.engines import EACH_OTHER, fetched
from tests.integration.worker.test_engine import Worker, at_work
from tests.integration.worker.test_engine_versions import IMAGE, add_network, joined, leave, order_for
from tests.unit.worker.waiting import until

RUNNING, READY, FAILED = TaskState.TASK_STATE_RUNNING, TaskState.TASK_STATE_READY, TaskState.TASK_STATE_FAILED
#: Counts its runs in a file, and fails when it is told to.
COUNTS = (
    "rm -f /crash; echo x >> /runs; echo run $(wc -l < /runs) $(cat /run/secrets/key);"
    "while [ ! -e /crash ]; do sleep 0.1; done; exit 3"
)


@pytest.fixture(scope="module", params=["installed", *EACH_OTHER])
def host(request: pytest.FixtureRequest) -> Iterator[Host]:
    engine = None if request.param == "installed" else fetched(request.param)
    with Testbed(f"wh{os.getpid()}") as bed:
        yield bed.up(1, images=[IMAGE], engine=engine)[0]


def docker(host, *arguments):
    return host.run(["docker", *arguments]).stdout.strip()


def counter():
    task = Task(id=new_id(), slot=1, desired_state=RUNNING)
    task.service_annotations.name = "web"
    task.spec.container.image = IMAGE
    task.spec.container.command.extend(["sh", "-c", COUNTS])
    task.spec.container.secrets.add(secret_id="key", secret_name="key")
    task.spec.container.mounts.add(type=Mount.TYPE_VOLUME, target="/data")
    return task


def successor(task, container_id):
    following = Task()
    following.CopyFrom(task)
    following.id, following.takes_over = new_id(), container_id
    return following


def secret(data):
    return Assignment(key="secret/key", secret=SecretAssignment(name="key", data=data))


def lines(frames):
    return [frame[TIME.stop + 1 :].decode().strip() for frame in split_frames(frames)[0]]


async def joined_chunks(chunks: AsyncIterator[bytes]) -> bytes:
    return b"".join([chunk async for chunk in chunks])


async def crash(host: Host, worker: Worker, task: Task):
    container_id = (await worker.reaches(task, RUNNING)).container.container_id
    async with asyncio.timeout(60):
        await anext(worker.log_chunks(LogRead(log=task.id, follow=True)))
    await asyncio.to_thread(host.run, ["docker", "exec", "-d", container_id, "touch", "/crash"])
    return (await worker.reaches(task, FAILED)).container


async def test_the_files_stay_and_each_task_has_its_own_lines(host: Host, tmp_path: Path):
    node_id, first = new_id(), counter()
    async with at_work(host, tmp_path, node_id) as worker:
        worker.assign(first, secret(b"one"))
        container_id = (await crash(host, worker, first)).container_id
        second = successor(first, container_id)
        worker.assign(second, secret(b"two"))  # the first one is dropped
        assert (await crash(host, worker, second)).last_output == "run 2 two"
        await until(lambda: worker.kept.find(second.id))
        third = successor(first, container_id)
        third.desired_state = READY
        worker.assign(third, secret(b"three"))
        assert (await worker.reaches(third, READY)).container.exit_code == 0
    # The worker has died between the handover and the start, and the run directory is empty as after a reboot.
    async with at_work(host, tmp_path, node_id) as worker:
        await until(lambda: worker.agent.engine_up, 60)
        worker.assign(third, secret(b"three"))
        await worker.reaches(third, READY)
        paths = NodePaths(tmp_path)
        sources = Sources(worker.http, paths.kept_logs_dir, RunFiles(paths.ended_runs_dir), node_id)
        assert len(await sources.list()) == 2, "the third log has not begun"
        followed = asyncio.create_task(joined_chunks(worker.log_chunks(LogRead(log=third.id, follow=True))))
        third.desired_state = RUNNING
        worker.assign(third, secret(b"three"))
        last = await crash(host, worker, third)
        assert last.container_id == container_id
        assert len(last.anonymous_volumes) == 1
        assert lines(await followed) == ["run 3 three"]

        expected = {first.id: ["run 1 one"], second.id: ["run 2 two"], third.id: ["run 3 three"]}
        await until(lambda: worker.kept.find(third.id))
        shutil.rmtree(paths.kept_logs_dir)
        for read in (LogRead(), LogRead(tail=1), LogRead(tail=1, follow=True), LogRead(tail=1, grep="run")):
            for task_id, own in expected.items():
                read.log = task_id
                assert lines(await worker.log(read)) == own, read
        listed = await sources.list()
        drained = [lines(await joined_chunks(source.frames(LogRead(tail=1)))) for source in listed.values()]
        assert sorted(drained) == list(expected.values())

        worker.assign()
        await until(lambda: not worker.agent.task_count and not any(paths.ended_runs_dir.iterdir()), 60)
        assert {task_id: lines(await worker.log(LogRead(log=task_id))) for task_id in expected} == expected
        assert (await sources.list()).keys() == listed.keys()
        await until(lambda: not any((worker.run_dir / "files").iterdir()))

        fourth = successor(first, container_id)
        worker.assign(fourth, secret(b"four"))
        assert (await worker.reaches(fourth, RUNNING)).message.endswith("the earlier one is gone")
        docker(host, "rm", "-f", worker.status(fourth).container.container_id)


async def test_it_is_checked_early_although_its_first_task_was_not(host: Host, tmp_path: Path):
    first = counter()
    first.spec.container.healthcheck.test.extend(["CMD-SHELL", "test -e /runs"])
    first.spec.container.healthcheck.interval.FromSeconds(3600)
    async with at_work(host, tmp_path, new_id()) as worker:
        worker.assign(first, secret(b"one"))
        await until(lambda: worker.status(first).container.pid, 60)
        container_id = worker.status(first).container.container_id
        docker(host, "kill", container_id)
        await worker.reaches(first, FAILED)
        second = successor(first, container_id)
        second.proven_mounts.append("/data")
        worker.assign(second, secret(b"one"))
        assert (await worker.reaches(second, RUNNING)).container.container_id == container_id
        docker(host, "rm", "-f", container_id)


@pytest.fixture
def networks(host: Host) -> DockerNetworks:
    return DockerNetworks(DockerApi(f"unix://{host.engine.socket}"))


@pytest.fixture
def runtime(host: Host, networks: DockerNetworks, tmp_path: Path) -> DockerRuntime:
    return DockerRuntime(DockerApi(f"unix://{host.engine.socket}"), networks, "n1", RunFiles(tmp_path))


def test_it_gets_the_addresses_of_its_new_task(host: Host, networks: DockerNetworks, runtime: DockerRuntime):
    first = joined(networks, "middle", "alpha", "zeta")
    first.endpoint.ports.add(target_port=80, published_port=8080, publish_mode=PortConfig.PUBLISH_MODE_HOST)
    first.endpoint.ports.add(target_port=81, publish_mode=PortConfig.PUBLISH_MODE_HOST)
    made = runtime.start(runtime.create(order_for(first)).id)
    docker(host, "stop", "-t", "0", made.id)
    second = successor(first, made.id)
    second.networks[0].address, second.networks[1].address = "10.98.1.10", "10.98.2.10"
    for index, name in ((0, "middle"), (2, "zeta")):  # a node has a network only while a task is in it
        networks.remove(first.networks[index].network_id)
        add_network(networks, first.networks[index].network_id, name, f"10.98.{index + 1}")
    order = order_for(second)
    for _ in range(2):
        assert runtime.take_over(order, made.id).phase is Phase.CREATED
    docker(host, "start", made.id)  # only a worker on the host can correct its MAC addresses
    assert runtime.inspect(made.id).task_id == second.id
    inside = docker(host, "exec", made.id, "sh", "-c", "ip route; hostname")
    assert {*(one.address for one in second.networks), made.id[:12]} <= set(inside.split())
    assert "default via 10.98.2.254 " in inside
    (attachment,) = networks.attachments([])
    assert {interface.mac for interface in attachment.interfaces.values()} == set(order.mac_addresses)
    assert ":8080" in docker(host, "port", made.id)
    leave(networks, runtime, second, made.id)


def test_a_sidecar_keeps_its_container_as_long_as_its_partner_does(
    host: Host, networks: DockerNetworks, runtime: DockerRuntime
):
    partner, sidecar = joined(networks), joined(networks)
    sidecar.shares_network_of, sidecar.slot = partner.id, 2
    partner_id, sidecar_id = (runtime.start(runtime.create(order_for(task)).id).id for task in (partner, sidecar))
    docker(host, "stop", "-t", "0", partner_id, sidecar_id)
    partner, sidecar = successor(partner, partner_id), successor(sidecar, sidecar_id)
    sidecar.shares_network_of = partner.id
    for task in (partner, sidecar):
        assert runtime.start(runtime.take_over(order_for(task), task.takes_over).id).phase is Phase.RUNNING
    docker(host, "rm", "-f", partner_id)
    docker(host, "stop", "-t", "0", sidecar_id)
    partner, sidecar = successor(partner, ""), successor(sidecar, sidecar_id)
    sidecar.shares_network_of = partner.id
    partner_id = runtime.start(runtime.create(order_for(partner)).id).id
    with pytest.raises(UnusableError, match="shares the network of a container that was replaced"):
        runtime.take_over(order_for(sidecar), sidecar_id)
    docker(host, "rm", "-f", partner_id, sidecar_id)


def test_only_other_data_make_it_unusable(host: Host, networks: DockerNetworks, runtime: DockerRuntime):
    first = joined(networks)
    first.spec.container.mounts.add(type=Mount.TYPE_VOLUME, target="/data")
    first.spec.container.mounts.add(type=Mount.TYPE_BIND, source="/etc/", target="/of/node/", read_only=True)
    made = runtime.start(runtime.create(order_for(first)).id)
    docker(host, "stop", "-t", "0", made.id)
    second = successor(first, made.id)
    inherited = second.spec.container.mounts.add(type=Mount.TYPE_VOLUME, source="other", target="/data", inherited=True)
    with pytest.raises(UnusableError, match="has other data at /data"):
        runtime.take_over(order_for(second), made.id)
    inherited.source = docker(host, "inspect", "-f", "{{range .Mounts}}{{.Name}}{{end}}", made.id)
    assert runtime.take_over(order_for(second), made.id).task_id == second.id
    runtime.remove(made.id)

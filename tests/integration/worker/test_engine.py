"""The Docker adapter and the agent on a real engine: what the engine really does, and what happens when it crashes."""

import asyncio
import contextlib
import os
import shutil
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from swarm_api.containers_pb2 import LogRead, ReadLogsRequest
from swarm_api.dispatcher_pb2 import Assignment, SecretAssignment, SessionMessage
from swarm_api.ids import new_id
from swarm_api.node_paths import NodePaths
from swarm_api.objects_pb2 import Task, TaskStatus
from swarm_api.types_pb2 import Mount, PortConfig, TaskState
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.containers import DockerRuntime
from swarm_worker.engine.frames import split_frames
from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.networks import DockerNetworks
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.logs.keeper import LogKeeper
from swarm_worker.logs.store import KeptLogs
from swarm_worker.net.engine_networks import BRIDGE, EngineNetwork, Pool
from swarm_worker.rpc.logs import LogRpcs
from swarm_worker.tasks.agent import Agent
from swarm_worker.tasks.assignments_file import AssignmentsFile
from swarm_worker.tasks.files import TaskFiles
from swarm_worker.tasks.runtime import CreateOrder, RefusedError, UnavailableError

from testbed.cluster import Testbed
from testbed.engine import DEFAULT_OPTIONS
from testbed.host import Host
from testbed.images import catalogue
from tests.unit.worker.fakes import FakeNetwork
from tests.unit.worker.waiting import until

NAME = f"we{os.getpid()}"
IMAGE = "busybox:local"
FOREVER = ("sh", "-c", "trap 'exit 0' TERM; while :; do sleep 0.1; done")


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    with Testbed(NAME) as bed:
        (only,) = bed.up(1)
        catalogue.load([only], [IMAGE])
        yield only


@pytest.fixture
def node_id() -> str:
    return new_id()  # containers are known by their node: each test has its own


@pytest.fixture
def runtime(host: Host, node_id: str, tmp_path: Path) -> Iterator[DockerRuntime]:
    api = DockerApi(f"unix://{host.engine.socket}")
    made = DockerRuntime(api, DockerNetworks(api), node_id, RunFiles(tmp_path))
    yield made
    made.close()


class Worker:
    """An agent on the host's engine, and the last status of each task."""

    def __init__(self, host: Host, folder: Path, node_id: str) -> None:
        api = DockerApi(f"unix://{host.engine.socket}")
        self.networks = DockerNetworks(api)
        runtime = DockerRuntime(
            api, self.networks, node_id, RunFiles(NodePaths(folder).ended_runs_dir), ping_timeout_s=2
        )
        # A tmpfs that the host sees, too: one mounted now it would not see, its mounts being its own.
        self.run_dir = Path("/dev/shm") / node_id
        files = TaskFiles(self.run_dir)
        self.agent = Agent(
            runtime,
            FakeNetwork(),
            AssignmentsFile(folder),
            files,
            node_id=node_id,
            cluster_id="cl",
            keep_log=self._keep_log,
        )
        paths = NodePaths(folder, self.run_dir)
        self.kept = KeptLogs(paths.kept_logs_dir)
        self.http = EngineHttp(api)
        self._keeper = LogKeeper(runtime, self.kept, self.agent.assignments, self.agent.record)
        self._rpcs = LogRpcs(self.http, self.agent, paths, None, None)

    async def _keep_log(self, container_id: str, task_id: str) -> None:
        await self._keeper.keep(container_id, task_id)

    async def log_chunks(self, read: LogRead) -> AsyncIterator[bytes]:
        async def requests() -> AsyncIterator[ReadLogsRequest]:
            yield ReadLogsRequest(read=read)

        async for answer in self._rpcs.ReadLogs(requests()):
            yield answer.chunk.frames

    async def log(self, read: LogRead) -> bytes:
        return b"".join([chunk async for chunk in self.log_chunks(read)])

    def assign(self, *items: Task | Assignment) -> None:
        wanted = [Assignment(key=f"task/{i.id}", task=i) if isinstance(i, Task) else i for i in items]
        self.agent.apply(SessionMessage(term=1, full=True, set=wanted))

    def status(self, task: Task) -> TaskStatus:
        found = {report.task_id: report.status for report in self.agent.reports.batch(1000)}
        return found.get(task.id, TaskStatus())

    async def reaches(self, task: Task, state: "TaskState.ValueType") -> TaskStatus:
        await until(lambda: self.status(task).state >= state, 60)
        assert self.status(task).state == state, self.status(task)
        return self.status(task)


@contextlib.asynccontextmanager
async def at_work(host: Host, folder: Path, node_id: str) -> AsyncIterator[Worker]:
    worker = Worker(host, folder, node_id)
    running = asyncio.create_task(worker.agent.run())
    try:
        yield worker
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        await worker.http.close()
        shutil.rmtree(worker.run_dir, ignore_errors=True)


@pytest.fixture
async def worker(host: Host, tmp_path: Path, node_id: str) -> AsyncIterator[Worker]:
    async with at_work(host, tmp_path, node_id) as running:
        yield running
        assert await running.agent.drain(30)


def task(*command: str, image: str = IMAGE) -> Task:
    made = Task(id=new_id(), slot=1, desired_state=TaskState.TASK_STATE_RUNNING)
    made.service_annotations.name = "web"
    made.spec.container.image = image
    made.spec.container.command.extend(command or FOREVER)
    return made


def docker(host: Host, *arguments: str) -> str:
    return host.run(["docker", *arguments]).stdout.strip()


def stopped(running: Task) -> Task:
    wanted = Task()
    wanted.CopyFrom(running)
    wanted.desired_state = TaskState.TASK_STATE_SHUTDOWN
    return wanted


def dividing_time(times: list[str], near: int) -> str:
    """Return a time at which a log divides cleanly. On a busy machine, its two streams are written out of order."""
    cuts = (cut for cut in range(near, 0, -1) if max(times[:cut]) < min(times[cut:]))
    return min(times[next(cuts, 0) :])


@pytest.mark.parametrize("has_terminal", [False, True])
async def test_a_kept_log_reads_as_it_did_from_the_engine(worker: Worker, host: Host, has_terminal: bool) -> None:
    long_lines = r"for byte in x '\377'; do head -c 40000 /dev/zero | tr '\0' $byte; echo; done"
    web = task("sh", "-c", f"seq 4000; seq 20 >&2; {long_lines}; echo; seq 3 >&2; printf unfinished; exit 3")
    web.spec.container.tty = has_terminal
    web.spec.log_driver.options["tag"] = "a b"
    worker.assign(web)
    container_id = (await worker.reaches(web, TaskState.TASK_STATE_FAILED)).container.container_id
    options = docker(host, "inspect", "-f", "{{.HostConfig.LogConfig.Config}}", container_id)
    assert options == "map[max-file:3 max-size:10m tag:a b]"
    whole = await worker.log(LogRead(log=web.id))
    frames, period = split_frames(whole)[0], LogRead()
    period.since.FromJsonString(dividing_time([frame[8:38].decode() for frame in frames], near=3000))
    period.until.FromJsonString(frames[-7][8:38].decode())
    selections = [
        {"details": True},
        {"tail": 0},
        {"tail": 7},
        {"tail": 7, "follow": True},
        {"since": period.since},
        {"since": period.since, "until": period.until, "without_stderr": True},
        {"until": period.since, "tail": 5, "details": True},
        {"without_stdout": True},
    ]
    reads = [LogRead(log=web.id, **selection) for selection in selections]
    before = [await worker.log(read) for read in reads]
    under_way = worker.log_chunks(LogRead(log=web.id, follow=True))
    start = await anext(under_way)

    worker.assign()
    await until(lambda: worker.agent.record(web.id) is None, 60)

    assert start + b"".join([chunk async for chunk in under_way]) == whole
    assert await worker.log(LogRead(log=web.id)) == whole
    for read, expected in zip(reads, before, strict=True):
        assert await worker.log(read) == expected, read
    (kept,) = worker.kept.all()
    assert (kept.service, kept.slot, kept.state, kept.exit_code) == ("web", 1, TaskState.TASK_STATE_FAILED, 3)
    assert not kept.is_cut


async def test_the_log_of_a_crash_outlives_a_removal_by_another_program(worker: Worker, host: Host) -> None:
    web = task("sh", "-c", "echo evidence; exit 3")
    worker.assign(web)
    container_id = (await worker.reaches(web, TaskState.TASK_STATE_FAILED)).container.container_id
    await until(worker.kept.all, 30)
    docker(host, "rm", container_id)
    assert (await worker.log(LogRead(log=web.id))).endswith(b" evidence\n")


@pytest.mark.soak
async def test_the_log_settings_of_a_restarted_engine_are_respected(worker: Worker, host: Host) -> None:
    for flags, expected in (
        (["--log-opt=max-size=7m"], "{json-file map[max-size:7m]}"),
        (["--log-driver=local"], "{local map[]}"),
        ([], "{json-file map[max-file:3 max-size:10m]}"),
    ):
        await asyncio.to_thread(host.engine.stop)
        await until(lambda: not worker.agent.engine_up, 60)
        await asyncio.to_thread(host.engine.start, [*DEFAULT_OPTIONS, *flags])
        web = task("echo", "evidence")
        worker.assign(web)
        container_id = (await worker.reaches(web, TaskState.TASK_STATE_COMPLETE)).container.container_id
        assert docker(host, "inspect", "-f", "{{.HostConfig.LogConfig}}", container_id) == expected
        assert "log-settings" not in docker(host, "ps", "--all")
        worker.assign()
        await until(lambda: not worker.agent.records, 60)
        assert (await worker.log(LogRead(log=web.id))).endswith(b" evidence\n")


async def test_a_task_runs_and_stops_when_asked(worker: Worker, host: Host) -> None:
    web = task()
    worker.assign(web)
    status = await worker.reaches(web, TaskState.TASK_STATE_RUNNING)
    assert docker(host, "inspect", "-f", "{{.State.Running}}", status.container.container_id) == "true"
    worker.assign(stopped(web))
    status = await worker.reaches(web, TaskState.TASK_STATE_SHUTDOWN)
    assert status.container.exit_code == 0
    worker.assign()
    await until(lambda: docker(host, "ps", "-aq", "--filter", f"label=swarm.task.id={web.id}") == "")


async def test_a_writer_of_an_earlier_membership_stops_first(host: Host, tmp_path: Path, node_id: str) -> None:
    script = "trap 'sleep 1; echo stop >> /d/log; exit' TERM; echo start >> /d/log; while :; do sleep 0.1; done"
    old, new, unrelated = (task("sh", "-c", script) for _ in range(3))
    for writer, volume in ((old, node_id), (new, node_id), (unrelated, new_id())):
        writer.spec.container.mounts.add(type=Mount.TYPE_VOLUME, source=volume, target="/d")

    def log() -> list[str]:
        return host.run(["sh", "-c", f"cat /var/lib/docker/volumes/{node_id}/_data/log || true"]).stdout.split()

    (tmp_path / "earlier").mkdir()
    async with at_work(host, tmp_path / "earlier", new_id()) as worker:
        worker.assign(old, unrelated)
        bystander = (await worker.reaches(unrelated, TaskState.TASK_STATE_RUNNING)).container.container_id
        await until(lambda: log() == ["start"], 60)
    async with at_work(host, tmp_path, node_id) as worker:
        worker.assign(new)
        await until(lambda: log().count("start") == 2, 60)
        assert log() == ["start", "stop", "start"]
        assert await worker.agent.drain(30)
    assert docker(host, "inspect", "-f", "{{.State.Running}}", bystander) == "true"
    docker(host, "rm", "-f", bystander)


async def test_a_task_that_ignores_the_signal_is_killed(worker: Worker) -> None:
    deaf = task("sh", "-c", "trap '' TERM; while :; do sleep 0.1; done")
    deaf.spec.container.stop_grace_period.FromMilliseconds(300)
    worker.assign(deaf)
    await worker.reaches(deaf, TaskState.TASK_STATE_RUNNING)
    worker.assign(stopped(deaf))
    assert (await worker.reaches(deaf, TaskState.TASK_STATE_SHUTDOWN)).container.exit_code == 137


@pytest.mark.parametrize(("code", "state"), [(0, TaskState.TASK_STATE_COMPLETE), (7, TaskState.TASK_STATE_FAILED)])
async def test_the_exit_code_is_reported(worker: Worker, code: int, state: "TaskState.ValueType") -> None:
    short = task("sh", "-c", f"exit {code}")
    worker.assign(short)
    assert (await worker.reaches(short, state)).container.exit_code == code


@pytest.mark.parametrize("tty", [False, True])
async def test_a_failure_is_reported_with_the_last_lines(worker: Worker, tty: bool) -> None:
    broken = task("sh", "-c", "exec >&2; echo starting; echo 'no such file: app.conf'; exit 7")
    broken.spec.container.tty = tty
    worker.assign(broken)
    status = await worker.reaches(broken, TaskState.TASK_STATE_FAILED)
    assert status.err == "exited with code 7: no such file: app.conf"
    assert status.container.last_output == "starting\nno such file: app.conf"


async def test_a_log_that_cannot_be_read_is_passed_over(worker: Worker) -> None:
    broken = task("sh", "-c", "echo unseen; exit 7")
    broken.spec.log_driver.name = "none"
    worker.assign(broken)
    status = await worker.reaches(broken, TaskState.TASK_STATE_FAILED)
    assert (status.err, status.container.last_output) == ("exited with code 7", "")


async def test_running_out_of_memory_is_reported(worker: Worker) -> None:
    # A busy engine misses the kernel's notice if it comes right at the container's start or exit.
    hungry = task("sh", "-c", "sleep 2; (x=a; while :; do x=$x$x; done); code=$?; sleep 2; exit $code")
    hungry.spec.resources.limits.memory_bytes = 16 * 1024 * 1024
    worker.assign(hungry)
    status = await worker.reaches(hungry, TaskState.TASK_STATE_FAILED)
    assert status.container.oom_killed, status
    assert "out of memory" in status.err


async def test_a_failed_health_check_is_reported_with_its_output(worker: Worker, host: Host) -> None:
    web = task("sh", "-c", "touch /tmp/ok; trap 'exit 0' TERM; while :; do sleep 0.1; done")
    check = web.spec.container.healthcheck
    check.test.extend(["CMD-SHELL", "test -e /tmp/ok || { echo it is gone; exit 1; }"])
    check.interval.FromMilliseconds(200)
    check.retries = 1
    worker.assign(web)
    status = await worker.reaches(web, TaskState.TASK_STATE_RUNNING)
    docker(host, "exec", status.container.container_id, "rm", "/tmp/ok")
    status = await worker.reaches(web, TaskState.TASK_STATE_FAILED)
    assert (status.err, status.container.health) == ("unhealthy: it is gone", "it is gone")
    await until(lambda: docker(host, "ps", "-q", "--filter", f"label=swarm.task.id={web.id}") == "", 30)


async def test_a_missing_image_rejects_the_task(worker: Worker) -> None:
    unknown = task(image="nobody/has-this:1")
    worker.assign(unknown)
    status = await worker.reaches(unknown, TaskState.TASK_STATE_REJECTED)
    assert status.err.startswith("image nobody/has-this:1 is not on this node and could not be pulled: ")


async def test_a_program_that_does_not_exist_fails_the_task(worker: Worker) -> None:
    wrong = task("no-such-program")
    worker.assign(wrong)
    assert "no-such-program" in (await worker.reaches(wrong, TaskState.TASK_STATE_FAILED)).err


async def test_a_port_that_is_taken_fails_the_task(worker: Worker) -> None:
    first, second = task(), task()
    for each in (first, second):
        each.endpoint.ports.add(target_port=80, published_port=8123, publish_mode=PortConfig.PUBLISH_MODE_HOST)
    worker.assign(first)
    status = await worker.reaches(first, TaskState.TASK_STATE_RUNNING)
    assert [port.published_port for port in status.host_ports] == [8123]
    worker.assign(first, second)
    assert "8123" in (await worker.reaches(second, TaskState.TASK_STATE_FAILED)).err


async def test_a_secret_is_a_file_in_memory_in_the_container(worker: Worker, host: Host) -> None:
    web = task()
    web.spec.container.secrets.add(secret_id="s1", secret_name="password").target.mode = 0o400
    worker.assign(web, Assignment(key="secret/s1", secret=SecretAssignment(id="s1", data=b"hush")))
    status = await worker.reaches(web, TaskState.TASK_STATE_RUNNING)
    container_id = status.container.container_id
    assert docker(host, "exec", container_id, "cat", "/run/secrets/password") == "hush"
    assert docker(host, "exec", container_id, "stat", "-c", "%a %u", "/run/secrets/password") == "400 0"
    assert docker(host, "exec", container_id, "sh", "-c", "echo x >/run/secrets/password || echo no").endswith("no")


async def test_twenty_tasks_start_in_parallel(worker: Worker) -> None:
    many = [task() for _ in range(20)]
    worker.assign(*many)
    for each in many:
        await worker.reaches(each, TaskState.TASK_STATE_RUNNING)


async def test_a_restarted_daemon_adopts_its_containers(host: Host, tmp_path: Path, node_id: str) -> None:
    web = task()
    async with at_work(host, tmp_path, node_id) as first:
        first.assign(web)
        before = await first.reaches(web, TaskState.TASK_STATE_RUNNING)
    async with at_work(host, tmp_path, node_id) as again:
        again.assign(web)
        after = await again.reaches(web, TaskState.TASK_STATE_RUNNING)
        assert after.container == before.container
        docker(host, "kill", before.container.container_id)
        assert (await again.reaches(web, TaskState.TASK_STATE_FAILED)).container.exit_code == 137
        assert await again.agent.drain(30)


async def test_a_task_that_finished_differs_from_one_that_was_stopped(host: Host, tmp_path: Path, node_id: str) -> None:
    once, early = task("sleep", "1"), task("true")
    polite, late = (task("sh", "-c", "trap 'exit 0' TERM; sleep 600 & wait") for _ in range(2))
    async with at_work(host, tmp_path, node_id) as first:
        first.assign(once, early, polite, late)
        await first.reaches(once, TaskState.TASK_STATE_COMPLETE)
        await first.reaches(early, TaskState.TASK_STATE_COMPLETE)
        running = await first.reaches(polite, TaskState.TASK_STATE_RUNNING)
        stopped_later = await first.reaches(late, TaskState.TASK_STATE_RUNNING)
        docker(host, "stop", running.container.container_id)
        assert "stopped by another program" in (await first.reaches(polite, TaskState.TASK_STATE_FAILED)).err
    docker(host, "stop", stopped_later.container.container_id)  # while no worker looks
    async with at_work(host, tmp_path, node_id) as again:
        again.assign(once, early, polite, late)
        assert "stopped by another program" in (await again.reaches(late, TaskState.TASK_STATE_FAILED)).err
        assert await again.agent.drain(30)


async def test_an_engine_crash_is_reported_and_costs_no_task(worker: Worker, host: Host) -> None:
    web = task()
    worker.assign(web)
    before = await worker.reaches(web, TaskState.TASK_STATE_RUNNING)
    host.engine.crash()
    await until(lambda: worker.agent.description.engine_error, 30)
    assert "Docker does not answer on" in worker.agent.description.engine_error
    late = task()
    worker.assign(web, late)
    await until(lambda: worker.status(late).message == "waiting for the Docker engine")
    await asyncio.to_thread(host.engine.start)
    await worker.reaches(late, TaskState.TASK_STATE_RUNNING)
    assert worker.status(web).container.container_id == before.container.container_id
    assert worker.agent.description.engine_error == ""


async def test_an_engine_that_hangs_is_reported_and_resumes(worker: Worker, host: Host) -> None:
    web = task()
    worker.assign(web)
    before = await worker.reaches(web, TaskState.TASK_STATE_RUNNING)
    late = task()
    with host.engine.frozen():
        worker.assign(web, late)
        await until(lambda: worker.agent.description.engine_error, 30)
        assert "did not answer in time" in worker.agent.description.engine_error
        assert worker.status(web).state == TaskState.TASK_STATE_RUNNING
    await worker.reaches(late, TaskState.TASK_STATE_RUNNING)
    await until(lambda: not worker.agent.description.engine_error, 30)
    assert worker.status(web).container.container_id == before.container.container_id
    assert len(docker(host, "ps", "-q", "--filter", f"label=swarm.task.id={late.id}").split()) == 1


def test_one_container_a_task_also_when_the_first_answer_was_lost(runtime: DockerRuntime, host: Host) -> None:
    order = CreateOrder(task(), "cl", "n1")
    lost = runtime.create(order)
    made = runtime.create(order)
    assert made.id != lost.id, "one that was never started is created again"
    runtime.start(made.id)
    assert runtime.create(order).id == made.id, "one that was started is adopted"
    runtime.remove(made.id)
    runtime.remove(made.id)
    assert docker(host, "ps", "-aq", "--filter", f"label=swarm.task.id={order.task.id}") == ""


def test_an_older_volume_opens_no_folder_that_is_out_of_bounds(runtime: DockerRuntime, host: Host) -> None:
    for name, folder in (("sockets", "/run"), ("logs", "/var/log")):
        docker(host, "volume", "create", "-o", "type=none", "-o", "o=bind", "-o", f"device={folder}", name)
    wanted = task()
    wanted.spec.container.mounts.add(type=Mount.TYPE_VOLUME, source="logs", target="/a")
    wanted.spec.container.mounts.add(type=Mount.TYPE_VOLUME, source="new", target="/b")
    runtime.create(CreateOrder(wanted, "cl", "n1"))
    wanted.spec.container.mounts.add(type=Mount.TYPE_VOLUME, source="sockets", target="/c")
    with pytest.raises(RefusedError, match="the mount of sockets leads to /run on this node"):
        runtime.create(CreateOrder(wanted, "cl", "n1"))
    wanted.restricted = True
    with pytest.raises(RefusedError, match="the volume logs is the folder /var/log on this node"):
        runtime.create(CreateOrder(wanted, "cl", "n1"))
    docker(host, "volume", "create", "-o", "type=ext4", "-o", "device=/dev/sda1", "disk")
    wanted.spec.container.mounts[0].source = "disk"
    with pytest.raises(RefusedError, match="the volume disk with the volume option type=ext4"):
        runtime.create(CreateOrder(wanted, "cl", "n1"))


def test_a_bridge_network_is_created_found_and_removed(host: Host) -> None:
    networks = DockerNetworks(DockerApi(f"unix://{host.engine.socket}"))
    network_id = new_id()
    wanted = EngineNetwork(network_id, "front", BRIDGE, {}, Pool("10.99.0.0/24", "10.99.0.7", "10.99.0.0/29"))
    networks.ensure(wanted)
    made = host.engine.request("GET", f"/networks/front.{network_id}")["Id"]
    networks.ensure(wanted)
    assert host.engine.request("GET", f"/networks/front.{network_id}")["Id"] == made
    again = DockerNetworks(DockerApi(f"unix://{host.engine.socket}"))
    assert again.docker_names([network_id]) == {network_id: f"front.{network_id}"}
    networks.remove(network_id)
    networks.remove(network_id)
    assert network_id not in networks.network_ids()


def test_without_an_engine_the_reason_and_the_remedy_are_given(tmp_path: Path) -> None:
    api = DockerApi(f"unix://{tmp_path}/docker.sock")
    runtime = DockerRuntime(api, DockerNetworks(api), "n1", RunFiles(tmp_path))
    description = runtime.describe()
    assert "install or start it" in description.engine_error
    assert description.resources.nano_cpus > 0
    with pytest.raises(UnavailableError, match="Docker does not answer"):
        runtime.signal("c1", "SIGTERM")

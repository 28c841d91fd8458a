"""The agent on a fake engine and network: order of effects, pulls, files, and what survives a restart."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
from structlog import BoundLogger, wrap_logger
from structlog.testing import LogCapture
from swarm_api.dispatcher_pb2 import (
    Assignment,
    ConfigAssignment,
    EndpointAssignment,
    NetworkAssignment,
    SecretAssignment,
    SessionMessage,
)
from swarm_api.objects_pb2 import Task, TaskStatus
from swarm_api.runtime._restarts import recent_failures
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount, TaskState
from swarm_worker.core import events, machine
from swarm_worker.net.errors import Problem
from swarm_worker.tasks import agent
from swarm_worker.tasks.agent import Agent
from swarm_worker.tasks.assignments_file import AssignmentsFile
from swarm_worker.tasks.executor import PinCopy, ProvideImage, no_copy, only_pull
from swarm_worker.tasks.runtime import RefusedError, RegistryBusyError, UnavailableError

from tests.programs import gives_files_away
from tests.unit.worker.fakes import FakeEngine, FakeNetwork, FilesOnDisk
from tests.unit.worker.story import make_task
from tests.unit.worker.waiting import until


class Node:
    """An agent at work, and what it would report."""

    def __init__(
        self,
        folder: Path,
        engine: FakeEngine,
        network: FakeNetwork,
        provide: ProvideImage = only_pull,
        provide_by_pull: ProvideImage = only_pull,
        pin_copy: PinCopy = no_copy,
    ) -> None:
        self.engine, self.network = engine, network
        self.agent = Agent(
            engine,
            network,
            AssignmentsFile(folder),
            FilesOnDisk(folder),
            node_id="n1",
            cluster_id="cl",
            provide_image=provide,
            provide_by_pull=provide_by_pull,
            pin_copy=pin_copy,
            has_clients=self._has_clients,
        )
        self.sequence = 0
        self.clients = 0  # one leaves at each look
        self.looks = 0

    async def _has_clients(self, _container: object) -> bool:
        self.looks += 1
        return self.looks <= self.clients

    def assign(self, *items: Task | Assignment) -> None:
        """The leader's whole set of assignments."""
        wanted = [Assignment(key=f"task/{i.id}", task=i) if isinstance(i, Task) else i for i in items]
        self.agent.apply(SessionMessage(term=1, full=True, set=wanted))

    def state(self, task_id: str = "t1") -> int:
        found = {r.task_id: r.status.state for r in self.agent.reports.batch(100)}
        return found.get(task_id, 0)

    def error(self) -> str:
        return self.agent.reports.batch(1)[0].status.err


@contextlib.asynccontextmanager
async def at_work(
    folder: Path,
    engine: FakeEngine | None = None,
    provide: ProvideImage = only_pull,
    provide_by_pull: ProvideImage = only_pull,
    pin_copy: PinCopy = no_copy,
) -> AsyncIterator[Node]:
    worker = Node(folder, engine or FakeEngine(), FakeNetwork(), provide, provide_by_pull, pin_copy)
    running = asyncio.create_task(worker.agent.run())
    await asyncio.wait_for(worker.agent.described.wait(), 10)
    try:
        yield worker
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


def network(network_id: str) -> Assignment:
    return Assignment(key=f"network/{network_id}", network=NetworkAssignment(network_id=network_id))


@pytest.fixture(autouse=True)
def _no_leader_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(agent, "MAX_START_DELAY_S", 0.0)


async def test_a_container_is_created_after_its_network_and_gets_its_addresses(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        worker.assign(make_task(networks=["net1"]), network("net1"))
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        order = worker.engine.orders[0]
        assert (order.dns_servers, order.mac_addresses) == (("10.0.0.1",), ("mac-10.0.0.5",))
        assert (order.node_id, order.cluster_id) == ("n1", "cl")


@pytest.mark.parametrize(
    ("desired", "other_serves", "clients", "looks"),
    [
        (TaskState.TASK_STATE_SHUTDOWN, False, 0, 1),
        (TaskState.TASK_STATE_SHUTDOWN, False, 2, 3),
        (TaskState.TASK_STATE_SHUTDOWN, True, 0, 0),
        (TaskState.TASK_STATE_REMOVE, False, 0, 0),
    ],
    ids=["the only one", "with clients", "another serves", "removed"],
)
async def test_only_the_last_replica_stops_as_soon_as_its_clients_have_left(
    tmp_path, monkeypatch, desired, other_serves, clients, looks
):
    monkeypatch.setattr(agent, "MAX_DRAIN_S", 0.0)
    monkeypatch.setattr("swarm_worker.core.plan.DRAIN_S", 3600 if looks else 0.2)
    task = make_task(networks=["net1"])
    task.service_id = "web"
    other = Assignment(key="endpoint/t2", endpoint={"task_id": "t2", "service_id": "web", "serving": other_serves})
    async with at_work(tmp_path) as worker:
        worker.clients = clients
        worker.assign(task, network("net1"))
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        task.desired_state = desired
        worker.assign(task, network("net1"), other)
        await until(lambda: worker.state() == TaskState.TASK_STATE_SHUTDOWN)
        assert worker.looks == looks


async def test_a_container_s_name_servers_follow_the_networks(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        worker.assign(make_task(networks=["net1"]), network("net1"))
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        (file,) = worker.engine.orders[0].files
        assert (file.target, file.source.read_text().splitlines()[0]) == ("/etc/resolv.conf", "nameserver 10.0.0.1")
        mounted = file.source.stat().st_ino
        worker.network.resolvers = ("10.0.0.7", "10.0.0.8")
        worker.assign(make_task(networks=["net1"]), network("net1"), network("net2"))
        await until(lambda: "nameserver 10.0.0.7\nnameserver 10.0.0.8\n" in file.source.read_text())
        assert file.source.stat().st_ino == mounted


async def test_a_task_leaves_load_balancing_before_it_is_stopped(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        worker.engine.calls = worker.network.log  # one list: their order is what counts
        worker.assign(make_task())
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        worker.network.log.clear()
        worker.assign(make_task(desired=TaskState.TASK_STATE_SHUTDOWN), network("net1"))
        await until(lambda: worker.state() == TaskState.TASK_STATE_SHUTDOWN)
        assert worker.network.log.index("apply 2") < worker.network.log.index("signal c-t1 SIGTERM")


async def test_a_missing_image_is_pulled_once_for_all_tasks_that_wait_for_it(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        tasks = [make_task(f"t{number}") for number in range(3)]
        for task in tasks:
            task.spec.container.image = "remote/web:1"
        worker.assign(*tasks)
        await until(lambda: all(worker.state(t.id) == TaskState.TASK_STATE_RUNNING for t in tasks))
        assert worker.engine.calls.count("pull remote/web:1") == 1
        assert TaskStatus.PULL_COMPLETE in {report.status.pull for report in worker.agent.reports.batch(3)}


async def test_a_pull_has_a_login_also_if_the_task_that_began_the_search_is_gone(tmp_path: Path) -> None:
    searches: list[Callable[[str], None]] = []
    may_pull = asyncio.Event()

    async def provide(_image: str, pull: Callable[[], Awaitable[None]], progress: Callable[[str], None]) -> None:
        searches.append(progress)
        await may_pull.wait()
        await pull()

    def assign(task_id: str) -> None:
        task, login = make_task(task_id), Assignment(key=f"registry/{task_id}")
        task.spec.container.image = "private/web:1"
        login.registry.sources.add(host="docker.io", username="me", password="secret")
        worker.assign(task, login)

    def is_waiting(task_id: str) -> bool:
        for progress in searches:
            progress("looking")
        return any(one.task_id == task_id and "looking" in one.status.message for one in worker.agent.reports.batch(9))

    async with at_work(tmp_path, provide=provide) as worker:
        assign("t1")
        await until(lambda: is_waiting("t1"))
        assign("t2")
        await until(lambda: is_waiting("t2"))
        may_pull.set()
        await until(lambda: worker.state("t2") >= TaskState.TASK_STATE_RUNNING)
        assert worker.state("t2") == TaskState.TASK_STATE_RUNNING


async def test_a_pull_without_a_login_does_not_fail_a_service_that_has_one(tmp_path: Path) -> None:
    both_search = asyncio.Barrier(2)

    async def provide(_image: str, pull: Callable[[], Awaitable[None]], _progress: Callable[[str], None]) -> None:
        await both_search.wait()
        await pull()

    async with at_work(tmp_path, provide=provide) as worker:
        tasks, login = [make_task("t1"), make_task("t2")], Assignment(key="registry/t2")
        for task in tasks:
            task.service_id, task.spec.container.image = task.id, "private/web:1"
        login.registry.sources.add(host="docker.io", username="me", password="secret")
        worker.assign(*tasks, login)
        await until(lambda: min(map(worker.state, ("t1", "t2"))) >= TaskState.TASK_STATE_RUNNING)
        assert (worker.state("t1"), worker.state("t2")) == (TaskState.TASK_STATE_REJECTED, TaskState.TASK_STATE_RUNNING)


async def test_an_image_that_a_template_names_comes_from_its_registry(tmp_path: Path) -> None:
    async def refuse(*_: object) -> None:
        raise UnavailableError("None of this node's tasks names this image.")

    async with at_work(tmp_path, provide=refuse) as worker:
        task = make_task()
        task.spec.container.mounts.add(type=Mount.TYPE_IMAGE, source="remote/data:{{.Node.ID}}", target="/data")
        worker.assign(task)
        await until(lambda: "pull remote/data:n1" in worker.engine.calls)


async def test_an_image_that_a_task_mounts_is_fetched_too(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        task = make_task()
        task.spec.container.mounts.add(type=Mount.TYPE_IMAGE, source="remote/data:1", target="/data")
        worker.assign(task)
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        assert [call for call in worker.engine.calls if call.startswith("pull")] == ["pull remote/data:1"]


async def test_a_node_whose_engine_is_down_still_reports_its_images(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        worker.engine.up = False
        await worker.agent.describe()
        assert worker.agent.description.engine_error
        assert [image.names for image in worker.agent.description.images] == [["busybox:local"]]


@pytest.mark.parametrize(
    ("policy", "why"),
    [
        (
            ContainerSpec.PULL_POLICY_MISSING,
            "image web:1 is not on this node and could not be pulled: no registry has it",
        ),
        (
            ContainerSpec.PULL_POLICY_NEVER,
            "image web:1 is not on this node, and its pull policy is never",
        ),
    ],
)
async def test_a_missing_image_rejects_the_task_with_the_reason(
    tmp_path: Path, policy: "ContainerSpec.PullPolicy.ValueType", why: str
) -> None:
    async with at_work(tmp_path) as worker:
        task = make_task()
        task.spec.container.image, task.spec.container.pull_policy = "web:1", policy
        worker.assign(task)
        await until(lambda: worker.state() == TaskState.TASK_STATE_REJECTED)
        assert worker.error() == why


@pytest.mark.parametrize(
    ("busy_answers", "end"), [(2, TaskState.TASK_STATE_RUNNING), (3, TaskState.TASK_STATE_REJECTED)]
)
async def test_a_task_waits_a_while_for_a_busy_registry(tmp_path, monkeypatch, busy_answers, end):
    errors = [RegistryBusyError("too many requests")] * busy_answers

    def pull(image, *_):
        if errors:
            raise errors.pop()
        worker.engine.images.add(image)

    monkeypatch.setattr("swarm_worker.tasks.busy_registries._PAUSES_S", (0, 0))
    async with at_work(tmp_path) as worker:
        monkeypatch.setattr(worker.engine, "pull", pull)
        task = make_task()
        task.spec.container.image = "web:1"
        worker.assign(task)
        await until(lambda: worker.state() == end)
        assert not errors


async def test_a_failed_pull_does_not_deny_an_image_that_is_there(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        task = make_task()
        task.spec.container.pull_policy = ContainerSpec.PULL_POLICY_ALWAYS
        worker.assign(task)
        await until(lambda: worker.state() == TaskState.TASK_STATE_REJECTED)
        assert worker.error() == "image busybox:local could not be pulled: no registry has it"


async def test_a_mount_that_a_link_leads_to_the_engine_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "innocent").symlink_to("/run/docker.sock")
    async with at_work(tmp_path) as worker:
        task = make_task()
        task.spec.container.mounts.add(type=Mount.TYPE_BIND, source=f"{tmp_path}/innocent", target="/x")
        worker.assign(task)
        await until(lambda: worker.state() == TaskState.TASK_STATE_REJECTED)
        assert worker.error().endswith(
            "innocent leads to /run/docker.sock on this node, which the service's policy does not allow"
        )


@pytest.mark.parametrize("ends", [True, False])
@gives_files_away
async def test_secrets_are_files_in_memory_until_the_container_ends_or_the_task_is_dropped(
    tmp_path: Path, ends: bool
) -> None:
    task = make_task()
    reference = task.spec.container.secrets.add(secret_id="s1", secret_name="password")
    reference.target.mode = 0o400
    secret = Assignment(key="secret/s1", secret=SecretAssignment(id="s1", data=b"hush"))
    async with at_work(tmp_path) as worker:
        worker.assign(task, secret)
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        (file,) = worker.engine.orders[0].files
        assert (file.target, file.source.read_bytes(), file.source.stat().st_mode & 0o777) == (
            "/run/secrets/password",
            b"hush",
            0o400,
        )
        if ends:
            worker.engine.exits("c-t1", 1)
        else:
            worker.assign()
        await until(lambda: not file.source.exists())
    assert b"hush" not in (tmp_path / "worker" / "assignments").read_bytes()


async def test_a_restarted_daemon_adopts_its_containers_without_any_manager(tmp_path: Path) -> None:
    engine = FakeEngine()
    async with at_work(tmp_path, engine) as worker:
        worker.assign(make_task(), network("net1"))
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
    engine.calls.clear()
    async with at_work(tmp_path, engine) as again:
        await until(lambda: "apply 2" in again.network.log)
        assert engine.calls == []
        engine.exits("c-t1", 1)
        await until(lambda: again.state() == TaskState.TASK_STATE_FAILED)


async def test_after_a_restart_containers_are_removed_only_on_a_leader_s_word(tmp_path: Path) -> None:
    engine = FakeEngine()
    async with at_work(tmp_path, engine) as worker:
        worker.assign(make_task())
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
    async with at_work(tmp_path / "lost", engine) as again:
        assert engine.containers
        again.assign()
        await until(lambda: not engine.containers)


async def test_a_draining_node_removes_all_tasks_and_accepts_no_more(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        worker.assign(make_task("t1"), make_task("t2"), network("net1"))
        await until(lambda: worker.state("t2") == TaskState.TASK_STATE_RUNNING == worker.state("t1"))
        assert await worker.agent.drain(5)
        worker.assign(make_task("t3"))
        await worker.agent.leave_networks()
        assert worker.engine.containers == {}
        assert {worker.state("t1"), worker.state("t2"), worker.state("t3")} == {TaskState.TASK_STATE_SHUTDOWN, 0}
        assert worker.network.log[-3:] == ["invalidate", "apply 0", "leave"]


async def test_a_node_that_drains_right_after_its_start_removes_its_containers(tmp_path: Path) -> None:
    """`swarm-cli leave` starts a daemon that does not run."""
    engine = FakeEngine()
    async with at_work(tmp_path, engine) as worker:
        worker.assign(make_task())
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
    again = Node(tmp_path, engine, FakeNetwork(), only_pull, only_pull)
    async with asyncio.TaskGroup() as group:
        running = group.create_task(again.agent.run())
        assert await again.agent.drain(15)
        assert not engine.containers
        running.cancel()


async def test_templates_are_expanded_with_this_node_s_values(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        task = make_task()
        task.spec.container.env.append("NODE={{.Node.Hostname}} {{.Task.ID}}")
        worker.assign(task)
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        assert list(worker.engine.orders[0].task.spec.container.env) == ["NODE=n1 t1"]
        assert "{{" in worker.agent.assignments.tasks()["t1"].spec.container.env[0]  # as assigned


async def test_an_unknown_template_rejects_the_task(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        task = make_task()
        task.spec.container.env.append("NODE={{.Nodes}}")
        worker.assign(task)
        await until(lambda: worker.state() == TaskState.TASK_STATE_REJECTED)
        assert "{{.Nodes}} is not a template" in worker.error()


@gives_files_away
async def test_templates_in_a_config_are_expanded_if_it_enables_them(tmp_path: Path) -> None:
    async with at_work(tmp_path) as worker:
        task, text = make_task(), b"{{.Node.Hostname}}"
        configs = [ConfigAssignment(id=f"c{n}", name=f"c{n}", data=text, templating=n == 0) for n in range(2)]
        for config in configs:
            task.spec.container.configs.add(config_id=config.id, config_name=config.name).target.name = f"/{config.id}"
        worker.assign(task, *(Assignment(key=f"config/{config.id}", config=config) for config in configs))
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        assert [file.source.read_bytes() for file in worker.engine.orders[0].files] == [b"n1", text]


async def test_the_managers_learn_of_problems_with_networks_that_last(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent, "PROBLEM_DELAY_S", 0.0)
    async with at_work(tmp_path) as worker:
        worker.network.problems = [Problem("nft is missing."), Problem("No route."), Problem("MTU is wrong.", "net1")]
        worker.assign(network("net1"))
        reported = ["MTU is wrong.", "nft is missing. No route."]
        await until(lambda: list(worker.agent.description.network_problems) == reported)
        worker.network.problems = []
        worker.assign()
        await until(lambda: not worker.agent.description.network_problems)


@pytest.mark.parametrize(("call", "verb"), [("create",) * 2, ("start",) * 2, ("signal", "stop"), ("remove",) * 2])
async def test_the_managers_learn_of_a_step_that_keeps_failing(tmp_path, monkeypatch, call, verb):
    def fail(*_):
        raise UnavailableError("it is busy")

    for delay in ("PROBLEM_DELAY_S", "STUCK_POLL_S", "RESYNC_DELAY_S"):
        monkeypatch.setattr(agent, delay, 0.01)
    async with at_work(tmp_path) as worker:
        setattr(worker.engine, call, fail)
        worker.assign(make_task())
        if call in ("signal", "remove"):
            await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
            worker.assign()
        await until(lambda: worker.agent.description.stuck_tasks == {"t1": f"cannot {verb} the container: it is busy"})
        delattr(worker.engine, call)
        await until(lambda: not worker.agent.description.stuck_tasks)


async def test_what_the_engine_s_error_says_is_not_repeated_as_a_problem_with_networks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent, "PROBLEM_DELAY_S", 0.0)
    async with at_work(tmp_path) as worker:
        worker.engine.up = False
        worker.network.problems = [Problem("nft is missing."), Problem("it is off"), Problem("it is off", "net1")]
        worker.assign(network("net1"))
        await until(lambda: list(worker.agent.description.network_problems) == ["nft is missing."])
        assert worker.agent.description.engine_error == "it is off"


async def test_what_a_node_has_confirmed_survives_a_crash(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Else the next daemon would put a task back into load balancing that was stopped on this one's word."""
    monkeypatch.setattr(agent, "SAVE_DELAY_S", 3600.0)
    serving = Assignment(key="endpoint/net1/t9", endpoint=EndpointAssignment(serving=True))
    leaving = Assignment(key=serving.key, endpoint=EndpointAssignment(task_id="t9"))
    file = AssignmentsFile(tmp_path)
    file.save(SessionMessage(full=True, set=[serving]))
    async with at_work(tmp_path) as worker:
        worker.agent.apply(SessionMessage(session_id="s1", sequence=1, full=True, set=[serving]))
        worker.agent.apply(SessionMessage(session_id="s1", sequence=2, set=[leaving]))
        await until(lambda: worker.agent.assignments.applied_in("s1") == 2)
        assert list(file.load().set) == [leaving]


@pytest.mark.parametrize("name", ["plan", "written_data"])
async def test_a_task_that_makes_the_core_raise_does_not_stop_the_others_and_is_tried_again(
    tmp_path, monkeypatch, name
):
    working = getattr(machine, name)

    def fail_for_the_odd_one(subject, *rest):
        spec = subject.task.spec if rest else subject
        if spec.container.user == "odd":
            raise ValueError("a bug")
        return working(subject, *rest)

    monkeypatch.setattr(agent, "REPAIR_DELAY_S", 0.01)
    monkeypatch.setattr(machine, name, fail_for_the_odd_one)
    odd, other = make_task(), make_task()
    odd.spec.container.user, other.id = "odd", "t2"
    async with at_work(tmp_path) as worker:
        worker.assign(odd, other)
        await until(lambda: worker.state("t2") == TaskState.TASK_STATE_RUNNING)
        assert recent_failures() == {"tasks": "task t1: ValueError: a bug"}
        assert worker.state("t1") < TaskState.TASK_STATE_PREPARING
        monkeypatch.setattr(machine, name, working)
        await until(lambda: worker.state("t1") == TaskState.TASK_STATE_RUNNING)


async def test_an_engines_error_quotes_no_value_in_the_report_or_the_log(tmp_path, monkeypatch):
    def refuse(*_):
        raise RefusedError('exec: "mysql -phunter2": not found')

    task = make_task()
    task.spec.container.command[:] = ["mysql -phunter2"]
    logged = LogCapture()
    monkeypatch.setattr(agent, "log", wrap_logger(None, processors=[logged], wrapper_class=BoundLogger))
    async with at_work(tmp_path) as worker:
        worker.engine.start = refuse
        worker.assign(task)
        await until(lambda: worker.state() == TaskState.TASK_STATE_FAILED)
    errors = {line["event"]: line["error"] for line in logged.entries if line.get("error")}
    assert errors == dict.fromkeys(("step failed", "task"), 'exec: "mysql (withheld)": not found')


async def test_a_step_that_raises_unexpectedly_is_tried_again(tmp_path, monkeypatch):
    monkeypatch.setattr(agent, "RESYNC_DELAY_S", 0.01)
    async with at_work(tmp_path) as worker:
        worker.engine.start = lambda *_: {}["label"]
        worker.assign(make_task())
        await until(lambda: recent_failures() == {"task steps": "task t1: KeyError: 'label'"})
        del worker.engine.start
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)


async def test_tasks_stop_while_the_networking_keeps_raising_and_start_when_it_works(tmp_path):
    async with at_work(tmp_path) as worker:
        worker.assign(make_task())
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        worker.network.apply = lambda *_, **__: {}["subnet"]
        stopped, other = make_task(), make_task(networks=["net1"])
        stopped.desired_state, other.id = TaskState.TASK_STATE_SHUTDOWN, "t2"
        worker.assign(stopped, other, network("net1"))
        await until(lambda: worker.state() == TaskState.TASK_STATE_SHUTDOWN)
        assert recent_failures() == {"networks": "KeyError: 'subnet'"}
        del worker.network.apply
        worker.assign(stopped, other, network("net1"))
        await until(lambda: worker.state("t2") == TaskState.TASK_STATE_RUNNING)


@pytest.mark.parametrize("is_known", [True, False], ids=["known", "after a restart of the worker"])
def test_a_task_whose_container_cannot_be_read_is_neither_failed_nor_made_again(is_known):
    core, task = machine.Machine(), make_task()
    task.status.state = TaskState.TASK_STATE_RUNNING
    listing = events.EngineUp((events.Container("c1", "t1", events.Phase.RUNNING),))
    core.handle(events.TasksAssigned({"t1": task}, 0))
    core.handle(events.NetworksApplied(0, frozenset(), {}))
    if is_known:
        core.handle(listing)
    assert core.handle(events.EngineUp((), unreadable_tasks=frozenset({"t1"}))) == []
    core.handle(listing)
    assert core.records["t1"].running
    assert core.records["t1"].state == TaskState.TASK_STATE_RUNNING

"""People's ways into containers: which task, who may, what is recorded, and when it ends."""

import asyncio
import json
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message
from swarm_api.containers_pb2 import (
    AttachRequest,
    CommandOwner,
    DeleteVolumeDataRequest,
    ExecRequest,
    ExecStart,
    FindTaskRequest,
    ForwardRequest,
    ForwardStart,
    GetArchiveRequest,
    ListProcessesRequest,
    PauseTaskRequest,
    ProcessInput,
    ProcessOutput,
    PutArchiveRequest,
    ReadLogsRequest,
    RunRequest,
    RunStart,
    StatPathRequest,
)
from swarm_api.control_pb2 import CreateServiceRequest, CreateServiceResponse, RemoveRequest
from swarm_api.objects_pb2 import Network, Service, Task, Volume
from swarm_api.specs_pb2 import NetworkSpec, PrivilegePolicy
from swarm_api.types_pb2 import NodeState, TaskState
from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.tunnels import serialized
from swarm_manager.errors import DeniedError, NotFoundError, RefusedError
from swarm_manager.relay.service import ContainerRpcs
from swarm_manager.relay.use_audit import program_name
from swarm_manager.rpc.auth import LOCAL_ADMIN, USER, Caller, set_caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.status import StatusError
from swarm_worker.manager_link import tunnels as node_side

from tests.unit.manager.in_process_manager import door_to
from tests.unit.manager.stores import MemoryStore, cluster, furnished, node
from tests.unit.manager.test_permitted import person
from tests.unit.test_tunnels import Link, linked
from tests.unit.worker.waiting import until

EXEC, RUN = "/swarm.v1.Containers/Exec", "/swarm.v1.Containers/Run"
PAUSE = "/swarm.v1.Containers/PauseTask"
RUNNING, FAILED = TaskState.TASK_STATE_RUNNING, TaskState.TASK_STATE_FAILED


def task(service: str, slot: int = 1, state: "TaskState.ValueType" = RUNNING, node_id: str = "w1") -> Task:
    found = Task(id=f"{service}{slot}{node_id}", service_id=f"id-of-{service}", slot=slot, node_id=node_id)
    found.service_annotations.name = service
    found.status.state, found.desired_state = state, RUNNING
    return found


def privileged(found: Task) -> Task:
    found.spec.container.privileged = True
    return found


class Entrance:
    """A manager's door to the containers of a node on which every command echoes what it reads."""

    def __init__(self, link: Link) -> None:
        self.store = link.store
        self.records: list[dict[str, Any]] = []
        self.running = 0
        self.starts: list[ExecStart] = []
        self.job = Service()
        link.worker = node_side.Tunnels(grpc.aio.insecure_channel, self._answer)
        rpcs = ContainerRpcs(link.store, link.tunnels, self._record, self._ask)
        self.door: Door = door_to({EXEC: rpcs.Exec, RUN: rpcs.Run, PAUSE: rpcs.PauseTask})
        self.store.put(person("bob", "deployer@shop", "deployer@blog"), person("alice", "admin"))

    async def _record(self, records: list[bytes]) -> None:
        self.records += [json.loads(b"{%s}" % record) for record in records]

    async def _ask(self, method: str, request: Message) -> bytes:
        """What the Control service does with one-off jobs."""
        if isinstance(request, CreateServiceRequest):
            self.job = Service(id="job", spec=request.spec)
            self.store.put(self.job)
            return CreateServiceResponse(service=self.job).SerializeToString()
        assert isinstance(request, RemoveRequest)
        removed = copy_of(self.job)
        removed.pending_delete = True
        self.store.put(removed)
        return b""

    async def _answer(self, rpc: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
        self.running += 1
        try:
            async for request in requests:
                if rpc == "Exec":
                    self.starts.append(ExecRequest.FromString(request).start)
                typed = b"" if rpc == "PauseTask" else ExecRequest.FromString(request).input.stdin
                output = ProcessOutput(end={"exit_code": 0}) if typed == b"exit" else ProcessOutput(stdout=typed)
                yield output.SerializeToString()
        finally:
            self.running -= 1

    def exec(self, who: str, task_id: str, *command: str, privileged: bool = False) -> "Shell":
        start = ExecStart(task_id=task_id, command=command, privileged=privileged)
        return Shell(self.door, who, ExecRequest(start=start))


class Shell:
    """A command that someone runs."""

    def __init__(self, door: Door, who: str, first: ExecRequest | RunRequest) -> None:
        caller = Caller(USER, who, fingerprint=f"of {who}", proof=b"a certificate")
        self._typed: asyncio.Queue[bytes] = asyncio.Queue()
        rpc = EXEC if isinstance(first, ExecRequest) else RUN
        self._outputs = door.stream(caller, rpc, self._requests(first))

    async def _requests(self, first: ExecRequest | RunRequest) -> AsyncIterator[bytes]:
        yield first.SerializeToString()
        while True:
            yield type(first)(input=ProcessInput(stdin=await self._typed.get())).SerializeToString()

    async def leave(self) -> None:
        await self._outputs.aclose()  # type: ignore[attr-defined]  # a generator

    def type(self, text: bytes) -> None:
        self._typed.put_nowait(text)

    async def read(self) -> bytes:
        return ProcessOutput.FromString(await anext(self._outputs)).stdout


async def test_a_shell_ends_when_its_user_may_no_longer_have_it_there() -> None:
    async with linked() as link:
        entrance = Entrance(link)
        link.store.put(task("shop_web"), task("blog_web"))
        shop, blog = entrance.exec("bob", "shop_web1w1", "sh"), entrance.exec("bob", "blog_web1w1", "sh")
        assert [await shop.read(), await blog.read()] == [b"", b""]
        waiting = asyncio.ensure_future(shop.read())
        await asyncio.sleep(0)
        link.store.put(person("bob", "deployer@blog"))
        await entrance.door.streams.review()
        with pytest.raises(StatusError, match="may not exec task shop_web"):
            await waiting
        blog.type(b"still here")
        assert await blog.read() == b"still here"


async def test_who_reads_nothing_cannot_keep_a_shell() -> None:
    async with linked() as link:
        entrance = Entrance(link)
        link.store.put(task("shop_web"))
        shell = entrance.exec("bob", "shop_web1w1", "sh")
        await shell.read()  # the stream waits for the next read from now on
        link.store.put(person("bob"))
        await entrance.door.streams.review()
        await until(lambda: not entrance.running)


@pytest.mark.parametrize("asks_for_more", [False, True])
async def test_no_one_gets_more_power_over_a_node_than_the_policy_allows(asks_for_more: bool) -> None:
    async with linked() as link:
        entrance = Entrance(link)
        link.store.put(task("shop_web") if asks_for_more else privileged(task("shop_web")))
        with pytest.raises(StatusError, match="which the policy restricted does not allow; an admin can do this"):
            await entrance.exec("bob", "shop_web1w1", "sh", privileged=asks_for_more).read()
        await entrance.exec("alice", "shop_web1w1", "sh", privileged=asks_for_more).read()
        changed = copy_of(cluster())
        changed.spec.policy = PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED
        link.store.put(changed)
        await entrance.exec("bob", "shop_web1w1", "sh", privileged=asks_for_more).read()


@pytest.mark.parametrize("task_id", ["shop_web1w1", "shop_side1w1"])
async def test_a_macvlan_network_is_such_a_power_also_for_a_sidecar(task_id: str) -> None:
    async with linked() as link:
        entrance = Entrance(link)
        web, sidecar = task("shop_web"), task("shop_side")
        web.spec.networks.add(target="lan")
        sidecar.shares_network_of = web.id
        link.store.put(Network(id="lan", spec=NetworkSpec(annotations={"name": "lan"}, driver="macvlan")), web, sidecar)
        with pytest.raises(StatusError, match=r"has networks lan \(macvlan\), which the policy restricted"):
            await entrance.exec("bob", task_id, "sh").read()
        await entrance.exec("alice", task_id, "sh").read()


async def test_the_audit_log_has_the_program_and_not_its_arguments() -> None:
    async with linked() as link:
        entrance = Entrance(link)
        link.store.put(task("shop_web"))
        await entrance.exec("bob", "shop_web1w1", "/usr/bin/mysql", "-psecret").read()
        (record,) = entrance.records
        assert (record["user"], record["program"], record["objects"][0]["name"]) == ("bob", "mysql", "shop_web.1")
        assert "secret" not in json.dumps(record)


async def test_a_pause_ends_at_the_namespace_and_is_recorded() -> None:
    async with linked() as link:
        entrance = Entrance(link)
        link.store.put(task("shop_web"), task("bank_web"), person("bob", "deployer@shop", "viewer"))
        bob = Caller(USER, "bob", fingerprint="his", proof=b"a certificate")
        with pytest.raises(StatusError, match="may not exec task bank_web"):
            await entrance.door.handle(bob, PAUSE, PauseTaskRequest(task_id="bank", paused=True).SerializeToString())
        await entrance.door.handle(bob, PAUSE, PauseTaskRequest(task_id="shop", paused=True).SerializeToString())
        record = entrance.records[0]
        assert (record["user"], record["method"], record["objects"][0]["name"]) == ("bob", "PauseTask", "shop_web.1")


async def test_only_who_may_enter_a_container_sees_the_variables_of_its_processes() -> None:
    store = furnished(cluster(), node("w1"), task("shop_web"), person("vera", "viewer"))
    set_caller(Caller(USER, "vera", fingerprint="hers", proof=b"a certificate"))
    rpcs = ContainerRpcs(store, None, None, None)  # type: ignore[arg-type]  # it is refused before they are needed
    with pytest.raises(DeniedError, match="may not exec task shop_web"):
        await rpcs.ListProcesses(ListProcessesRequest(task_id="shop_web1w1", ps_options="eww"))


@pytest.mark.parametrize(
    ("command", "program"),
    [((), ""), (("sh", "-c", "x"), "sh"), (("PASSWORD=x", "sh"), "PASSWORD"), (("/bin/my-sql -px",), "my-sql")],
)
def test_the_name_of_a_program(command: tuple[str, ...], program: str) -> None:
    assert program_name(command) == program


async def test_a_one_off_task_is_removed_when_its_user_leaves() -> None:
    async with linked() as link:
        entrance = Entrance(link)
        web = _service("shop_web")
        web.spec.replicated.replicas = 3
        web.spec.task.container.args.extend(["serve"])
        web.spec.task.networks.add(target="net1", aliases=["www"])
        web.spec.endpoint.ports.add(target_port=80, published_port=80)
        link.store.put(web)
        run = Shell(entrance.door, "bob", RunRequest(start=RunStart(services=["web", "shop_web"], command=["migrate"])))
        first = asyncio.ensure_future(run.read())
        await until(lambda: entrance.job.id)
        spec = entrance.job.spec
        assert spec.annotations.name.startswith("shop_web_run_")
        assert (spec.task.container.args, spec.task.networks[0].target) == (["migrate"], "net1")
        assert (spec.WhichOneof("mode"), list(spec.endpoint.ports), list(spec.task.networks[0].aliases)) == (
            "replicated_job",
            [],
            [],
        )
        ready = task("shop_web_run", state=TaskState.TASK_STATE_READY)
        ready.service_id = "job"
        link.store.put(ready)
        assert await first == b""
        run.type(b"yes")
        assert await run.read() == b"yes"
        await run.leave()
        await until(lambda: link.store.snapshot.services["job"].pending_delete and not entrance.running)


@pytest.mark.parametrize(
    ("version", "asked", "has_owner"),
    [
        ("0.8", {"outlives_caller": True}, True),
        ("0.7", {"outlives_caller": True}, False),
        ("0.8", {"outlives_caller": True, "terminal": {}}, False),
        ("0.8", {"owner": {"user": "alice"}}, False),
    ],
)
async def test_the_manager_alone_names_the_owner_of_a_command(version, asked, has_owner):
    async with linked() as link:
        entrance = Entrance(link)
        changed = cluster()
        changed.version = version
        link.store.put(task("shop_web"), changed)
        await Shell(entrance.door, "bob", ExecRequest(start=ExecStart(task_id="shop", command=["x"], **asked))).read()
        owner = CommandOwner(task_id="shop_web1w1", user="bob", fingerprint="of bob")
        assert entrance.starts[0].owner == (owner if has_owner else CommandOwner())


async def test_a_node_learns_when_the_owner_of_a_command_has_lost_the_right_to_it():
    store = furnished(cluster(), node("w1"), task("shop_web"))
    rpcs = ContainerRpcs(store, None, None, None)
    owner = CommandOwner(task_id="shop_web1w1", user="bob", fingerprint="his")
    allowed, disabled, without_token = (person("bob", "deployer@shop") for _ in range(3))
    disabled.spec.disabled = True
    without_token.certificates.add(fingerprint="his", revoked_at={"seconds": 1})
    set_caller(Caller("worker", "w1"))
    assert (await rpcs.CheckCommandOwner(owner)).revoked
    for user in (disabled, without_token, person("bob", "deployer@blog"), allowed):
        store.put(user)
        assert (await rpcs.CheckCommandOwner(owner)).revoked == (user is not allowed)
    owner.privileged = True
    assert (await rpcs.CheckCommandOwner(owner)).revoked
    set_caller(Caller("worker", "w2"))
    with pytest.raises(NotFoundError):
        await rpcs.CheckCommandOwner(owner)


async def test_a_one_off_task_that_has_exited_stays_until_its_node_has_said_how():
    async with linked() as link:
        entrance = Entrance(link)
        link.store.put(_service("shop_web"))
        run = Shell(entrance.door, "bob", RunRequest(start=RunStart(services=["shop_web"], command=["migrate"])))
        first = asyncio.ensure_future(run.read())
        await until(lambda: entrance.job.id)
        ready = task("shop_web_run", state=TaskState.TASK_STATE_READY)
        ready.service_id = "job"
        link.store.put(ready)
        await first
        run.type(b"exit")
        await run.read()
        await run.leave()
        await until(lambda: not entrance.running)
        assert not link.store.snapshot.services["job"].pending_delete


# Which task


async def found(store: MemoryStore, *names: str) -> tuple[str, str, bool]:
    set_caller(LOCAL_ADMIN)
    rpcs = ContainerRpcs(store, None, None, None)  # type: ignore[arg-type]  # finding needs neither
    answer = await rpcs.FindTask(FindTaskRequest(names=names))
    return answer.task.id, answer.node, answer.is_choice


async def test_a_service_stands_for_a_task_that_runs_on_a_node_that_is_up() -> None:
    down = node("w2")
    down.status.state = NodeState.NODE_STATE_DOWN
    old, lost, third = task("web", 1, FAILED), task("web", 2, node_id="w2"), task("web", 3)
    service = _service("web")
    store = furnished(cluster(), node("w1"), down, service, old, lost, third, task("web", 4))
    assert await found(store, "web") == ("web3w1", "host-w1", True)
    assert await found(store, "web.2") == ("web2w2", "host-w2", False)
    assert await found(store, "shop_web", "web.4") == ("web4w1", "host-w1", False)
    assert await found(store, "web1") == ("web1w1", "host-w1", False)
    with pytest.raises(RefusedError, match=r"no task of web\.1 runs"):
        await found(store, "web.1")
    with pytest.raises(NotFoundError, match=r"there is no task or service 'webb'; did you mean 'web'\?"):
        await found(store, "webb")


async def test_a_crash_loop_is_refused_with_its_error() -> None:
    failed, waiting = task("web", 1, FAILED), task("web", 1, TaskState.TASK_STATE_READY, node_id="w2")
    failed.status.err, waiting.status.message = "exited with code 127", "prepared"
    store = furnished(cluster(), node("w1"), node("w2"), _service("web"), failed)
    store.put(waiting)
    with pytest.raises(RefusedError, match="ready to start; last failure: exited with code 127"):
        await found(store, "web")


async def test_a_task_that_is_not_healthy_yet_can_be_entered_if_none_is() -> None:
    starting = task("web", 1, TaskState.TASK_STATE_STARTING)
    store = furnished(cluster(), node("w1"), _service("web"), starting, task("web", 2))
    assert await found(store, "web") == ("web2w1", "host-w1", False)
    assert await found(store, "web.1") == ("web1w1", "host-w1", False)


def _service(name: str) -> Service:
    made = Service(id=f"id-of-{name}")
    made.spec.annotations.name = name
    return made


class Asked:
    """`NodeCalls` that only notes what the nodes are asked."""

    def __init__(self) -> None:
        self.requests: list[bytes] = []

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        self.requests += [request async for request in requests]
        yield b""


async def test_a_node_deletes_the_volume_that_its_caller_may_remove_and_no_other() -> None:
    """A volume's id may begin like the name of another one, which the node would take it for."""
    data = Volume.NodeData(node_id="w1")
    mine = Volume(id="db9", data=[data])
    mine.spec.annotations.name = "shop_data"
    store, asked = furnished(cluster(), node("w1"), mine, person("bob", "deployer@shop")), Asked()

    async def nothing(*_: object) -> bytes:
        return b""

    path = "/swarm.v1.Containers/DeleteVolumeData"
    door = door_to({path: ContainerRpcs(store, asked, nothing, nothing).DeleteVolumeData})
    for text in ("db", "db9", "shop_data"):
        request = DeleteVolumeDataRequest(volume=text, node_id="w1")
        await door.handle(Caller(USER, "bob", fingerprint="of bob", proof=b"x"), path, request.SerializeToString())
    assert {DeleteVolumeDataRequest.FromString(raw).volume for raw in asked.requests} == {"shop_data"}


async def test_a_refused_connection_does_not_keep_the_next_one_out_of_the_audit_log() -> None:
    waiting = task("shop_web", node_id="")
    waiting.status.waiting_for = waiting.status.WAITING_FOR_SERVICES
    store, recorded = furnished(cluster(), node("w1"), waiting, person("bob", "deployer@shop")), []

    async def record(records: list[bytes]) -> None:
        recorded.extend(records)

    async def ask(*_: object) -> bytes:
        raise AssertionError("nothing is asked")

    path = "/swarm.v1.Containers/Forward"
    door = door_to({path: ContainerRpcs(store, Asked(), record, ask).Forward})

    async def connect() -> None:
        async def requests() -> AsyncIterator[bytes]:
            yield ForwardRequest(start=ForwardStart(task_id=waiting.id, port=5432)).SerializeToString()

        async for _ in door.stream(Caller(USER, "bob", fingerprint="of bob", proof=b"x"), path, requests()):
            pass

    with pytest.raises(StatusError, match="on no node yet: waits for other services"):
        await connect()
    assert not recorded
    waiting.node_id = "w1"
    store.put(waiting)
    await connect()
    assert recorded
    first = len(recorded)
    await connect()
    assert len(recorded) <= first + 1  # the end of the first connection


@pytest.mark.parametrize(
    ("rpc", "first", "verb"),
    [
        ("Attach", AttachRequest(start={"task_id": "shop"}), "attach to"),
        ("GetArchive", GetArchiveRequest(task_id="shop"), "copy from"),
        ("PutArchive", PutArchiveRequest(start={"task_id": "shop"}), "copy to"),
        ("Forward", ForwardRequest(start={"task_id": "shop"}), "forward to"),
        ("ListProcesses", ListProcessesRequest(task_id="shop", ps_options="eww"), "list processes of"),
        ("StatPath", StatPathRequest(task_id="shop", path="/etc"), "look into"),
        ("ReadLogs", ReadLogsRequest(selection={"tasks": ["shop_web1w1"]}), "read logs of"),
    ],
)
async def test_the_audit_log_has_each_use_of_a_container_and_its_end(rpc: str, first: Message, verb: str) -> None:
    recorded: list[dict[str, Any]] = []

    async def record(records: list[bytes]) -> None:
        recorded.extend(json.loads(b"{%s}" % one) for one in records)

    store = furnished(cluster(), node("w1"), task("shop_web"))
    rpcs = ContainerRpcs(store, Asked(), record, None)  # type: ignore[arg-type]  # only Run asks
    path = f"/swarm.v1.Containers/{rpc}"
    door, request = door_to({path: getattr(rpcs, rpc)}), first.SerializeToString()
    if rpc in ("ListProcesses", "StatPath"):
        await door.handle(LOCAL_ADMIN, path, request)
    else:
        [one async for one in door.stream(LOCAL_ADMIN, path, request if rpc == "GetArchive" else serialized(first))]
    await until(lambda: bool(recorded) and "ended" in recorded[-1])
    uses = [(one["method"], one["objects"][0]["verb"], one["objects"][0]["name"]) for one in recorded]
    assert uses == [(rpc, verb, "shop_web.1")] * 2


@pytest.mark.parametrize(
    ("rpc", "payload"),
    [
        ("Exec", ExecRequest(input={"stdin": b"typed"})),
        ("Attach", AttachRequest(input={"stdin": b"typed"})),
        ("PutArchive", PutArchiveRequest(data=b"an archive")),
        ("Forward", ForwardRequest(data=b"GET /")),
    ],
)
async def test_data_in_the_first_request_reach_the_node_where_it_looks_for_them(rpc: str, payload: Message) -> None:
    async def record(_: list[bytes]) -> None:
        return

    asked, path = Asked(), f"/swarm.v1.Containers/{rpc}"
    rpcs = ContainerRpcs(furnished(cluster(), node("w1"), task("shop_web")), asked, record, None)  # type: ignore[arg-type]
    whole = type(payload)(start={"task_id": "shop"})
    start = whole.SerializeToString()
    whole.MergeFrom(payload)
    [one async for one in door_to({path: getattr(rpcs, rpc)}).stream(LOCAL_ADMIN, path, serialized(whole))]
    assert asked.requests == [start, payload.SerializeToString()]


async def test_a_viewer_cannot_push_out_records_and_cannot_hide_a_look_in_a_flood() -> None:
    recorded: list[dict[str, Any]] = []

    async def record(records: list[bytes]) -> None:
        await asyncio.sleep(0)
        recorded.extend(json.loads(b"{%s}" % one) for one in records)

    store = furnished(cluster(), node("w1"), task("shop_web"), task("shop_web", 2), task("shop_db"))
    store.put(person("vera", "viewer"))
    path = "/swarm.v1.Containers/ListProcesses"
    door = door_to({path: ContainerRpcs(store, Asked(), record, None).ListProcesses})  # type: ignore[arg-type]
    vera = Caller(USER, "vera", fingerprint="of vera", proof=b"x")
    for task_id in ("shop_web1", "shop_web2", "shop_db"):
        request = ListProcessesRequest(task_id=task_id).SerializeToString()
        await asyncio.gather(*(door.handle(vera, path, request) for _ in range(300)))
    looks = [one["objects"][0]["name"] for one in recorded if "ended" not in one]
    assert 100 <= looks.count("shop_web.1") <= 101
    assert [one for one in looks if one != "shop_web.1"] == ["shop_db.1"]

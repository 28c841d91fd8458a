"""Who may read which logs, and for how long."""

import asyncio
from collections.abc import AsyncIterator

import grpc
import pytest
from swarm_api.containers_pb2 import LogSelection, ReadLogLinesRequest, ReadLogsRequest, ReadLogsResponse
from swarm_api.objects_pb2 import Role, Task, User
from swarm_api.types_pb2 import TaskState
from swarm_manager.relay.service import ContainerRpcs
from swarm_manager.rpc import auth
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.status import StatusError

from tests.unit.container_logs import Frame, LoggingNodes
from tests.unit.manager.in_process_manager import door_to
from tests.unit.manager.stores import MemoryStore
from tests.unit.manager.test_permitted import door, person, role, store  # noqa: F401 - fixtures

SHOP, BLOG = (LogSelection(services=[f"{namespace}_service"]) for namespace in ("shop", "blog"))
NODE = LogSelection(nodes=["host-n1"])


async def first_answer(door: Door, who: str, wanted: LogSelection) -> str:  # noqa: F811 - pytest's way
    """`may`, or why not."""

    async def requests() -> AsyncIterator[bytes]:
        yield ReadLogsRequest(selection=wanted).SerializeToString()
        await asyncio.Event().wait()

    async def run() -> str:
        rpc = "ReadNodeLogs" if wanted.nodes else "ReadLogs"
        caller = Caller(auth.USER, who, fingerprint=f"of {who}", proof=b"a certificate")
        answers = door.stream(caller, f"/swarm.v1.Containers/{rpc}", requests())
        try:
            assert ReadLogsResponse.FromString(await anext(aiter(answers))).HasField("sources")
        except StatusError as error:
            return "not found" if error.code is grpc.StatusCode.NOT_FOUND else str(error)
        return "may"

    return await asyncio.create_task(run())


@pytest.mark.parametrize(
    ("who", "shop", "blog", "of_node"),
    [("alice", "may", "may", "may"), ("bob", "may", "not found", "may not"), ("vera", "may", "not found", "may not")],
)
async def test_logs_are_read_by_those_who_may_see_the_service_and_those_who_run_the_nodes(
    door: Door,  # noqa: F811
    who: str,
    shop: str,
    blog: str,
    of_node: str,
) -> None:
    assert await first_answer(door, who, SHOP) == shop
    assert await first_answer(door, who, BLOG) == blog
    assert of_node in await first_answer(door, who, NODE)


async def test_a_role_may_leave_logs_out(door: Door, store: MemoryStore) -> None:  # noqa: F811
    subjects: list[User | Role] = [role("looks", "get service,task,node *"), person("carl", "looks")]
    store.put(*subjects)
    assert "may not" in await first_answer(door, "carl", SHOP)


async def test_lines_are_audited_and_end_with_the_permission(store: MemoryStore) -> None:  # noqa: F811
    records: list[bytes] = []

    async def record(texts: list[bytes]) -> None:
        records.extend(texts)

    def read(service: str) -> AsyncIterator[bytes]:
        caller = Caller(auth.USER, "vera", fingerprint="of vera", proof=b"a certificate")
        return entrance.stream(caller, path, ReadLogLinesRequest(services=[service], follow=True).SerializeToString())

    async def read_to_the_end() -> None:
        async for answer in read("shop_service"):
            if b"a line" in answer:
                has_line.set()

    task = Task()
    task.CopyFrom(next(task for task in store.snapshot.tasks.values() if "shop" in task.service_annotations.name))
    task.status.state, task.status.container.container_id = TaskState.TASK_STATE_RUNNING, "started"
    store.put(task)
    nodes, has_line = LoggingNodes(frames={task.id: [Frame(1, b"a line\n")]}), asyncio.Event()
    path = "/swarm.v1.Containers/ReadLogLines"
    entrance = door_to({path: ContainerRpcs(store, nodes, record, None).ReadLogLines})  # type: ignore[arg-type]
    with pytest.raises(StatusError, match="There is no service"):
        await anext(read("blog_service"))
    reading = asyncio.create_task(read_to_the_end())
    await asyncio.wait_for(has_line.wait(), 60)
    assert b'"read logs of"' in records[0]
    store.put(person("vera", "viewer@blog"))
    await entrance.streams.review()
    with pytest.raises(StatusError) as raised:
        await reading
    assert raised.value.code is grpc.StatusCode.PERMISSION_DENIED

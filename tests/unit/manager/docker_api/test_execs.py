"""Exec instances, with a scripted node behind the door."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
from swarm_api.containers_pb2 import ExecRequest, ExecStart, ProcessOutput
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_manager.errors import UnavailableError
from swarm_manager.http.docker.answers import STDERR, STDOUT, frame
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.exec_instances import ExecInstance, ExecInstances
from swarm_manager.http.docker.processes import OutputForm
from swarm_manager.http.docker.translate.processes import detach_keys
from swarm_manager.rpc.auth import LOCAL_ADMIN
from swarm_worker.engine.calls.execs import key_names

from tests.unit.manager.docker_api.served import Api


async def running_container(_: object) -> ClusterContainer:
    return ClusterContainer(id="c", state="STATE_RUNNING", task={"id": "t"})


async def echo(requests: AsyncIterator[ExecRequest]) -> AsyncIterator[ProcessOutput]:
    if (await anext(requests)).start.dry_run:
        return
    async for request in requests:
        if request.input.stdin == b"vanish":
            raise UnavailableError("The node is gone.")
        yield ProcessOutput(stdout=request.input.stdin, stderr=b"not wanted")
    yield ProcessOutput(end={"exit_code": 7})


@pytest.fixture(autouse=True)
def node(api: Api) -> None:
    api.handlers["/swarm.v1.StandaloneContainers/GetContainer"] = running_container
    api.handlers["/swarm.v1.Containers/Exec"] = echo


@pytest.mark.parametrize(
    ("typed", "output", "exit_code"),
    [(b"hi", frame(STDOUT, b"hi"), 7), (b"vanish", frame(STDERR, b"The node is gone.\n"), 126)],
)
async def test_a_command_runs_once_and_a_lost_node_is_no_success(
    api: Api, typed: bytes, output: bytes, exit_code: int
) -> None:
    created = await api.ok("POST", "/containers/c/exec", {"Cmd": ["cat"], "AttachStdin": True, "AttachStdout": True})
    path = f"/exec/{created['Id']}"
    reader, writer = await asyncio.open_unix_connection(api.socket)
    writer.write(f"POST {path}/start HTTP/1.1\r\nHost: docker\r\n\r\n".encode())
    await reader.readuntil(b"\r\n\r\n")
    assert (await api.ok("GET", f"{path}/json"))["Running"]
    writer.write(typed)
    writer.write_eof()
    assert await reader.read() == output
    writer.close()
    assert (await api.ok("GET", f"{path}/json"))["ExitCode"] == exit_code
    assert (await api.send("POST", f"{path}/start"))[0] == 409


async def test_options_of_the_client_itself_are_ignored(api: Api) -> None:
    created = await api.ok("POST", "/containers/c/exec", {"cmd": ["true"], "Env": None, "id": "c"})
    await api.ok("POST", f"/exec/{created['Id']}/start", {"Detach": True, "hijack": True, "stdin": True})


@pytest.mark.parametrize(
    "fields", [{"Cmd": []}, {"DetachKeys": "ctrl-1"}, {"ConsoleSize": [1]}, {"ConsoleSize": [-1, 1]}]
)
async def test_a_bad_command_is_refused(api: Api, fields: dict[str, object]) -> None:
    assert (await api.send("POST", "/containers/c/exec", {"Cmd": ["true"], **fields}))[0] == 400


def test_instances_are_private_and_only_those_that_do_not_run_are_forgotten() -> None:
    instances = ExecInstances()
    large = ExecInstance("c", ExecStart(command=["x" * 2**20]), OutputForm(False, True, True))
    running = instances.add(LOCAL_ADMIN, replace(large, is_running=True))
    oldest, *_, newest = [instances.add(LOCAL_ADMIN, replace(large)) for _ in range(10)]
    assert [instances.find(LOCAL_ADMIN, kept).is_running for kept in (running, newest)] == [True, False]
    for caller, exec_id in ((LOCAL_ADMIN, oldest), (replace(LOCAL_ADMIN, id="bob"), newest)):
        with pytest.raises(DockerError, match="No such exec instance"):
            instances.find(caller, exec_id)


def test_the_engine_gets_the_detach_keys_that_the_client_named() -> None:
    names = "ctrl-@,ctrl-a,ctrl-[,ctrl-_,Q"
    assert detach_keys(names) == b"\x00\x01\x1b\x1fQ"
    assert key_names(detach_keys(names)) == names

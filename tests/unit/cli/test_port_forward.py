"""Ports of this machine that lead to a task: a manager on loopback relays to one that echoes."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc
import pytest
from swarm_api.client.access import Endpoint
from swarm_api.containers_pb2 import FindTaskResponse, ForwardRequest, ForwardResponse
from swarm_cli.actions.forward_ports import forward_ports
from swarm_cli.errors import CliError, InputError

from tests.unit.cli.conftest import Run
from tests.unit.worker.waiting import until


class Manager:
    """Relays to a task that answers what it receives, after its own name."""

    def __init__(self, name: bytes) -> None:
        self.name = name
        self.server = grpc.aio.server(options=[("grpc.max_concurrent_streams", 256)])  # as a manager's
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        method = grpc.stream_stream_rpc_method_handler(
            self._forward, ForwardRequest.FromString, ForwardResponse.SerializeToString
        )
        handler = grpc.method_handlers_generic_handler("swarm.v1.Containers", {"Forward": method})
        self.server.add_generic_rpc_handlers((handler,))

    async def _forward(self, requests: AsyncIterator[ForwardRequest], _: object) -> AsyncIterator[ForwardResponse]:
        async for request in requests:
            yield ForwardResponse(data=b"" if request.HasField("start") else self.name + request.data)


@asynccontextmanager
async def forwarded(*managers: Manager) -> AsyncIterator[int]:
    """A port that leads to the task through the first of these managers, and through the next when that is lost."""
    left = list(managers)

    def find() -> tuple[FindTaskResponse, Endpoint]:
        return FindTaskResponse(), Endpoint(left.pop(0).address)

    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    for manager in managers:
        await manager.server.start()
    forwarding = asyncio.create_task(forward_ports(find, "127.0.0.1", [(port, 80)]))
    try:
        await until(lambda: forwarding.done() or listens(port))
        yield port
    finally:
        forwarding.cancel()
        await asyncio.wait([forwarding])
        for manager in managers:
            await manager.server.stop(None)


def listens(port: int) -> bool:
    with socket.socket() as one:
        return one.connect_ex(("127.0.0.1", port)) == 0


async def asked(port: int, text: bytes) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(text)
    writer.write_eof()
    answer = await reader.read()
    writer.close()
    return answer


@pytest.mark.long
async def test_many_connections_at_a_time_reach_the_task() -> None:
    async with asyncio.timeout(30), forwarded(Manager(b"a ")) as port:
        connections = []
        for number in range(300):  # more than one connection to a manager takes; all stay open
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(b"%d\n" % number)
            connections.append((reader, writer))
        assert [await reader.readline() for reader, _ in connections] == [b"a %d\n" % number for number in range(300)]
        for _, writer in connections:
            writer.close()


async def test_the_next_connection_goes_through_another_manager() -> None:
    first, second = Manager(b"a "), Manager(b"b ")
    async with asyncio.timeout(30), forwarded(first, second) as port:
        assert await asked(port, b"1") == b"a 1"
        await first.server.stop(None)
        assert await asyncio.gather(asked(port, b"2"), asked(port, b"3")) == [b"b 2", b"b 3"]


async def test_forwarding_ends_while_a_connection_is_open() -> None:
    async with asyncio.timeout(30), forwarded(Manager(b"a ")) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"1\n")
        assert await reader.readline() == b"a 1\n"
    assert not listens(port)
    writer.close()


async def test_a_port_that_is_taken_is_said_with_a_way_out() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(InputError, match=f"Port {port} of this machine is taken by another program; choose"):
            await forward_ports(lambda: (FindTaskResponse(), Endpoint("127.0.0.1:1")), "127.0.0.1", [(port, 80)])


@pytest.mark.parametrize("text", ["x", "80:", ":80", "80:0", "70000", "1:2:3"])
def test_what_is_not_a_port(text: str, swarm: Run) -> None:
    done = swarm("port-forward", "web", text)
    assert (done.code, "is not a port; write REMOTE or LOCAL:REMOTE" in done.err) == (2, True)


@pytest.mark.parametrize(
    ("address", "reason"),
    [
        ("a..b", r"--address 'a..b' is not an IP address or a host name\.$"),
        ("192.0.2.1", r"cannot listen on 192.0.2.1:8080: [\w ]+; check --address\.$"),
        ("[2001:db8::1]", r"cannot listen on \[2001:db8::1\]:8080: [\w ]+; check --address\.$"),
    ],
)
async def test_an_address_that_is_not_of_this_machine(address: str, reason: str) -> None:
    with pytest.raises(CliError, match=reason):
        await forward_ports(lambda: (FindTaskResponse(), Endpoint("127.0.0.1:1")), address, [(8080, 80)])


@pytest.mark.parametrize("address", ["", "[]"])
async def test_an_empty_address_does_not_mean_all_interfaces(address: str) -> None:
    with pytest.raises(InputError, match="--address is empty"):
        async with asyncio.timeout(5):
            await forward_ports(lambda: (FindTaskResponse(), Endpoint("127.0.0.1:1")), address, [(0, 80)])

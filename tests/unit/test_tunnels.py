"""Calls from a manager to a node, through tunnels that the node opens: both sides and the connection are real."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass, field
from typing import Any

import grpc
import pytest
from swarm_api.dispatcher_pb2 import Dial, TunnelUpward
from swarm_api.dispatcher_pb2_grpc import DispatcherStub
from swarm_api.types_pb2 import NodeState
from swarm_manager.dispatcher.tunnels import Tunnels
from swarm_manager.errors import UnavailableError
from swarm_manager.rpc.auth import WORKER, Caller, Peer, caller
from swarm_manager.rpc.gate import Gate
from swarm_manager.rpc.status import StatusError
from swarm_worker.errors import CallError
from swarm_worker.manager_link import tunnels as node_side

from tests.unit.manager.in_process_manager import door_to
from tests.unit.manager.stores import MemoryStore, cluster, furnished, node
from tests.unit.worker.waiting import until

pytestmark = pytest.mark.long

TUNNEL = "/swarm.v1.Dispatcher/Tunnel"
CHUNK = b"x" * 64 * 1024
MANY = 1_000  # chunks: far more than the buffers of a connection hold


@dataclass
class Node:
    """What a node answers, and what it notices."""

    sent: int = 0
    left: asyncio.Event = field(default_factory=asyncio.Event)

    async def answer(self, rpc: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
        match rpc:
            case "Echo":
                async for request in requests:
                    yield request
                yield b"all"
            case "Refuse":
                yield b"first"
                raise CallError(grpc.StatusCode.FAILED_PRECONDITION, "It does not run.")
            case "Fail":
                raise AssertionError("a bug")
            case "Pour":
                for _ in range(MANY):
                    self.sent += 1
                    yield CHUNK
            case "Wait":
                yield b"waiting"
                try:
                    await asyncio.Event().wait()
                finally:
                    self.left.set()


class Link:
    """A manager that serves tunnels, and the node that it calls."""

    def __init__(self, address: str, store: MemoryStore) -> None:
        self.node = Node()
        self.address = address
        self.store = store
        self.orders = 0
        self.ordered: set[str] = set()  # the tunnels
        self.lost_orders = 0  # how many orders do not arrive
        self.worker = node_side.Tunnels(grpc.aio.insecure_channel, self.node.answer)
        self.tunnels = Tunnels(self.dial, lambda node_id: f"the node {node_id}")

    async def dial(self, _: str, tunnel_id: str) -> None:
        self.orders += 1
        self.ordered.add(tunnel_id)
        if self.orders > self.lost_orders:
            self.worker.dial(Dial(tunnel_id=tunnel_id, address=self.address))

    def call(self, rpc: str, *requests: bytes) -> AsyncGenerator[bytes, None]:
        return self.tunnels.call("w1", rpc, _each(requests))


async def _each(messages: tuple[bytes, ...]) -> AsyncIterator[bytes]:
    for message in messages:
        yield message


@contextlib.asynccontextmanager
async def linked(caller_id: str = "w1") -> AsyncIterator[Link]:
    """A manager and a node; the connections that reach the manager are those of `caller_id`."""

    async def authenticate(_: Peer) -> Caller:
        return Caller(WORKER, caller_id)

    server = grpc.aio.server()
    port = server.add_insecure_port("127.0.0.1:0")
    link = Link(f"127.0.0.1:{port}", furnished(cluster(), node("w1")))

    async def tunnel(upward: AsyncIterator[TunnelUpward]) -> AsyncIterator[Any]:
        async for message in link.tunnels.serve(caller().id, upward):
            yield message

    Gate(door_to({TUNNEL: tunnel}), authenticate).add_to(server)
    await server.start()
    following = asyncio.create_task(link.tunnels.follow(link.store))
    try:
        async with asyncio.timeout(20):
            yield link
    finally:
        following.cancel()
        await link.worker.close()
        await server.stop(None)


async def test_requests_reach_the_node_and_answers_the_caller() -> None:
    async with linked() as link:
        assert [answer async for answer in link.call("Echo", b"one", b"", b"three")] == [b"one", b"", b"three", b"all"]


async def test_a_node_that_takes_no_requests_holds_back_its_caller() -> None:
    taken: list[int] = []

    async def endless() -> AsyncIterator[bytes]:
        for number in range(MANY):
            taken.append(number)
            yield CHUNK

    async with linked() as link:
        answers = link.tunnels.call("w1", "Wait", endless())
        await anext(answers)
        await until(lambda: len(taken) == 16)
        await answers.aclose()
        await link.node.left.wait()
        assert len(taken) == 16


async def test_all_requests_of_a_long_call_arrive() -> None:
    sent = [str(number).encode() for number in range(500)]
    async with linked() as link:
        assert [answer async for answer in link.call("Echo", *sent)] == [*sent, b"all"]


async def test_the_caller_gets_the_nodes_refusal() -> None:
    async with linked() as link:
        answers = link.call("Refuse")
        assert await anext(answers) == b"first"
        with pytest.raises(StatusError, match="It does not run") as refused:
            await anext(answers)
        assert refused.value.code is grpc.StatusCode.FAILED_PRECONDITION


async def test_a_bug_of_the_node_is_not_shown_to_the_caller() -> None:
    async with linked() as link:
        with pytest.raises(StatusError, match="its log has the details"):
            await anext(link.call("Fail"))


async def test_a_caller_that_reads_slowly_holds_back_the_node() -> None:
    async with linked() as link:
        answers = link.call("Pour")
        await anext(answers)
        reached = -1
        while link.node.sent != reached:  # until nothing more fits into the buffers
            reached = link.node.sent
            await asyncio.sleep(0.1)
        assert reached < MANY / 2
        assert [len(answer) async for answer in answers] == [len(CHUNK)] * (MANY - 1)


async def test_the_node_stops_when_its_caller_leaves() -> None:
    async with linked() as link:
        answers = link.call("Wait")
        await anext(answers)
        await answers.aclose()
        await link.node.left.wait()


async def test_a_call_to_a_node_that_goes_down_ends_with_the_reason() -> None:
    async with linked() as link:
        answers = link.call("Wait")
        await anext(answers)
        silent = node("w1")
        silent.status.state, silent.status.message = NodeState.NODE_STATE_DOWN, "silent for 3 s"
        link.store.put(silent)
        with pytest.raises(UnavailableError, match=r"Lost node the node w1\. The node is down: silent for 3 s"):
            await anext(answers)


async def test_a_call_ends_also_when_a_write_to_the_lost_node_is_stuck() -> None:
    async def frozen(tunnel_id: str) -> AsyncIterator[TunnelUpward]:
        yield TunnelUpward(tunnel_id=tunnel_id, grant=1)
        is_waiting.set()
        await asyncio.Event().wait()

    is_waiting = asyncio.Event()
    async with linked() as link:
        link.lost_orders = MANY
        answer = asyncio.ensure_future(anext(link.call("Echo", CHUNK)))
        await until(lambda: bool(link.ordered))
        async with contextlib.aclosing(link.tunnels.serve("w1", frozen(*link.ordered))) as downward:
            await anext(downward)
            await is_waiting.wait()
            link.tunnels._end_lost(furnished(cluster()).snapshot)
            with pytest.raises(UnavailableError, match="Lost node"):
                await answer


async def test_a_call_ends_when_the_node_stops() -> None:
    async with linked() as link:
        answers = link.call("Wait")
        await anext(answers)
        await link.worker.close()
        with pytest.raises(UnavailableError, match="The connection broke"):
            await anext(answers)


async def test_an_order_that_was_lost_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.dispatcher.tunnels.REDIAL_S", 0.05)
    async with linked() as link:
        link.lost_orders = 2
        assert [answer async for answer in link.call("Echo")] == [b"all"]


async def test_a_node_that_does_not_dial_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.dispatcher.tunnels.OPEN_TIMEOUT_S", 0.1)
    monkeypatch.setattr("swarm_manager.dispatcher.tunnels.REDIAL_S", 0.05)
    async with linked() as link:
        link.lost_orders = 1_000
        with pytest.raises(UnavailableError, match="the node w1 does not answer"):
            await anext(link.call("Echo"))


async def test_another_node_cannot_take_the_tunnel(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.dispatcher.tunnels.OPEN_TIMEOUT_S", 0.3)
    async with linked(caller_id="w2") as link:
        with pytest.raises(UnavailableError):
            await anext(link.call("Echo"))


async def test_a_tunnel_that_no_one_waits_for_is_refused() -> None:
    async with linked() as link, grpc.aio.insecure_channel(link.address) as channel:
        open_tunnel: Any = DispatcherStub(channel).Tunnel
        call = open_tunnel()
        await call.write(TunnelUpward(tunnel_id="guessed"))
        with pytest.raises(grpc.aio.AioRpcError, match="No call waits"):
            await call.read()


@pytest.mark.parametrize(("limit", "value", "connections"), [("MAX_TUNNELS", 3, 3), ("FRESH_S", 0, 7)])
async def test_a_full_or_old_connection_takes_no_more_tunnels(
    monkeypatch: pytest.MonkeyPatch, limit: str, value: int, connections: int
) -> None:
    monkeypatch.setattr(node_side, limit, value)
    opened: list[str] = []

    def open_channel(address: str) -> grpc.aio.Channel:
        opened.append(address)
        return grpc.aio.insecure_channel(address)

    async with linked() as link:
        link.worker = node_side.Tunnels(open_channel, link.node.answer)
        calls = [link.call("Wait") for _ in range(7)]
        assert await asyncio.gather(*(anext(call) for call in calls)) == [b"waiting"] * 7
        assert len(opened) == connections
        await asyncio.gather(*(call.aclose() for call in calls))


async def test_a_repeated_order_opens_no_other_tunnel() -> None:
    async with linked() as link:
        order = Dial(tunnel_id="same", address=link.address)
        link.worker.dial(order)
        link.worker.dial(order)
        assert len(link.worker._open) == 1


async def test_a_node_opens_a_few_tunnels_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """The others wait for their turn, and learn at once when the node goes down."""
    monkeypatch.setattr("swarm_manager.dispatcher.tunnels._OPENING", 3)
    monkeypatch.setattr("swarm_manager.dispatcher.tunnels.REDIAL_S", 0.05)
    async with linked() as link:
        link.lost_orders = 10**6
        calls = [asyncio.ensure_future(anext(link.call("Wait"))) for _ in range(9)]
        await until(lambda: link.orders >= 9)
        assert len(link.ordered) == 3
        down = node("w1")
        down.status.state, down.status.message = NodeState.NODE_STATE_DOWN, "silent for 3 s"
        link.store.put(down)
        found = await asyncio.gather(*calls, return_exceptions=True)
        assert all("does not answer. The node is down: silent for 3 s" in str(error) for error in found)


async def test_a_grant_costs_the_same_whatever_its_size(monkeypatch: pytest.MonkeyPatch) -> None:
    """A loop over this one would stop the manager for a quarter of an hour."""
    monkeypatch.setattr(node_side, "_WINDOW", 2**32 - 1)
    async with linked() as link:
        assert [one async for one in link.call("Echo", b"x")] == [b"x", b"all"]

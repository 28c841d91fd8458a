"""Calls over gRPC, of each shape: at the leader, and through a follower that forwards them.

The door, the gate and the forwarder are real on both managers, and so are the connections between them.
"""

import asyncio
import contextlib
import gc
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from functools import partial
from typing import Any

import grpc
import pytest
from swarm_api.dispatcher_pb2 import HeartbeatRequest
from swarm_api.security.identity import GUEST, JOINER_WORKER
from swarm_manager.errors import JournalFullError, NotLeaderError
from swarm_manager.rpc import budget
from swarm_manager.rpc.auth import USER, Caller, Peer, caller
from swarm_manager.rpc.caller_proof import PROOF, CallerProofs
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.forward import Forwarder
from swarm_manager.rpc.gate import Gate
from swarm_manager.rpc.observers import RequestStats
from swarm_manager.rpc.permissions import Rule

from tests.unit.manager.in_process_manager import unchanged
from tests.unit.manager.plain_channels import Channels
from tests.unit.manager.stores import cluster, furnished

pytestmark = pytest.mark.long

LARGE = "x" * 100_000
MANY = 5_000  # large messages: far more than the buffers of two connections hold


def rule(name: str, *, requests: bool, responses: bool) -> Rule:
    return Rule(
        path=f"/test.Echo/{name}",
        roles=frozenset({USER}),
        leader_only=True,
        request_streams=requests,
        response_streams=responses,
        request_type=HeartbeatRequest,
    )


ASK = rule("Ask", requests=False, responses=False)
COUNT = rule("Count", requests=False, responses=True)
COLLECT = rule("Collect", requests=True, responses=False)
EXCHANGE = rule("Exchange", requests=True, responses=True)
JOIN = replace(ASK, path="/test.Echo/Join", roles=frozenset({JOINER_WORKER}))
LOG_IN = replace(ASK, path="/test.Echo/LogIn", roles=frozenset({GUEST}))
RULES = {each.path: each for each in (ASK, COUNT, COLLECT, EXCHANGE, JOIN, LOG_IN)}


def message(text: str) -> bytes:
    return HeartbeatRequest(session_id=text).SerializeToString()


def texts(answers: list[bytes]) -> list[str]:
    return [HeartbeatRequest.FromString(answer).session_id for answer in answers]


class Servicer:
    """What the leader does with each shape."""

    def __init__(self) -> None:
        self.callers: list[Caller] = []
        self.taken = 0
        self.answered = asyncio.Event()
        self.half_closed = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.resume = asyncio.Event()
        self.resume.set()

    async def ask(self, request: HeartbeatRequest) -> HeartbeatRequest:
        self.callers.append(caller())
        return request

    async def count(self, request: HeartbeatRequest) -> AsyncIterator[HeartbeatRequest]:
        for number in range(int(request.session_id)):
            self.taken = number + 1
            yield HeartbeatRequest(session_id=f"{number} {LARGE}")

    async def collect(self, requests: AsyncIterator[HeartbeatRequest]) -> HeartbeatRequest:
        return HeartbeatRequest(session_id="+".join([request.session_id async for request in requests]))

    async def exchange(self, requests: AsyncIterator[HeartbeatRequest]) -> AsyncIterator[HeartbeatRequest]:
        self.callers.append(caller())
        try:
            async for request in requests:
                self.taken += 1
                await self.resume.wait()
                if request.session_id == "enough":
                    return
                if request.session_id == "lead no more":
                    raise NotLeaderError("This manager does not lead any more.")
                yield request
                self.answered.set()
            self.half_closed.set()
            yield HeartbeatRequest(session_id="bye")
        except asyncio.CancelledError:
            self.cancelled.set()
            raise


class Leadership:
    """A leader here, or at an address that the test may change."""

    def __init__(self, address: str | None = None, *, here: bool = False) -> None:
        self.address, self.here = address, here

    def leads(self) -> bool:
        return self.here

    def leader_address(self) -> str | None:
        return self.address

    def uncallable_leader(self) -> NotLeaderError:
        return NotLeaderError("The leader cannot be called.")

    def no_leader(self) -> NotLeaderError | JournalFullError:
        return NotLeaderError("No manager leads.")


async def authenticate(peer: Peer) -> Caller:
    """Believes everyone, as `Authenticator` believes a manager."""
    role = {JOIN.path: JOINER_WORKER, LOG_IN.path: GUEST}.get(peer.method, USER)
    return Caller(role, "alice", proof=b"alice", forwarded=PROOF in dict(peer.metadata), address=peer.address)


Start = Callable[[Leadership], Any]


@pytest.fixture
async def servicer() -> Servicer:
    return Servicer()


@pytest.fixture
async def start(servicer: Servicer) -> AsyncIterator[Start]:
    """Start a manager with this leadership; its server and its address."""
    channels, servers = Channels(), []
    founded = cluster()
    founded.root_ca.key_pem = b"the CA's key"
    proofs = CallerProofs(furnished(founded))
    handlers = {
        ASK.path: servicer.ask,
        COUNT.path: servicer.count,
        COLLECT.path: servicer.collect,
        EXCHANGE.path: servicer.exchange,
        JOIN.path: servicer.ask,
        LOG_IN.path: servicer.ask,
    }

    async def manager(leadership: Leadership) -> tuple[grpc.aio.Server, str]:
        forwarder = Forwarder(leadership, channels, proofs)  # type: ignore[arg-type]  # a fake of PeerChannels
        server = grpc.aio.server()
        door = Door(handlers, RULES, forwarder, RequestStats(), unchanged)
        Gate(door, authenticate).add_to(server)
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        servers.append(server)
        return server, f"127.0.0.1:{port}"

    yield manager
    for server in reversed(servers):
        await server.stop(None)
    await channels.close()


@pytest.fixture
async def leader(start: Start) -> tuple[grpc.aio.Server, str]:
    found: tuple[grpc.aio.Server, str] = await start(Leadership(here=True))
    return found


@pytest.fixture(params=["leader", "follower"])
async def client(
    request: pytest.FixtureRequest, start: Start, leader: tuple[grpc.aio.Server, str]
) -> AsyncIterator[grpc.aio.Channel]:
    """A channel to the leader, and to a follower."""
    address = leader[1] if request.param == "leader" else (await start(Leadership(leader[1])))[1]
    async with asyncio.timeout(30), grpc.aio.insecure_channel(address) as channel:
        yield channel


@pytest.fixture
async def through_follower(start: Start, leader: tuple[grpc.aio.Server, str]) -> AsyncIterator[grpc.aio.Channel]:
    _, address = await start(Leadership(leader[1]))
    async with asyncio.timeout(30), grpc.aio.insecure_channel(address) as channel:
        yield channel


async def test_one_request_and_one_answer(client: grpc.aio.Channel, servicer: Servicer) -> None:
    assert await client.unary_unary(ASK.path)(message("hello")) == message("hello")
    assert (servicer.callers[0].role, servicer.callers[0].id) == (USER, "alice")


async def test_too_many_joiners_of_one_address_are_refused_with_the_reason(
    client: grpc.aio.Channel, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(budget, "JOINS", 2.0)
    for _ in range(2):
        await client.unary_unary(JOIN.path)(message("hello"))
    with pytest.raises(grpc.aio.AioRpcError, match=r"from 127\.0\.0\.1 lately.*--rotate") as refused:
        await client.unary_unary(JOIN.path)(message("hello"))
    assert refused.value.code() is grpc.StatusCode.FAILED_PRECONDITION


async def test_no_request_is_kept(client: grpc.aio.Channel, servicer: Servicer) -> None:
    """What gRPC keeps of a call is lost to garbage collection, too; a manager would grow with each request."""
    sizes = range(234_561, 234_566)  # as no other test has
    for size in sizes:
        for path in (ASK.path, LOG_IN.path):
            with contextlib.suppress(grpc.aio.AioRpcError):
                await client.unary_unary(path)(message("x" * size) if size % 2 else b"\xff" * size)
    servicer.callers.clear()
    gc.collect()
    held = [part for one in gc.get_objects() for part in gc.get_referents(one) if isinstance(part, bytes)]
    assert [len(part) for part in held if sizes[0] <= len(part) < sizes[0] + 100] == []


async def test_refused_calls_are_freed_without_garbage_collection(client: grpc.aio.Channel) -> None:
    def kept() -> int:
        return sum(type(one) is grpc.aio.AbortError for one in gc.get_objects())

    gc.disable()
    try:
        before = kept()
        for _ in range(40):
            with pytest.raises(grpc.aio.AioRpcError):
                await client.unary_unary(ASK.path)(b"\xff")
        assert kept() - before < 20  # gRPC's server refers to its latest few calls
    finally:
        gc.enable()


async def test_guests_who_send_nothing_hold_up_no_one_for_long(
    client: grpc.aio.Channel, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(budget, "_STRANGER_TIMEOUT_S", 0.2)
    silent = [client.stream_unary(LOG_IN.path)() for _ in range(10)]
    assert {await call.code() for call in silent} == {grpc.StatusCode.DEADLINE_EXCEEDED}
    assert await client.unary_unary(LOG_IN.path)(message("hello")) == message("hello")
    await client.unary_unary(ASK.path)(message("hello"))


async def test_a_stream_of_answers(client: grpc.aio.Channel) -> None:
    answers = [answer async for answer in client.unary_stream(COUNT.path)(message("3"))]
    assert [text.split()[0] for text in texts(answers)] == ["0", "1", "2"]


async def test_a_stream_of_requests(client: grpc.aio.Channel) -> None:
    answer = await client.stream_unary(COLLECT.path)(iter([message("a"), message("b"), message("c")]))
    assert texts([answer]) == ["a+b+c"]


async def test_both_sides_stream_in_turn_until_the_client_half_closes(
    client: grpc.aio.Channel, servicer: Servicer
) -> None:
    call = client.stream_stream(EXCHANGE.path)()
    for text in ("one", "two"):
        await call.write(message(text))
        assert texts([await call.read()]) == [text]
    assert not servicer.half_closed.is_set()
    await call.done_writing()
    assert texts([await call.read()]) == ["bye"]
    assert await call.read() is grpc.aio.EOF
    assert await call.code() is grpc.StatusCode.OK
    assert (servicer.callers[0].role, servicer.callers[0].id) == (USER, "alice")


async def test_the_leader_ends_a_stream_on_which_the_client_could_go_on(client: grpc.aio.Channel) -> None:
    call = client.stream_stream(EXCHANGE.path)()
    await call.write(message("enough"))
    assert await call.read() is grpc.aio.EOF
    assert await call.code() is grpc.StatusCode.OK


async def test_a_client_that_cancels_cancels_at_the_leader(client: grpc.aio.Channel, servicer: Servicer) -> None:
    call = client.stream_stream(EXCHANGE.path)()
    await call.write(message("one"))
    await call.read()
    await servicer.answered.wait()  # a generator that is still at its `yield` is closed, and sees no cancellation
    call.cancel()
    await asyncio.wait_for(servicer.cancelled.wait(), 60)
    assert not servicer.half_closed.is_set()


async def test_a_bad_request_ends_a_stream_with_the_reason(client: grpc.aio.Channel) -> None:
    call = client.stream_stream(EXCHANGE.path)()
    await call.write(message("one"))
    await call.read()
    await call.write(b"\xff\xff\xff")
    with pytest.raises(grpc.aio.AioRpcError, match="not a HeartbeatRequest") as refused:
        await call.read()
    assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT


async def test_a_leader_that_is_not_read_produces_no_more(client: grpc.aio.Channel, servicer: Servicer) -> None:
    call = client.unary_stream(COUNT.path)(message(str(MANY)))
    await call.read()
    assert await _standstill(servicer) < MANY / 10
    call.cancel()


async def test_a_client_whose_requests_are_not_taken_can_send_no_more(
    client: grpc.aio.Channel, servicer: Servicer
) -> None:
    servicer.resume.clear()
    sent = 0

    async def send() -> None:
        nonlocal sent
        for _ in range(MANY):
            await call.write(message(LARGE))
            sent += 1

    call = client.stream_stream(EXCHANGE.path)()
    sending = asyncio.ensure_future(send())
    before = -1
    while before != sent:  # until it has stood for a while
        before = sent
        await asyncio.sleep(0.2)
    assert 0 < sent < MANY / 10
    assert servicer.taken == 1
    call.cancel()
    await asyncio.wait({sending})


async def _standstill(servicer: Servicer) -> int:
    """How far the servicer came when it does not get any further."""
    before = -1
    while before != servicer.taken:
        before = servicer.taken
        await asyncio.sleep(0.2)
    return before


@pytest.mark.parametrize("shape", [COUNT, EXCHANGE], ids=["answers", "both"])
async def test_a_stream_ends_with_a_sentence_when_its_leader_stops(
    through_follower: grpc.aio.Channel, leader: tuple[grpc.aio.Server, str], shape: Rule
) -> None:
    call = through_follower.stream_stream(shape.path)()
    await call.write(message(str(MANY)))
    await call.read()
    stopping = asyncio.ensure_future(leader[0].stop(None))
    with pytest.raises(
        grpc.aio.AioRpcError, match=r"The stream from the leader broke \(.*\); start it again\."
    ) as ended:
        while await call.read() is not grpc.aio.EOF:
            continue
    assert ended.value.code() is grpc.StatusCode.UNAVAILABLE
    await stopping


async def test_a_stream_ends_with_a_sentence_when_its_leader_loses_the_lead(client: grpc.aio.Channel) -> None:
    call = client.stream_stream(EXCHANGE.path)()
    await call.write(message("lead no more"))
    with pytest.raises(grpc.aio.AioRpcError, match="does not lead any more") as ended:
        await call.read()
    assert ended.value.code() is grpc.StatusCode.UNAVAILABLE


async def test_a_call_with_one_answer_outlives_its_leader(start: Start, servicer: Servicer) -> None:
    leadership = Leadership("127.0.0.1:1")  # where nothing listens
    _, address = await start(leadership)
    async with asyncio.timeout(30), grpc.aio.insecure_channel(address) as channel:
        call = channel.unary_unary(ASK.path)(message("hello"))
        _, leadership.address = await start(Leadership(here=True))
        assert await call == message("hello")


async def test_an_unknown_rpc_is_said_to_be_unknown(client: grpc.aio.Channel) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as refused:
        await client.unary_unary("/test.Echo/Other")(b"")
    assert refused.value.code() is grpc.StatusCode.UNIMPLEMENTED


@pytest.mark.parametrize("path", ["/swarm.v1.Dispatcher/Heartbeat", ASK.path])
async def test_a_call_does_not_wait_behind_the_reports_of_nodes(servicer: Servicer, path: str) -> None:
    report, accepted = "/swarm.v1.Dispatcher/UpdateTaskStatus", []

    async def noting(peer: Peer) -> Caller:
        accepted.append(peer.method)
        return await authenticate(peer)

    rules = {one: replace(ASK, path=one) for one in (report, path)}
    forwarder = Forwarder(Leadership(here=True), Channels(), CallerProofs(furnished(cluster())))  # type: ignore[arg-type]  # fakes
    server = grpc.aio.server()
    Gate(Door(dict.fromkeys(rules, servicer.ask), rules, forwarder, RequestStats(), unchanged), noting).add_to(server)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:  # it blocks the loop, so the calls queue up
        refuse = partial(channel.unary_unary("/test.Echo/Unknown"), b"", metadata=[("too-large", LARGE)])
        with pytest.raises(grpc.RpcError):  # by gRPC itself, when it has read all that came before
            refuse()
        calls = [channel.unary_unary(one).future(b"") for one in (*[report] * 50, path)]
        with pytest.raises(grpc.RpcError):
            refuse()
        await asyncio.to_thread(lambda: [call.result(30) for call in calls])
    await server.stop(None)
    assert accepted.index(path) < 25

"""Forwarding calls to the leader."""

import asyncio
import gc
from collections import Counter
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
from swarm_api.client.errors import ASK_AGAIN, NOTHING_DONE
from swarm_api.control_pb2 import BackupMessage, BackupRequest, CreateServiceRequest, CreateServiceResponse
from swarm_api.types_pb2 import Remedy
from swarm_manager.errors import JournalFullError, NotLeaderError, OutcomeUnknownError, RefusedError, UnavailableError
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.caller_proof import CallerProofs
from swarm_manager.rpc.forward import Forwarder
from swarm_manager.rpc.permissions import read_rules
from swarm_manager.rpc.status import StatusError, status_of

from tests.unit.manager.plain_channels import Channels
from tests.unit.manager.stores import cluster, furnished

pytestmark = pytest.mark.long

PATH = "/swarm.v1.Control/CreateService"
RULE = read_rules()[PATH]
ALICE = Caller("user", "alice", address="ipv4:10.0.0.9:5000", proof=b"her certificate")
REQUEST = CreateServiceRequest(request_id="r1")


def proofs() -> CallerProofs:
    """Those of a manager of the cluster."""
    founded = cluster()
    founded.root_ca.key_pem = b"the CA's key"
    return CallerProofs(furnished(founded))


class Leadership:
    """Set by the test."""

    def __init__(self) -> None:
        self.address: str | None = None
        self.here = False
        self.error: NotLeaderError | JournalFullError = NotLeaderError("No manager leads.")

    def leads(self) -> bool:
        return self.here

    def leader_address(self) -> str | None:
        return self.address

    def uncallable_leader(self) -> NotLeaderError:
        return NotLeaderError("The leader cannot be called.")

    def no_leader(self) -> NotLeaderError | JournalFullError:
        return self.error

    def set(self, *, here: bool = False, address: str | None = None) -> None:
        self.here, self.address = here, address


class Other:
    """Another manager: a real gRPC server that answers as the test says."""

    def __init__(self) -> None:
        self.seen: list[dict[str, str | bytes]] = []
        self.connections: list[str] = []
        self.asked = asyncio.Event()
        self.answer: Any = CreateServiceResponse()

    async def start(self) -> None:
        self.server = grpc.aio.server()
        handler = grpc.method_handlers_generic_handler(
            "swarm.v1.Control",
            {
                "CreateService": grpc.unary_unary_rpc_method_handler(self._create),
                "Backup": grpc.unary_stream_rpc_method_handler(self._backup),
            },
        )
        self.server.add_generic_rpc_handlers((handler,))
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        await self.server.start()

    async def until_asked(self, times: int) -> None:
        async with asyncio.timeout(60):
            while len(self.seen) < times:
                self.asked.clear()
                await self.asked.wait()

    async def _create(self, raw: bytes, context: Any) -> bytes:
        assert CreateServiceRequest.FromString(raw) == REQUEST
        self.seen.append(dict(context.invocation_metadata()))
        self.connections.append(context.peer())
        self.asked.set()
        if isinstance(self.answer, tuple):
            await context.abort(*self.answer)
        if self.answer is None:
            await asyncio.Event().wait()
        return bytes(self.answer.SerializeToString())

    async def _backup(self, raw: bytes, context: Any) -> AsyncIterator[bytes]:
        self.seen.append(dict(context.invocation_metadata()))
        yield BackupMessage(state=b"one").SerializeToString()
        if isinstance(self.answer, tuple):
            await context.abort(*self.answer)
        yield BackupMessage(state=b"two").SerializeToString()


@pytest.fixture
async def other() -> AsyncIterator[Other]:
    found = Other()
    await found.start()
    yield found
    await found.server.stop(None)


@pytest.fixture
def leadership() -> Leadership:
    return Leadership()


@pytest.fixture
async def forwarder(leadership: Leadership) -> AsyncIterator[Forwarder]:
    channels = Channels()
    yield Forwarder(leadership, channels, proofs(), no_leader_after_s=0.3)  # type: ignore[arg-type]  # a fake of PeerChannels
    await channels.close()


async def local(request: Any) -> CreateServiceResponse:
    response = CreateServiceResponse()
    response.service.id = "here"
    return response


async def test_the_leader_answers_by_itself(forwarder: Forwarder, leadership: Leadership) -> None:
    leadership.set(here=True)
    raw = await forwarder.run(ALICE, RULE, REQUEST, local, None)
    assert CreateServiceResponse.FromString(raw).service.id == "here"


async def test_a_follower_forwards_the_call_with_its_caller(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    other.answer.service.id = "there"
    leadership.set(address=other.address)
    raw = await forwarder.run(ALICE, RULE, REQUEST, local, None)
    assert CreateServiceResponse.FromString(raw).service.id == "there"
    assert proofs().check(RULE.path, "m1", other.seen[0]) == (ALICE.proof, ALICE.address)


async def test_the_leaders_refusal_comes_back_as_it_is(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    other.answer = (grpc.StatusCode.ALREADY_EXISTS, "A service named web exists already.")
    leadership.set(address=other.address)
    with pytest.raises(StatusError, match="web exists already") as refused:
        await forwarder.run(ALICE, RULE, REQUEST, local, None)
    assert refused.value.code == grpc.StatusCode.ALREADY_EXISTS


async def test_the_leaders_remedy_comes_back(forwarder: Forwarder, leadership: Leadership, other: Other) -> None:
    status = status_of(RefusedError("it is in use", Remedy(action="Stop its users.", cli="use --force")))
    assert status is not None and status.detail is not None
    other.answer = (status.code, str(status), status.trailing)
    leadership.set(address=other.address)
    with pytest.raises(StatusError) as refused:
        await forwarder.run(ALICE, RULE, REQUEST, local, None)
    assert (refused.value.detail, refused.value.trailing) == (status.detail, status.trailing)


async def test_a_call_waits_for_an_election(forwarder: Forwarder, leadership: Leadership, other: Other) -> None:
    call = asyncio.ensure_future(forwarder.run(ALICE, RULE, REQUEST, local, None))
    await asyncio.sleep(0)
    leadership.set(address=other.address)
    assert await call == b""


async def test_a_call_to_a_leader_that_froze_is_repeated_at_the_next(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    other.answer = None  # takes the call and never answers
    leadership.set(address=other.address)
    call = asyncio.ensure_future(forwarder.run(ALICE, RULE, REQUEST, local, None))
    await other.asked.wait()
    leadership.set(here=True)
    assert CreateServiceResponse.FromString(await call).service.id == "here"


async def test_a_manager_that_leaves_gets_the_answer_without_its_link(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    async def leave(*_: object) -> bytes:
        leadership.set(address=None)
        await asyncio.sleep(0.2)  # the commit, which takes longer than the forwarder's poll
        return b"left"

    methods = {"Leave": grpc.unary_unary_rpc_method_handler(leave)}
    other.server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("swarm.v1.RaftMembership", methods),))
    leadership.set(address=other.address)
    rule = read_rules()["/swarm.v1.RaftMembership/Leave"]
    assert await forwarder.run(ALICE, rule, rule.request_type(), local, None) == b"left"


async def test_a_leader_whose_port_is_closed_is_not_taken_for_none(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    await other.server.stop(None)
    leadership.set(address=other.address)
    with pytest.raises(NotLeaderError, match="The leader cannot be called"):
        await forwarder.run(ALICE, RULE, REQUEST, local, None)
    with pytest.raises(NotLeaderError, match="The leader cannot be called"):
        await anext(forwarder.relay(ALICE, read_rules()["/swarm.v1.Control/Backup"], b"", None))


async def test_what_a_known_leader_says_is_passed_on(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    other.answer = (grpc.StatusCode.UNAVAILABLE, "Too many proposals wait.", (NOTHING_DONE,))
    leadership.set(address=other.address)
    with pytest.raises(NotLeaderError, match="Too many proposals wait"):
        await forwarder.run(ALICE, RULE, REQUEST, local, None)


async def test_without_a_leader_the_reason_is_returned(forwarder: Forwarder, leadership: Leadership) -> None:
    with pytest.raises(UnavailableError, match="No manager leads"):
        await forwarder.run(ALICE, RULE, REQUEST, local, None)
    leadership.error = JournalFullError("The disk is full.")
    with pytest.raises(JournalFullError):
        await forwarder.run(ALICE, RULE, REQUEST, local, None)


async def test_an_unknown_outcome_is_resolved_by_a_retry(forwarder: Forwarder, leadership: Leadership) -> None:
    leadership.set(here=True)
    outcomes: list[Exception] = [OutcomeUnknownError("lost the lead"), NotLeaderError("not now")]

    async def sometimes(request: Any) -> CreateServiceResponse:
        if outcomes:
            raise outcomes.pop(0)
        return await local(request)

    raw = await forwarder.run(ALICE, RULE, REQUEST, sometimes, None)
    assert CreateServiceResponse.FromString(raw).service.id == "here"


@pytest.mark.parametrize("where", ["here", "there", "nowhere"])
async def test_a_full_disk_does_not_refuse_a_request_that_may_have_been_done(
    forwarder: Forwarder, leadership: Leadership, other: Other, where: str
) -> None:
    full = "No space left."
    leadership.set(here=True)
    leadership.error = JournalFullError(full)
    other.answer = (grpc.StatusCode.RESOURCE_EXHAUSTED, full)
    outcomes: list[Exception] = [OutcomeUnknownError("lost the lead")]

    async def fails(request: Any) -> CreateServiceResponse:
        leadership.set(here=where == "here", address=other.address if where == "there" else None)
        raise outcomes.pop() if outcomes else JournalFullError(full)

    with pytest.raises(OutcomeUnknownError, match=full):
        await forwarder.run(ALICE, RULE, REQUEST, fails, None)


@pytest.mark.parametrize("has_successor", [True, False])
async def test_a_write_goes_on_to_the_successor_of_a_leader_with_a_full_disk(
    forwarder: Forwarder, leadership: Leadership, other: Other, *, has_successor: bool
) -> None:
    leadership.set(here=True)

    async def is_full(request: Any) -> CreateServiceResponse:
        leadership.set(address=other.address if has_successor else None)
        raise JournalFullError("On node n2, no space is left.")

    if has_successor:
        await forwarder.run(ALICE, RULE, REQUEST, is_full, None)
        assert len(other.seen) == 1
    else:
        with pytest.raises(JournalFullError, match="n2"):
            await forwarder.run(ALICE, RULE, REQUEST, is_full, None)


async def test_a_missing_leader_does_not_refuse_a_request_that_may_have_been_done(
    forwarder: Forwarder, leadership: Leadership
) -> None:
    leadership.set(here=True)

    async def loses_the_lead(request: Any) -> CreateServiceResponse:
        leadership.set()
        raise OutcomeUnknownError("lost the lead")

    with pytest.raises(OutcomeUnknownError, match=r"No manager leads\. An earlier try may have been done"):
        await forwarder.run(ALICE, RULE, REQUEST, loses_the_lead, None)


@pytest.mark.parametrize(
    ("trailing", "kind"), [((NOTHING_DONE,), NotLeaderError), ((), OutcomeUnknownError)], ids=["definite", "lost"]
)
async def test_what_the_leader_said_decides_whether_the_outcome_is_unknown(
    forwarder: Forwarder,
    leadership: Leadership,
    other: Other,
    trailing: tuple[tuple[str, str], ...],
    kind: type[UnavailableError],
) -> None:
    leadership.set(address=other.address)
    other.answer = (grpc.StatusCode.UNAVAILABLE, "This manager does not lead any more.", trailing)
    with pytest.raises(UnavailableError) as ended:
        await forwarder.run(ALICE, RULE, REQUEST, local, None)
    assert type(ended.value) is kind


@pytest.mark.parametrize(
    "broken",
    [
        (grpc.StatusCode.UNKNOWN, "Stream removed"),
        (grpc.StatusCode.INTERNAL, "Received RST_STREAM with error code 2"),
        (grpc.StatusCode.CANCELLED, "CANCELLED"),
    ],
)
async def test_a_broken_connection_to_the_leader_is_unavailable_whatever_grpc_calls_it(
    forwarder: Forwarder, leadership: Leadership, other: Other, broken: tuple[grpc.StatusCode, str]
) -> None:
    leadership.set(address=other.address)
    other.answer = broken
    with pytest.raises(OutcomeUnknownError):
        await forwarder.run(ALICE, RULE, REQUEST, local, None)


async def test_a_call_is_forwarded_only_once(forwarder: Forwarder, leadership: Leadership, other: Other) -> None:
    leadership.set(address=other.address)
    with pytest.raises(UnavailableError):
        await forwarder.run(Caller("user", "alice", forwarded=True), RULE, REQUEST, local, None)
    assert other.seen == []


# Streams


BACKUP = read_rules()["/swarm.v1.Control/Backup"]


async def states(forwarder: Forwarder, who: Caller = ALICE) -> list[bytes]:
    answers = forwarder.relay(who, BACKUP, BackupRequest().SerializeToString(), None)
    return [BackupMessage.FromString(raw).state async for raw in answers]


async def test_a_follower_relays_the_leaders_stream(forwarder: Forwarder, leadership: Leadership, other: Other) -> None:
    leadership.set(address=other.address)
    assert await states(forwarder) == [b"one", b"two"]
    assert proofs().check(BACKUP.path, "m1", other.seen[0]) == (ALICE.proof, ALICE.address)


async def test_a_stream_that_breaks_in_the_middle_is_never_taken_for_whole(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    leadership.set(address=other.address)
    other.answer = (grpc.StatusCode.UNAVAILABLE, "This manager does not lead any more.")
    with pytest.raises(UnavailableError, match="any more"):
        await states(forwarder)
    other.answer = (grpc.StatusCode.PERMISSION_DENIED, "Not for you.")
    with pytest.raises(StatusError, match="Not for you"):
        await states(forwarder)


async def test_a_stream_is_relayed_only_once_and_not_without_a_leader(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    with pytest.raises(UnavailableError, match="No manager leads"):
        await states(forwarder)
    leadership.set(address=other.address)
    with pytest.raises(UnavailableError):
        await states(forwarder, Caller("user", "alice", forwarded=True))
    assert other.seen == []


@pytest.mark.parametrize("streams", [False, True], ids=["unary", "stream"])
@pytest.mark.parametrize("code", [grpc.StatusCode.ALREADY_EXISTS, grpc.StatusCode.UNAVAILABLE], ids=str)
async def test_a_request_that_the_leader_refuses_is_not_kept(
    forwarder: Forwarder, leadership: Leadership, other: Other, code: grpc.StatusCode, streams: bool
) -> None:
    """A reference cycle would keep it until the next full garbage collection, and managers seldom have one."""
    freed = asyncio.Event()

    class Request(bytes):
        """Also stands for a message, whose end cannot be observed."""

        def SerializeToString(self) -> bytes:  # noqa: N802 - protobuf's
            return REQUEST.SerializeToString()

        def __del__(self) -> None:
            freed.set()

    async def ask(request: Any) -> object:
        if streams:
            return [raw async for raw in forwarder.relay(ALICE, BACKUP, request, None)]
        return await forwarder.run(ALICE, RULE, request, local, None)

    leadership.set(address=other.address)
    other.answer = (code, "No.")
    gc.disable()
    try:
        with pytest.raises((StatusError, UnavailableError)):
            await ask(Request())
        await asyncio.wait_for(freed.wait(), 5)
    finally:
        gc.enable()


async def test_a_busy_leader_is_not_asked_again_and_the_caller_hears_it(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    other.answer = (grpc.StatusCode.UNAVAILABLE, "The manager is busy.", (NOTHING_DONE, ASK_AGAIN))
    leadership.set(address=other.address)
    with pytest.raises(StatusError, match="busy") as refused:
        await forwarder.run(ALICE, RULE, REQUEST, local, None)
    assert ASK_AGAIN in refused.value.trailing
    assert len(other.seen) == 1


async def test_a_full_disk_still_says_that_another_manager_can_take_over(
    forwarder: Forwarder, leadership: Leadership
) -> None:
    leadership.set(here=True)

    async def is_full(request: Any) -> CreateServiceResponse:
        leadership.set()
        raise JournalFullError.on_node("n2", "no space is left", has_successor=True)

    with pytest.raises(JournalFullError, match="n2") as refused:
        await forwarder.run(ALICE, RULE, REQUEST, is_full, None)
    assert ASK_AGAIN in refused.value.trailing


async def test_waiting_calls_fill_no_connection_and_leave_the_managers_theirs(
    forwarder: Forwarder, leadership: Leadership, other: Other
) -> None:
    other.answer = None
    leadership.set(address=other.address)
    calls = [asyncio.ensure_future(forwarder.run(ALICE, RULE, REQUEST, local, None)) for _ in range(257)]
    await other.until_asked(257)
    of_users = Counter(other.connections)
    calls.append(asyncio.ensure_future(forwarder.run(Caller("manager", "m1"), RULE, REQUEST, local, None)))
    await other.until_asked(258)
    assert max(of_users.values()) < 256
    assert other.connections[-1] not in of_users
    for call in calls:
        call.cancel()
    await asyncio.gather(*calls, return_exceptions=True)

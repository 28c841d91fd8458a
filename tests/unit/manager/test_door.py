"""Who may call what, and what becomes of a call: every RPC, every role."""

import gc
from collections.abc import AsyncIterator, Mapping
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message
from swarm_api.control_pb2 import CreateServiceRequest, GetInfoRequest, ListRequest
from swarm_api.dispatcher_pb2 import HeartbeatRequest
from swarm_manager.errors import NotFoundError
from swarm_manager.rpc.auth import MANAGER, USER, WORKER, Caller, caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.observers import HandledCall
from swarm_manager.rpc.permissions import SERVED, Rule, read_rules
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.in_process_manager import InProcessManager, no_forwarder, unchanged

RULES = read_rules()
ROLES = (USER, MANAGER, WORKER, "joiner-worker", "joiner-manager", "", "root")
METHODS = [(s, m) for file in SERVED for s in file.services_by_name.values() for m in s.methods]
JOINER_ONLY = "/swarm.v1.Ca/IssueNodeCertificate"


class Recorded:
    """An `Audit` that keeps everything."""

    def __init__(self) -> None:
        self.calls: list[HandledCall] = []

    def record(self, call: HandledCall) -> None:
        self.calls.append(call)


async def call(role: str, path: str, raw: bytes, rules: Mapping[str, Rule] = RULES, behaviour: Any = None) -> Any:
    """Call an RPC through a leader's door; what it answered, or the StatusError."""

    async def unary(request: Message) -> Message:
        return behaviour(request) if behaviour else request

    async def stream(request: Message) -> AsyncIterator[Message]:
        yield request

    async def exchange(requests: AsyncIterator[Message]) -> AsyncIterator[Message]:
        async for request in requests:
            yield request

    async def last(requests: AsyncIterator[Message]) -> Message:
        return [request async for request in requests][-1]

    rule = RULES[path]
    one, several = (last, exchange) if rule.request_streams else (unary, stream)
    handler = several if rule.response_streams else one
    audit = Recorded()
    door = Door({path: handler}, rules, no_forwarder(), audit, unchanged)
    who = Caller(role, "n1")
    request = _twice(raw) if rule.request_streams else raw
    try:
        if rule.response_streams:
            return [message async for message in door.stream(who, path, request)]
        return await door.handle(who, path, request)
    except StatusError as error:
        return error
    finally:
        assert [(made.caller, made.method) for made in audit.calls] == [(who, path.rpartition("/")[2])]


async def _twice(raw: bytes) -> AsyncIterator[bytes]:
    yield raw
    yield raw


async def test_a_stream_of_requests_is_answered_one_by_one_and_ends_with_a_bad_one() -> None:
    path = "/swarm.v1.Dispatcher/Heartbeat"
    assert RULES[path].request_streams
    raw = HeartbeatRequest(session_id="s1").SerializeToString()
    assert await call(WORKER, path, raw) == [raw, raw]
    assert (await call(WORKER, path, b"\xff\xff\xff")).code == grpc.StatusCode.INVALID_ARGUMENT


def test_every_rpc_of_every_service_has_a_rule_with_roles() -> None:
    assert len(METHODS) == len(RULES) > 30
    assert [path for path, rule in RULES.items() if not rule.roles] == []


@pytest.mark.parametrize("path", sorted(RULES))
async def test_an_rpc_admits_its_roles_and_no_others(path: str) -> None:
    for role in ROLES:
        answer = await call(role, path, b"")
        if role in RULES[path].roles:
            assert isinstance(answer, bytes | list), (role, answer)
        else:
            assert answer.code == grpc.StatusCode.PERMISSION_DENIED, role


def test_joiners_may_only_ask_what_joining_takes() -> None:
    admitted = {path for path, rule in RULES.items() if rule.roles & {"joiner-worker", "joiner-manager"}}
    assert admitted == {JOINER_ONLY, "/swarm.v1.Ca/ReissueNodeCertificate", "/swarm.v1.Doctor/PrepareJoin"}


async def test_an_rpc_without_a_rule_admits_no_one() -> None:
    for role in ROLES:
        answer = await call(role, "/swarm.v1.Control/ListNodes", b"", rules={})
        assert (answer.code, str(answer)) == (grpc.StatusCode.PERMISSION_DENIED, "ListNodes is closed to everybody.")


async def test_a_strangers_request_is_not_even_parsed() -> None:
    answer = await call(WORKER, "/swarm.v1.Control/CreateService", b"\xff\xff\xff")
    assert answer.code == grpc.StatusCode.PERMISSION_DENIED
    answer = await call(USER, "/swarm.v1.Control/CreateService", b"\xff\xff\xff")
    assert answer.code == grpc.StatusCode.INVALID_ARGUMENT


async def test_a_node_sends_no_large_requests() -> None:
    answer = await call("joiner-worker", JOINER_ONLY, bytes(65 * 1024))
    assert (answer.code, "at most 64 KiB" in str(answer)) == (grpc.StatusCode.INVALID_ARGUMENT, True)
    large = CreateServiceRequest(request_id="x" * 5_000_000).SerializeToString()
    assert "at most" not in str(await call(USER, "/swarm.v1.Control/CreateService", large))


async def test_a_refused_request_is_not_kept() -> None:
    """A reference cycle would keep it until the next full garbage collection, and managers seldom have one."""
    freed = []

    class Request(bytes):
        def __del__(self) -> None:
            freed.append(len(self))

    manager, path = InProcessManager(), "/swarm.v1.Ca/IssueNodeCertificate"
    gc.collect()
    gc.disable()
    try:
        for size in (100_000, 1000):
            code, _ = await manager.call(path, Caller("joiner-worker", ""), Request(b"\xff" * size))
            assert code == grpc.StatusCode.INVALID_ARGUMENT
        assert freed == [100_000, 1000]
    finally:
        gc.enable()


async def test_a_write_without_a_request_id_gets_one() -> None:
    raw = await call(USER, "/swarm.v1.Control/CreateService", CreateServiceRequest().SerializeToString())
    assert len(CreateServiceRequest.FromString(raw).request_id) == 25
    named = CreateServiceRequest(request_id="mine").SerializeToString()
    raw = await call(USER, "/swarm.v1.Control/CreateService", named)
    assert CreateServiceRequest.FromString(raw).request_id == "mine"


async def test_the_code_behind_knows_the_caller() -> None:
    seen: list[Caller] = []

    def look(request: Message) -> Message:
        seen.append(caller())
        return request

    await call(MANAGER, "/swarm.v1.Control/ListNodes", b"", behaviour=look)
    assert seen == [Caller(MANAGER, "n1")]


async def test_errors_become_status_codes_and_faults_do_not_leak() -> None:
    def missing(request: Message) -> Message:
        raise NotFoundError("There is no such thing.")

    def broken(request: Message) -> Message:
        raise ValueError("secret detail")

    answer = await call(USER, "/swarm.v1.Control/ListNodes", b"", behaviour=missing)
    assert (answer.code, str(answer)) == (grpc.StatusCode.NOT_FOUND, "There is no such thing.")
    answer = await call(USER, "/swarm.v1.Control/ListNodes", b"", behaviour=broken)
    assert answer.code == grpc.StatusCode.INTERNAL
    assert "secret" not in str(answer)


def test_what_belongs_to_the_leader() -> None:
    listing = RULES["/swarm.v1.Control/ListNodes"]
    assert listing.belongs_to_leader(ListRequest())
    assert not listing.belongs_to_leader(ListRequest(stale=True))
    info = RULES["/swarm.v1.Control/GetInfo"]
    assert info.belongs_to_leader(GetInfoRequest())
    assert not info.belongs_to_leader(GetInfoRequest(stale=True))
    assert RULES["/swarm.v1.Control/CreateService"].belongs_to_leader(CreateServiceRequest())
    assert not RULES["/swarm.v1.Dispatcher/Heartbeat"].leader_only

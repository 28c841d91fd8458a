"""Every RPC answers or refuses whatever any caller sends, and no request breaks the manager or its state.

After each accepted change, everything that the leader does with the state must still work.  Otherwise one request
could stop every leader for good.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import replace

import grpc
import pytest
from google.protobuf.message import Message
from hypothesis import given, settings
from hypothesis import strategies as st
from swarm_api.dispatcher_pb2 import UpdateTaskStatusRequest
from swarm_api.kinds import KINDS
from swarm_api.raft_pb2 import RaftJoinRequest
from swarm_api.security import identity
from swarm_api.security.join_token import IdentityError, JoinToken
from swarm_api.types_pb2 import NodeRole
from swarm_manager.ca import pki
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.auth import MANAGER, USER, WORKER, Caller

from tests.sampling import sampled
from tests.unit.manager.in_process_manager import CA, REJOINED_WITH, RULES, WORKER_NODE, InProcessManager
from tests.unit.manager.malicious_requests import MaliciousRequests
from tests.unit.manager.stores import cluster, furnished, joiner
from tests.unit.manager.valid_requests import valid_requests
from tests.unit.mangled import EXAMPLES, ROUNDS, mangled

NAMES = ("m1", WORKER_NODE, "c1", "service1", "web", "network1", "net", "secret1", "password", "config1", "settings")
CALLERS = {
    USER: Caller(USER, "fay"),
    MANAGER: Caller(MANAGER, "m1", fingerprint=REJOINED_WITH),
    WORKER: Caller(WORKER, WORKER_NODE),
    "joiner-worker": joiner(furnished(cluster())),
    "joiner-manager": joiner(furnished(cluster()), "joiner-manager"),
    "guest": Caller("guest", "", address="ipv4:10.0.0.9:4711"),
}
FAULTS = {grpc.StatusCode.INTERNAL, grpc.StatusCode.UNKNOWN}


@contextlib.asynccontextmanager
async def in_process_manager() -> AsyncIterator[InProcessManager]:
    """A manager whose reports are committed while it is used."""
    manager = InProcessManager()
    reports = asyncio.create_task(manager.reports.run(1))
    yield manager
    if reports.done():
        reports.result()
    reports.cancel()


def is_one_sentence(text: str) -> bool:
    return bool(text) and "Traceback" not in text and "Error(" not in text


def test_every_rpc_is_here() -> None:
    assert InProcessManager().paths == set(RULES)


def valid(manager: InProcessManager, path: str, who: Caller) -> list[Message]:
    """Requests of this RPC that this caller is granted."""
    snapshot = manager.store.snapshot
    objects = {obj.id: obj.meta.version.index for kind in KINDS for obj in snapshot.all_of(kind)}
    own = sorted(task.id for task in snapshot.tasks.values() if task.node_id == who.id)
    requests = valid_requests(own, objects).get(path.rpartition("/")[2], [])
    for request in requests:
        if isinstance(request, UpdateTaskStatusRequest):
            request.session_id = manager.sessions.open(who.id, 7).id
        elif "target" in request.DESCRIPTOR.fields_by_name and path.endswith("Routes"):
            routed = copy_of(snapshot.services["service1"])
            routed.spec.ClearField("routes")
            routed.spec.routes.add(hosts=["site.test"])
            manager.store.put(routed)
        elif isinstance(request, RaftJoinRequest):  # a voter that runs cannot join
            manager.store.members["m1"] = replace(manager.store.members["m1"], voter=False)
    return requests


@pytest.mark.parametrize("path", sorted(RULES))
async def test_valid_requests_are_granted(path: str) -> None:
    """Else the malicious ones made from them would get nowhere."""
    for role in sorted(RULES[path].roles):
        for number in range(len(valid(InProcessManager(), path, CALLERS[MANAGER]))):
            async with in_process_manager() as manager:
                manager.lead()
                request = valid(manager, path, CALLERS[role])[number]
                code, text = await manager.call(path, CALLERS[role], request.SerializeToString())
                assert code == grpc.StatusCode.OK, text
                manager.lead()


@pytest.mark.long
@pytest.mark.parametrize("path", sampled(sorted(RULES), short=20))
async def test_malicious_requests_are_answered_or_refused_and_poison_nothing(path: str) -> None:
    for number in range(ROUNDS):
        seed = f"{path} {number}"
        async with in_process_manager() as manager:
            if number % 2:
                manager.lead()
            malicious = MaliciousRequests(seed, (*NAMES, *manager.store.snapshot.tasks))
            for role in sorted(RULES[path].roles):
                models = valid(manager, path, CALLERS[role])
                corrupted = [malicious.corrupt(model) for model in models for _ in range(3)]
                for request in (malicious.message(RULES[path].request_type.DESCRIPTOR), *corrupted):
                    code, text = await manager.call(path, CALLERS[role], request.SerializeToString())
                    assert code not in FAULTS, f"{seed} as {role}: {text}\n{request}"
                    assert code == grpc.StatusCode.OK or is_one_sentence(text), f"{seed}: {text}"
                    if code == grpc.StatusCode.OK:
                        leads_on(manager, f"{seed} as {role}: {request}")


def leads_on(manager: InProcessManager, after: str) -> None:
    try:
        manager.lead()
    except Exception as error:
        raise AssertionError(f"the state is poisoned by {after}") from error


@pytest.mark.long
@pytest.mark.parametrize("path", sampled(sorted(RULES), short=20))
async def test_who_may_not_call_changes_nothing_whatever_it_sends(path: str) -> None:
    async with in_process_manager() as manager:
        before = manager.store.snapshot
        for number in range(ROUNDS):
            malicious = MaliciousRequests(f"{path} {number}", NAMES)
            for role in set(CALLERS) - RULES[path].roles:
                code, text = await manager.call(path, CALLERS[role], malicious.raw(RULES[path].request_type.DESCRIPTOR))
                assert code == grpc.StatusCode.PERMISSION_DENIED, text
        assert manager.store.snapshot is before


@pytest.mark.long
@pytest.mark.parametrize("path", sampled(sorted(RULES), short=20))
async def test_bytes_that_are_no_request_are_refused(path: str) -> None:
    async with in_process_manager() as manager:
        for number in range(ROUNDS):
            raw = MaliciousRequests(f"{path} {number}", NAMES).raw(RULES[path].request_type.DESCRIPTOR)
            for role in sorted(RULES[path].roles):
                code, text = await manager.call(path, CALLERS[role], raw)
                assert code not in FAULTS, f"{path} {number}: {text}"


@settings(max_examples=EXAMPLES, deadline=None)
@given(
    path=st.sampled_from(sorted(RULES)) | st.sampled_from(sorted(RULES)).map(str.lower) | st.text(max_size=40),
    role=st.sampled_from([*CALLERS, "", "Admin", "admin,manager"]),
    raw=st.binary(max_size=60),
)
def test_no_method_is_served_without_its_role(path: str, role: str, raw: bytes) -> None:
    async def call() -> tuple[grpc.StatusCode, str]:
        async with in_process_manager() as manager:
            return await manager.call(path, CALLERS.get(role, Caller(role, "eve")), raw)

    code, text = asyncio.run(call())
    assert code not in FAULTS, text
    if path not in RULES or role not in RULES[path].roles:
        assert code == grpc.StatusCode.PERMISSION_DENIED, text


@pytest.mark.long
@pytest.mark.parametrize("raw", [b"\x0b" * 10**6, b"\x0a\x7f" * 10**5, b"\xff" * 10**6, b"\x08" + b"\x80" * 10**6])
async def test_endless_nesting_and_numbers_are_refused(raw: bytes) -> None:
    async with in_process_manager() as manager:
        for path, rule in RULES.items():
            code, text = await manager.call(path, CALLERS[min(rule.roles)], raw)
            assert code == grpc.StatusCode.INVALID_ARGUMENT, (path, text)


@pytest.mark.long
async def test_a_worker_changes_only_what_is_its_own() -> None:
    async with in_process_manager() as manager:
        manager.lead()
        before = manager.store.snapshot
        session = manager.sessions.open(WORKER_NODE, 1)
        path = "/swarm.v1.Dispatcher/UpdateTaskStatus"
        (about_all,) = valid_requests(sorted(before.tasks), {})["UpdateTaskStatus"]
        for number in range(300):
            request = MaliciousRequests(f"worker {number}", (*NAMES, *before.tasks)).corrupt(about_all)
            assert isinstance(request, UpdateTaskStatusRequest)
            request.session_id = session.id
            await manager.call(path, CALLERS[WORKER], request.SerializeToString())
        after = manager.store.snapshot
        own = {task.id for task in before.tasks.values() if task.node_id == WORKER_NODE}
        assert own and len(before.tasks) > len(own)
        assert any(after.tasks[task_id] != before.tasks[task_id] for task_id in own), "its own reports count"
        for task_id, task in before.tasks.items():
            assert task_id in own or after.tasks[task_id] == task
        assert (after.services, after.cluster, after.nodes["m1"]) == (
            before.services,
            before.cluster,
            before.nodes["m1"],
        )
        assert after.nodes[WORKER_NODE].role == NodeRole.NODE_ROLE_WORKER
        assert after.nodes[WORKER_NODE].spec == before.nodes[WORKER_NODE].spec
        manager.lead()


# ------------------------------------------------------------------------------------ tokens, certificates

TOKEN = str(identity.make_token(CA.certificate_pem, "a" * 25))
CSR = identity.new_key_and_csr()[1]
NOW = identity.utc_now()


@given(st.text(max_size=120) | mangled(TOKEN.encode()).map(lambda raw: raw.decode("latin-1")))
def test_a_token_is_read_or_refused(text: str) -> None:
    try:
        token = JoinToken.parse(text)
    except IdentityError as error:
        assert is_one_sentence(str(error))
    else:
        assert JoinToken.parse(str(token)) == token


@settings(max_examples=200, deadline=None)
@given(st.binary(max_size=200) | mangled(CSR))
def test_a_request_for_a_certificate_gives_one_of_the_wanted_role_or_is_refused(raw: bytes) -> None:
    try:
        pem = pki.issue_from_csr(CA, raw, node_id="n1", role=identity.ROLE_WORKER, cluster_id="c1", now=NOW)
    except pki.PkiError as error:
        assert is_one_sentence(str(error))
    else:
        who = identity.identify(pem, CA.certificate_pem)
        assert (who.node_id, who.role) == ("n1", identity.ROLE_WORKER)


@settings(max_examples=200, deadline=None)
@given(st.binary(max_size=200) | mangled(CA.certificate_pem))
def test_no_altered_certificate_is_believed(raw: bytes) -> None:
    try:
        who = identity.identify(raw, CA.certificate_pem)
    except IdentityError as error:
        assert is_one_sentence(str(error))
    else:
        raise AssertionError(f"it is taken for {who}")

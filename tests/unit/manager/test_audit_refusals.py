"""Refused calls reach the audit log, and a flood of them does not fill it."""

import asyncio
import gc
import json
import weakref
from typing import Any

import grpc
import pytest
from swarm_api.audit_pb2 import RecordCallsRequest
from swarm_api.backup_restores_pb2 import RestoreBackupsRequest
from swarm_api.control_pb2 import GetUnlockKeyRequest, ListRequest, RemoveRequest
from swarm_manager.audit.refusals import BURST, RECORD_CALLS, REFILL_S, Refusals, changes_of
from swarm_manager.errors import DeniedError
from swarm_manager.rpc.auth import MANAGER, USER, WORKER, Caller
from swarm_manager.rpc.observers import HandledCall
from swarm_manager.rpc.permissions import read_rules
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.in_process_manager import InProcessManager

pytestmark = pytest.mark.long

THIEF = Caller(WORKER, "w1", address="ipv4:10.0.0.66:1")


class Clock:
    now_s = 1000.0

    def __call__(self) -> float:
        return self.now_s


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def manager() -> InProcessManager:
    return InProcessManager()


@pytest.fixture
def refusals(manager: InProcessManager, clock: Clock) -> Refusals:
    found = Refusals(manager.store, changes_of(read_rules()), clock)
    manager.observers.append(found)
    return found


def taken(refusals: Refusals) -> list[dict[str, Any]]:
    return [json.loads(b"{%s}" % record) for record in refusals.take()]


def denied(who: Caller = THIEF) -> HandledCall:
    return HandledCall(who, "GetUnlockKey", False, grpc.StatusCode.PERMISSION_DENIED, 0.0, "No.")


async def test_a_denied_look_and_a_refused_change_are_recorded(manager: InProcessManager, refusals: Refusals) -> None:
    ann = Caller(USER, "ann")
    await manager.call("/swarm.v1.Control/GetUnlockKey", THIEF, GetUnlockKeyRequest().SerializeToString())
    await manager.call("/swarm.v1.Control/RemoveConfig", ann, RemoveRequest(id="none").SerializeToString())
    await manager.call("/swarm.v1.Control/ListNodes", ann, ListRequest().SerializeToString())
    await manager.call("/swarm.v1.Control/GetNode", ann, RemoveRequest(id="none").SerializeToString())
    first, second = taken(refusals)
    assert (first["user"], first["method"], first["outcome"]) == ("host-w1", "GetUnlockKey", "denied")
    assert first["reason"] == "GetUnlockKey is for users only; this call comes from a worker."
    assert (second["user"], second["method"], second["outcome"]) == ("ann", "RemoveConfig", "failed")


async def test_a_dry_run_is_recorded_only_if_it_is_denied(manager: InProcessManager, refusals: Refusals) -> None:
    """The page plans a restore as soon as it is opened."""
    path, ann = "/swarm.v1.BackupRestores/RestoreBackups", Caller(USER, "ann")
    plan = RestoreBackupsRequest(volume="none", dry_run=True).SerializeToString()
    code, _ = await manager.call(path, ann, plan)
    assert code is not grpc.StatusCode.OK
    assert taken(refusals) == []
    await manager.call(path, THIEF, plan)
    await manager.call(path, ann, RestoreBackupsRequest(volume="none").SerializeToString())
    assert [record["outcome"] for record in taken(refusals)] == ["denied", "failed"]


async def test_what_the_leader_refused_is_recorded_by_the_leader_alone(refusals: Refusals) -> None:
    refusals.record(HandledCall(THIEF, "RemoveConfig", False, grpc.StatusCode.PERMISSION_DENIED, 0.0))
    assert taken(refusals) == []


async def test_a_flood_leaves_few_records_that_count_it(refusals: Refusals, clock: Clock) -> None:
    ann = Caller(USER, "ann", address="ipv4:10.0.0.1:1")
    for port in range(10_000):
        refusals.record(denied(Caller(WORKER, "w1", address=f"ipv4:10.0.0.66:{port}")))
    refusals.record(denied(ann))
    assert len(taken(refusals)) == BURST
    clock.now_s += REFILL_S
    (record,) = taken(refusals)
    assert (record["user"], record["times"]) == ("host-w1", 10_000 - BURST)
    clock.now_s += REFILL_S
    assert [record["user"] for record in taken(refusals)] == ["ann"]
    clock.now_s += 24 * 3600
    for _ in range(10_000):
        refusals.record(denied())
    assert len(taken(refusals)) == BURST


async def test_a_machine_with_many_ipv6_addresses_counts_as_one_caller(refusals: Refusals, clock: Clock) -> None:
    for number in range(1000):
        refusals.record(denied(Caller(WORKER, "w1", address=f"ipv6:%5Bfd00::{number:x}%5D:1")))
    refusals.record(denied(Caller(USER, "ann", address="ipv4:10.0.0.1:1")))
    taken(refusals)
    clock.now_s += 2 * REFILL_S
    assert [record["user"] for record in taken(refusals)] == ["host-w1", "ann"]


async def test_a_flood_from_many_callers_takes_little_memory(refusals: Refusals, clock: Clock) -> None:
    for number in range(10_000):
        refusals.record(denied(Caller(WORKER, f"n{number}")))
    clock.now_s += 365 * 24 * 3600
    records = []
    while found := taken(refusals):
        records += found
        clock.now_s += 365 * 24 * 3600
    assert len(records) < 200
    assert sum(record.get("times", 1) for record in records) == 10_000


async def test_records_are_sent_until_the_leader_has_them(
    manager: InProcessManager, refusals: Refusals, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarm_manager.audit.refusals.RETRY_S", 0.0)
    sent = asyncio.Event()
    answers = [StatusError(grpc.StatusCode.UNAVAILABLE, "no leader")]

    async def send(records: list[bytes]) -> None:
        if answers:
            raise answers.pop()
        request = RecordCallsRequest(records=records).SerializeToString()
        code, text = await manager.call(RECORD_CALLS, Caller(MANAGER, "m1"), request)
        assert code is grpc.StatusCode.OK, text
        sent.set()

    refusals.record(denied())
    running = asyncio.ensure_future(refusals.run(send))
    await asyncio.wait_for(sent.wait(), 10)
    running.cancel()
    (line,) = [line for _, line in manager.store.snapshot.audit.after(0)]
    assert json.loads(line)["reason"] == "No."


async def test_a_managers_certificate_alone_adds_no_records(manager: InProcessManager) -> None:
    """Or its thief could forge them, and push the true ones out."""
    request = RecordCallsRequest(records=[b'"outcome":"done","user":"alice"']).SerializeToString()
    for forwarded in (False, True):
        thief = Caller(MANAGER, "m1", address="ipv4:10.0.0.9:4711", forwarded=forwarded)
        code, _ = await manager.call(RECORD_CALLS, thief, request)
        assert code is grpc.StatusCode.PERMISSION_DENIED
    assert not list(manager.store.snapshot.audit.after(0))


async def test_what_is_not_a_record_is_refused(manager: InProcessManager) -> None:
    for text in (b'"a":1', b'"outcome":"done"\n', b'"outcome":"done"},{"a":1', b"x" * 100_000):
        request = RecordCallsRequest(records=[text]).SerializeToString()
        code, _ = await manager.call(RECORD_CALLS, Caller(MANAGER, "m1"), request)
        assert code is grpc.StatusCode.INVALID_ARGUMENT


async def test_a_refused_request_does_not_stay_in_memory(refusals: Refusals) -> None:
    def refused(request: bytearray) -> DeniedError:
        try:
            raise DeniedError(f"{len(request)} bytes")  # its traceback has this frame, and so the request
        except DeniedError as error:
            return error

    errors = []
    for _ in range(BURST + 5):
        error = refused(bytearray(10))
        errors.append(weakref.ref(error))
        refusals.record(denied(Caller("", "", address="ipv4:10.0.0.66:1", refused=error)))
        del error
    gc.collect()
    assert [error for error in errors if error() is not None] == []

"""The audit log: every change has its record, with who and what, and without anything confidential."""

import json
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message
from swarm_api.audit_pb2 import ReadAuditRequest
from swarm_api.ca_pb2 import IssueUserCertificateRequest, RenewNodeCertificateRequest
from swarm_api.control_pb2 import (
    CreateConfigRequest,
    CreateSecretRequest,
    CreateServiceRequest,
    DeployStackRequest,
    GetUnlockKeyRequest,
    RemoveRequest,
    UpdateClusterRequest,
    UpdateServiceRequest,
)
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Role, User
from swarm_api.security.identity import new_key_and_csr
from swarm_api.specs_pb2 import ServiceSpec
from swarm_manager.errors import JournalFullError, OutcomeUnknownError
from swarm_manager.rpc.auth import MANAGER, USER, WORKER, Caller

from tests.unit.manager.in_process_manager import WORKER_NODE, InProcessManager
from tests.unit.manager.valid_requests import CSR

ANN = Caller(USER, "ann")


@pytest.fixture
def manager() -> InProcessManager:
    return InProcessManager()


def log_of(manager: InProcessManager) -> list[dict[str, Any]]:
    return [json.loads(line) for _, line in manager.store.snapshot.audit.after(0)]


async def send(manager: InProcessManager, rpc: str, request: Message, who: Caller = ANN) -> grpc.StatusCode:
    service = "Ca" if rpc.endswith("Certificate") else "Control"
    code, _ = await manager.call(f"/swarm.v1.{service}/{rpc}", who, request.SerializeToString())
    return code


def service(**container: Any) -> ServiceSpec:
    spec = ServiceSpec()
    spec.annotations.name = "api"
    spec.task.container.image = "app:1"
    spec.replicated.replicas = 2
    for name, value in container.items():
        getattr(spec.task.container, name).extend(value)
    return spec


async def test_a_change_is_recorded_with_who_and_what(manager: InProcessManager) -> None:
    assert (
        await send(manager, "CreateService", CreateServiceRequest(spec=service(), request_id="r1"))
        == grpc.StatusCode.OK
    )
    (record,) = log_of(manager)
    created = next(s for s in manager.store.snapshot.services.values() if s.spec.annotations.name == "api")
    assert (record["user"], record["role"], record["method"]) == ("ann", "user", "CreateService")
    assert (record["request_id"], record["outcome"], record["version"]) == ("r1", "done", created.meta.version.index)
    assert record["objects"] == [
        {
            "verb": "create",
            "kind": "service",
            "name": "api",
            "id": created.id,
            "changed": {"task.container.image": ["app:1"], "replicated.replicas": [2]},
        }
    ]
    spec = service()
    spec.replicated.replicas = 5
    change = UpdateServiceRequest(id="api", version=created.meta.version, spec=spec)
    assert await send(manager, "UpdateService", change) == grpc.StatusCode.OK
    assert log_of(manager)[1]["objects"][0]["changed"] == {"replicated.replicas": [2, 5]}
    assert await send(manager, "RemoveService", RemoveRequest(id="api")) == grpc.StatusCode.OK
    assert log_of(manager)[2]["objects"] == [{"verb": "remove", "kind": "service", "name": "api", "id": created.id}]


async def test_nothing_confidential_is_recorded(manager: InProcessManager) -> None:
    secret = CreateSecretRequest()
    secret.spec.annotations.name, secret.spec.data = "key", b"hunter2"
    secret.spec.annotations.labels["hunter2"] = "hunter2"
    config = CreateConfigRequest()
    config.spec.annotations.name, config.spec.data = "conf", b"hunter2"
    spec = service(env=["PASSWORD=hunter2"], args=["--password", "hunter2"], command=["hunter2"])
    spec.annotations.labels["a"] = spec.task.container.labels["b"] = spec.task.container.hostname = "hunter2"
    for rpc, request in (
        ("CreateSecret", secret),
        ("CreateConfig", config),
        ("CreateService", CreateServiceRequest(spec=spec)),
        ("UpdateCluster", UpdateClusterRequest(rotate_worker_token=True)),
    ):
        assert await send(manager, rpc, request) == grpc.StatusCode.OK
    log = log_of(manager)
    assert "hunter2" not in json.dumps(log)
    assert log[2]["objects"][0]["changed"]["task.container.env"] == []
    assert log[3]["objects"][0]["changed"] == {"root_ca.join_tokens.worker": []}


async def test_a_repetition_and_a_refusal_leave_no_record_of_a_change(manager: InProcessManager) -> None:
    request = RemoveRequest(id="settings", request_id="once")
    assert await send(manager, "RemoveConfig", request) == grpc.StatusCode.OK
    assert await send(manager, "RemoveConfig", request) == grpc.StatusCode.OK
    assert await send(manager, "RemoveConfig", RemoveRequest(id="none")) == grpc.StatusCode.NOT_FOUND
    assert len(log_of(manager)) == 1


@pytest.mark.parametrize("rpc", ["GetUnlockKey", "GetJoinTokens", "Backup", "IssueUserCertificate"])
async def test_a_look_at_what_is_confidential_is_recorded(manager: InProcessManager, rpc: str) -> None:
    request = IssueUserCertificateRequest(csr_pem=CSR, name="fay") if rpc.startswith("Issue") else GetUnlockKeyRequest()
    assert await send(manager, rpc, request) == grpc.StatusCode.OK
    (record,) = log_of(manager)
    assert (record["user"], record["method"], record["outcome"]) == ("ann", rpc, "done")


async def test_a_look_is_answered_also_when_the_disk_is_full(manager: InProcessManager) -> None:
    manager.store.failures.append(JournalFullError("no room"))
    assert await send(manager, "GetUnlockKey", GetUnlockKeyRequest()) == grpc.StatusCode.OK


async def test_a_look_is_not_answered_before_its_record_is_committed(manager: InProcessManager) -> None:
    manager.store.failures.append(OutcomeUnknownError("no quorum"))
    assert await send(manager, "GetUnlockKey", GetUnlockKeyRequest()) == grpc.StatusCode.OK
    assert len(log_of(manager)) == 2  # the door tried again


async def test_who_called_and_from_where_is_recorded(manager: InProcessManager) -> None:
    node = Caller(MANAGER, "w1", forwarded=True, via="m1", fingerprint="f" * 64, address="ipv6:%5Bfd00::1%5D:4123")
    renewal = RenewNodeCertificateRequest(csr_pem=new_key_and_csr()[1])
    assert await send(manager, "RenewNodeCertificate", renewal, node) == grpc.StatusCode.OK
    (record,) = log_of(manager)
    assert {key: record[key] for key in ("user", "node", "role", "certificate", "address", "manager")} == {
        "user": "host-w1",
        "node": "w1",
        "role": "manager",
        "certificate": "f" * 64,
        "address": "[fd00::1]:4123",
        "manager": "m1",
    }


async def test_what_the_manager_does_by_itself_is_not_recorded(manager: InProcessManager) -> None:
    await send(manager, "CreateService", CreateServiceRequest(spec=service()))
    before = manager.store.snapshot.index
    manager.lead()
    assert manager.store.snapshot.index > before
    assert len(log_of(manager)) == 1


async def test_a_large_change_has_a_short_record(manager: InProcessManager) -> None:
    stack = DeployStackRequest(name="shop", request_id=new_id())
    for number in range(200):
        spec = stack.services.add()
        spec.CopyFrom(service())
        spec.annotations.name = f"shop_{number}"
        spec.task.container.image = "x" * 200
    assert await send(manager, "DeployStack", stack) == grpc.StatusCode.OK
    (record,) = log_of(manager)
    assert len(json.dumps(record)) < 6000
    assert len(record["objects"]) - 1 + record["objects"][-1]["more"] == 201


async def test_who_may_read_it_needs_the_permission(manager: InProcessManager) -> None:
    auditor, viewer = User(id="u1"), User(id="u2")
    for user, role in ((auditor, "auditor"), (viewer, "viewer")):
        user.spec.annotations.name = user.id
        user.spec.roles.add(role=role)
    own = Role(id="r1")
    own.spec.annotations.name = "auditor"
    own.spec.permissions.add(verbs=["get"], kinds=["audit"])
    manager.store.put(own, auditor, viewer)
    read = ReadAuditRequest().SerializeToString()
    codes = [(await manager.call("/swarm.v1.Audit/ReadAudit", Caller(USER, who), read))[0] for who in ("u1", "u2")]
    assert codes == [grpc.StatusCode.OK, grpc.StatusCode.PERMISSION_DENIED]


async def test_a_worker_cannot_push_out_records_by_renewing_its_certificate(manager: InProcessManager) -> None:
    for _ in range(30):
        renewal = RenewNodeCertificateRequest(csr_pem=CSR)
        assert await send(manager, "RenewNodeCertificate", renewal, Caller(WORKER, WORKER_NODE)) is grpc.StatusCode.OK
    assert len(log_of(manager)) == 10

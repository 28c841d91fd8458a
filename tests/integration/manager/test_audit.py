"""The audit log of three real managers: one history, from every manager and through a failover."""

import json
from pathlib import Path
from typing import Any

import grpc
import pytest
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.control_pb2 import CreateServiceRequest, GetUnlockKeyRequest
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.security.audit_chain import AuditChain

from tests.integration.manager.processes import ManagerProcess, service, wait_for

pytestmark = pytest.mark.integration


def records(manager: ManagerProcess) -> list[dict[str, Any]]:
    """As root on its machine reads them."""
    with Client(Access((Endpoint(f"unix:{manager.run_dir}/manager.sock"),)), budget_s=15) as client:
        lines = list(client.audit())
    chain = AuditChain()
    chain.add_all(lines)
    assert chain.problems == []
    return [json.loads(line) for line in lines]


def test_followers_record_what_passes_through_them(managers: list[ManagerProcess]) -> None:
    leader, follower, other = managers
    follower.control.CreateService(CreateServiceRequest(spec=service("web")), timeout=10)
    written = records(other)[-1]
    assert (written["method"], written["user"], written["role"]) == ("CreateService", "admin", "user")
    assert written["manager"] == follower.node_id
    assert written["address"].startswith("127.0.0.1:")
    assert len(written["certificate"]) == 64

    with pytest.raises(grpc.RpcError):
        ControlStub(follower.channel(follower.credentials)).GetUnlockKey(GetUnlockKeyRequest(), timeout=10)
    refused = wait_for("the refusal's record", lambda: [r for r in records(other) if r["outcome"] == "denied"])
    assert [(r["method"], r["manager"]) for r in refused] == [("GetUnlockKey", follower.node_id)]

    before = records(leader)
    leader.kill()
    assert records(other)[: len(before)] == before


def test_a_manager_exports_all_records_through_a_crash(manager: ManagerProcess, tmp_path: Path) -> None:
    exported, config = tmp_path / "audit.jsonl", tmp_path / "raftswarm.toml"
    config.write_text(f'[manager]\naudit_export = "{exported}"\n')
    manager.flags += ["--config", str(config)]
    for name in ("one", "two"):
        manager.kill()
        manager.start()
        manager.wait_until_serving()
        manager.control.CreateService(CreateServiceRequest(spec=service(name)), timeout=10)
        wanted = [record["digest"] for record in records(manager)]
        wait_for("the export", lambda wanted=wanted: wanted == digests(exported))  # type: ignore[misc]  # strings


def digests(file: Path) -> list[str]:
    """Of the records in the file, in order.  One that was written just before the crash is there twice."""
    lines = file.read_bytes().splitlines() if file.exists() else []
    return list(dict.fromkeys(json.loads(line)["digest"] for line in lines))

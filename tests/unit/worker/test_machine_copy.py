"""A machine that has the identity of a node which is alive elsewhere."""

from dataclasses import replace
from pathlib import Path

import grpc
import pytest
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.node_pb2 import LeaveRequest, RejoinRequest
from swarm_api.security.identity import ROLE_MANAGER
from swarm_worker.config import Config
from swarm_worker.node import machine_copy, services
from swarm_worker.node.identity import NodeIdentity
from swarm_worker.node.storage import NodeStore

from tests.unit.worker.test_address_watch import HERE, hasty, watched
from tests.unit.worker.test_node import Cluster, cluster, make_task
from tests.unit.worker.test_rejoin import make_node
from tests.unit.worker.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("hasty")]

__all__ = ["cluster", "hasty"]  # fixtures


async def test_a_copy_stays_one_without_its_original_until_it_rejoins(tmp_path: Path, cluster: Cluster) -> None:
    make_node(tmp_path, cluster.ca, cluster.address)
    cluster.leader.original_address = "10.0.0.4"
    async with watched(tmp_path) as this:
        await until(lambda: "copy of the node at 10.0.0.4" in this.node.status().last_error)
    cluster.leader.original_address = ""
    async with watched(tmp_path) as this:
        assert this.node.services is None
        assert this.node.status().is_copy
        assert "copy of the node at 10.0.0.4" in this.node.status().last_error
        await this.control.Rejoin(RejoinRequest(advertise_address=HERE), timeout=20)
        await until(lambda: this.node.status().connected)


async def test_a_copy_cannot_rejoin_while_its_original_runs(tmp_path: Path, cluster: Cluster) -> None:
    make_node(tmp_path, cluster.ca, cluster.address)
    cluster.leader.original_address = "10.0.0.4"
    async with watched(tmp_path) as this:
        await until(lambda: this.node.status().is_copy)
        with pytest.raises(grpc.aio.AioRpcError, match="which is still connected"):
            await this.control.Rejoin(RejoinRequest(advertise_address=HERE), timeout=20)
        assert this.node.status().is_copy
    assert NodeStore(tmp_path / "state").load_original_address() == "10.0.0.4"


async def test_a_copy_stops_its_containers_and_leaves_without_a_session(
    tmp_path: Path, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(services, "LAST_REPORTS_S", 0.1)
    make_node(tmp_path, cluster.ca, cluster.address)
    cluster.leader.full = [Assignment(key="task/t1", task=make_task())]
    async with watched(tmp_path) as this:
        await until(lambda: "start c-t1" in this.engine.calls)
        cluster.leader.original_address = "10.0.0.4"
        cluster.leader.messages.put_nowait(None)
        await until(lambda: any("SIGTERM" in call for call in this.engine.calls))
        assert this.engine.containers
        cluster.leader.original_address = ""
        await this.control.Leave(LeaveRequest(), timeout=20)
        assert not this.engine.containers
    assert cluster.leader.left_after is None
    assert not (tmp_path / "state" / "node").exists()


@pytest.mark.parametrize(("node_id", "is_copy"), [("manager1", True), ("node7", False)])
async def test_only_the_same_manager_at_the_old_address_is_an_original(
    tmp_path: Path, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, node_id: str, *, is_copy: bool
) -> None:
    monkeypatch.setattr(machine_copy, "is_on_this_machine", lambda _address: False)
    monkeypatch.setattr(machine_copy, "CONNECT_TIMEOUT_S", 20)
    make_node(tmp_path, cluster.ca, role=ROLE_MANAGER, address=cluster.address)
    config = Config(state_dir=tmp_path / "state", run_dir=tmp_path / "run")
    identity = NodeIdentity.load(NodeStore(config.state_dir))
    assert identity is not None
    identity.node = replace(identity.node, node_id=node_id)
    assert await machine_copy.original_answers(config, identity) is is_copy

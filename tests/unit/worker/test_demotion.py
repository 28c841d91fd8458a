"""A demoted manager's node deletes its data and becomes a worker, unless the leader is behind those data."""

import asyncio
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from swarm_api._kept_data import Progress, is_kept, note_progress
from swarm_api.dispatcher_pb2 import SessionMessage
from swarm_api.epochs import first_term
from swarm_api.node_paths import NodePaths
from swarm_api.node_pb2 import RejoinRequest
from swarm_api.security.identity import ROLE_MANAGER
from swarm_api.specs_pb2 import NodeSpec
from swarm_api.types_pb2 import NodeRole

from tests.unit.worker.test_node import Cluster, Machine, cluster, machine
from tests.unit.worker.test_rejoin import make_node, refused
from tests.unit.worker.waiting import until

pytestmark = pytest.mark.long

__all__ = ["cluster"]  # a fixture
COMMITTED = 100
MANAGER, WORKER = NodeRole.NODE_ROLE_MANAGER, NodeRole.NODE_ROLE_WORKER


@pytest.fixture
async def this(tmp_path: Path, cluster: Cluster) -> AsyncIterator[Machine]:
    """A manager's node with a session. Its manager does not start, as it has no `members.json`."""
    make_node(tmp_path, cluster.ca, cluster.address, role=ROLE_MANAGER)
    paths = NodePaths(tmp_path / "state")
    paths.raft_dir.mkdir(parents=True)
    (paths.raft_dir / "snapshot").write_text("secrets")
    note_progress(paths, Progress(0, COMMITTED))
    async with machine(tmp_path) as made:
        await until(lambda: made.node.status().connected)
        yield made


def send_role(cluster: Cluster, role: "NodeRole.ValueType", sequence: int = 2, term: int = 0) -> None:
    cluster.leader.messages.put_nowait(SessionMessage(sequence=sequence, term=term, node=NodeSpec(role=role)))


async def keep(this: Machine, cluster: Cluster) -> None:
    cluster.ca.committed_index = COMMITTED - 1
    send_role(cluster, WORKER)
    await until(lambda: is_kept(this.config))
    cluster.ca.committed_index = 2 * COMMITTED


async def becomes_worker_without_data(this: Machine) -> None:
    await until(lambda: this.node.status().role == WORKER)
    assert not this.config.manager_dir.exists()
    assert not this.node.status().manager_state


async def test_an_ordinary_demotion_leaves_nothing(this: Machine, cluster: Cluster) -> None:
    cluster.ca.committed_index = COMMITTED
    send_role(cluster, WORKER)
    await becomes_worker_without_data(this)


async def test_kept_data_stay_and_are_named_until_a_person_deletes_them(this: Machine, cluster: Cluster) -> None:
    await keep(this, cluster)
    await until(lambda: "keeps its data" in this.node.status().manager_problem, timeout_s=60)
    assert this.node.status().role == MANAGER, "which `recover` needs"
    assert (this.config.raft_dir / "snapshot").read_text() == "secrets"
    assert cluster.ca.renewals == 1, "each is a write"
    shutil.rmtree(this.config.manager_dir)
    await becomes_worker_without_data(this)


async def test_kept_data_go_when_the_cluster_was_recovered_elsewhere(this: Machine, cluster: Cluster) -> None:
    await keep(this, cluster)
    cluster.ca.epoch = 1
    send_role(cluster, WORKER, sequence=3, term=first_term(1))
    await becomes_worker_without_data(this)


async def test_a_rejoin_as_a_worker_follows_the_same_rule(this: Machine, cluster: Cluster) -> None:
    cluster.ca.committed_index = COMMITTED - 1
    assert "keeps its data" in await refused(this, token=cluster.ca.token())
    assert (this.config.raft_dir / "snapshot").exists()
    cluster.ca.epoch = 1
    await this.control.Rejoin(RejoinRequest(token=cluster.ca.token()), timeout=60)
    await becomes_worker_without_data(this)


async def test_a_write_that_a_slow_disk_has_held_up_does_not_make_it_a_node_again(this):
    identity = this.node.services.identity
    await this.node.leave(force=True)
    identity.replace(identity.credentials, ("192.0.2.1:2377",))
    identity.learn_managers(("192.0.2.2:2377",))
    assert not this.config.node_dir.exists()


async def test_no_one_goes_on_while_another_still_stops_the_manager(this, monkeypatch):
    services, has_ended = this.node.services, asyncio.Event()
    monkeypatch.setattr(services.supervisor, "stop", has_ended.wait)
    stops = [asyncio.create_task(services.stop_manager()) for _ in range(2)]
    await until(lambda: services.supervisor is None)
    assert not any(stop.done() for stop in stops)
    has_ended.set()
    await asyncio.gather(*stops)

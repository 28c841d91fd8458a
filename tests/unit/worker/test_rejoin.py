"""Nodes that cannot get back by themselves: managers elsewhere, an ended certificate, another address."""

import socket
import sys
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path

import grpc
import pytest
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import JoinRequest, RejoinRequest
from swarm_api.security.identity import JOINER_MANAGER, JOINER_WORKER, ROLE_MANAGER, ROLE_WORKER, NodeCredentials
from swarm_api.types_pb2 import NodeRole
from swarm_worker.node import lifecycle, services
from swarm_worker.node.storage import NodeStore

from tests.unit.worker.fake_ca import FakeCa, served
from tests.unit.worker.test_node import Cluster, Machine, cluster, listening, machine
from tests.unit.worker.waiting import until

pytestmark = pytest.mark.long

__all__ = ["cluster"]  # a fixture
LONG_AGO = timedelta(days=100)


def make_node(
    folder: Path,
    ca: FakeCa,
    *managers: str,
    role: str = ROLE_WORKER,
    age: timedelta = timedelta(0),
    address: str = "127.0.0.1:7777",
    listen: str = "127.0.0.1:7778",
) -> None:
    """Files of a node that was one before this test."""
    store = NodeStore(folder / "state")
    ca.credentials("node7", role, age).save(store.node_dir)
    store.save_node(NodeFile("node7", "cluster1", role, address, listen, managers))


def files(folder: Path) -> tuple[NodeFile | None, NodeCredentials]:
    store = NodeStore(folder / "state")
    return store.load_node(), NodeCredentials.load(store.node_dir)


async def refused(this: Machine, **fields: object) -> str:
    code, why = await this.refusal(this.control.Rejoin(RejoinRequest(**fields), timeout=20))  # type: ignore[arg-type]
    assert code in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.INVALID_ARGUMENT)
    return why


@pytest.fixture
async def lost(tmp_path: Path, cluster: Cluster) -> AsyncIterator[Machine]:
    """A worker whose managers are not where it knows them."""
    make_node(tmp_path, cluster.ca, "127.0.0.1:1")
    async with machine(tmp_path) as this:
        yield this


async def test_a_node_learns_where_its_managers_are_now(lost: Machine, cluster: Cluster, tmp_path: Path) -> None:
    before = files(tmp_path)[1]
    request = RejoinRequest(remote_addresses=["127.0.0.1:2", cluster.address])
    answer = await lost.control.Rejoin(request, timeout=20)
    assert (answer.node_id, answer.role, answer.connected) == ("node7", NodeRole.NODE_ROLE_WORKER, True)
    node, credentials = files(tmp_path)
    assert node is not None
    assert node.managers == ("127.0.0.1:2", cluster.address)
    assert credentials == before, "one that is valid is kept"


async def test_a_manager_follows_the_named_cluster_although_its_own_still_has_a_leader(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(services, "manager_command", lambda *_: ["sleep", "100"])
    monkeypatch.setattr(services, "MANAGER_START_S", 0.05)
    make_node(tmp_path, cluster.ca, cluster.address, role=ROLE_MANAGER, address=cluster.address)
    restored = Cluster()
    restored.ca = cluster.ca
    async with listening(restored), machine(tmp_path) as this:
        await until(lambda: this.node.status().leader_address == cluster.address)
        assert (await this.control.Rejoin(RejoinRequest(remote_addresses=[restored.address]), timeout=20)).connected
        assert this.node.status().leader_address == restored.address


async def test_an_address_without_a_manager_of_this_cluster_changes_nothing(lost: Machine, tmp_path: Path) -> None:
    before = files(tmp_path)
    async with served(FakeCa()) as foreign:
        why = await refused(lost, remote_addresses=[foreign, "127.0.0.1:2"])
    assert f"{foreign} has no certificate of this cluster, 127.0.0.1:2 refuses the connection" in why
    assert files(tmp_path) == before
    assert (await lost.status()).node_id == "node7", "the node continues as it was"


async def test_a_request_that_changes_nothing_is_refused(lost: Machine) -> None:
    assert (await refused(lost)).startswith("There is nothing to change")
    assert "for a manager" in await refused(lost, from_own_data=True)
    assert "known host name" in await refused(lost, advertise_address="a..name:2377")


async def test_a_machine_that_is_not_a_node_must_join(tmp_path: Path) -> None:
    async with machine(tmp_path) as this:
        assert "'swarm-cli join'" in await refused(this, remote_addresses=["127.0.0.1:2"])


async def test_a_node_moves_and_says_so(lost: Machine, cluster: Cluster, tmp_path: Path) -> None:
    request = RejoinRequest(remote_addresses=[cluster.address], advertise_address="127.0.0.9:7777")
    assert (await lost.control.Rejoin(request, timeout=20)).connected
    assert cluster.leader.requests[-1].address == "127.0.0.9"
    node = files(tmp_path)[0]
    assert node is not None
    assert (node.advertise_address, node.listen_address) == ("127.0.0.9:7777", "127.0.0.9:7778"), "it listened there"


async def test_the_same_order_again_is_no_mistake(lost: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its sender did not learn what became of it, or the node has moved by itself meanwhile."""
    monkeypatch.setattr(lifecycle, "CONNECT_S", 0.05)
    assert not (await lost.control.Rejoin(RejoinRequest(advertise_address="127.0.0.1:7777"), timeout=20)).connected


async def test_an_ended_certificate_is_reported_and_replaced_with_a_token(cluster: Cluster, tmp_path: Path) -> None:
    make_node(tmp_path, cluster.ca, cluster.address, age=LONG_AGO)
    async with machine(tmp_path) as this:
        status = await this.status()
        assert "swarm-cli rejoin --token" in status.last_error
        assert not status.connected
        assert "certificate expired" in await refused(this, remote_addresses=[cluster.address])
        answer = await this.control.Rejoin(RejoinRequest(token=cluster.ca.token()), timeout=20)
        assert (answer.node_id, answer.connected) == ("node7", True)
        assert answer.certificate_ends.ToDatetime() > status.certificate_ends.ToDatetime()
        await until(lambda: this.node.status().last_error == "")


async def test_the_role_is_the_one_the_cluster_gives(cluster: Cluster, tmp_path: Path) -> None:
    make_node(tmp_path, cluster.ca, cluster.address, role=ROLE_MANAGER, age=LONG_AGO)
    async with machine(tmp_path) as this:
        assert "--from-own-data" in (await this.status()).last_error
        answer = await this.control.Rejoin(RejoinRequest(token=cluster.ca.token(JOINER_WORKER)), timeout=20)
        assert answer.role == NodeRole.NODE_ROLE_WORKER
    lifecycle = files(tmp_path)[0]
    assert lifecycle is not None
    assert lifecycle.role == ROLE_WORKER


async def test_a_token_of_another_cluster_is_refused(cluster: Cluster, tmp_path: Path) -> None:
    make_node(tmp_path, cluster.ca, cluster.address, age=LONG_AGO)
    before = files(tmp_path)
    async with machine(tmp_path) as this:
        assert "is of another cluster" in await refused(this, token=FakeCa().token())
        assert "cut off" in await refused(this, token=cluster.ca.token()[:-2])
    assert files(tmp_path) == before


async def test_a_manager_without_data_of_its_own_says_so_and_stays(cluster: Cluster, tmp_path: Path) -> None:
    make_node(tmp_path, cluster.ca, cluster.address, role=ROLE_MANAGER, age=LONG_AGO)
    before = files(tmp_path)
    async with machine(tmp_path) as this:
        why = await refused(this, from_own_data=True)
        assert why.startswith("No certificate could be made: ")
    assert files(tmp_path) == before


SLOW_MANAGER = """
import grpc, sys, time, concurrent.futures
time.sleep(0.5)
server = grpc.server(concurrent.futures.ThreadPoolExecutor(1))
server.add_insecure_port("unix:" + sys.argv[1])
server.start()
server.wait_for_termination()
"""


@pytest.mark.parametrize("is_node", [True, False])
async def test_a_manager_takes_commands_when_join_or_rejoin_returns(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_node: bool
) -> None:
    """The session does not prove it, because another manager leads."""
    monkeypatch.setattr(
        services,
        "manager_command",
        lambda config, _verb: [sys.executable, "-c", SLOW_MANAGER, str(config.manager_socket)],
    )
    if is_node:
        make_node(tmp_path, cluster.ca, cluster.address, role=ROLE_MANAGER)
    cluster.ca.wanted_role = ROLE_MANAGER
    token, addresses = cluster.ca.token(JOINER_MANAGER), [cluster.address]
    async with machine(tmp_path) as this:
        if is_node:
            await this.control.Rejoin(RejoinRequest(token=token, remote_addresses=addresses), timeout=60)
        else:
            await this.control.Join(JoinRequest(token=token, remote_addresses=addresses), timeout=60)
        with socket.socket(socket.AF_UNIX) as command_line:
            assert command_line.connect_ex(str(this.config.manager_socket)) == 0

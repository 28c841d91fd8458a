"""A cluster at the previous release's version: what waits for `cluster finalize`, and who is refused."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import grpc
import pytest
from swarm_api import releases
from swarm_api.client import manager_channel
from swarm_api.client.client import Client, replicated
from swarm_api.client.errors import NotConvergedError, PreconditionError
from swarm_api.containers_pb2 import ExecRequest, ExecStart
from swarm_api.containers_pb2_grpc import ContainersStub
from swarm_api.control_pb2 import BackupRequest, CreateServiceRequest
from swarm_api.releases import PREVIOUS_RELEASE, RELEASE, VERSION
from swarm_api.store_pb2 import SnapshotHeader
from swarm_manager.core.state.codec import SCHEMAS
from swarm_manager.core.state.objects import copy_of
from swarm_manager.store.interface import MemberStatus

from tests.unit.cli.conftest import Run
from tests.unit.manager import stores
from tests.unit.previous_release import sample_features, set_cluster_version  # noqa: F401 - a fixture
from tests.unit.served_cluster import ServedCluster

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("sample_features")]

EARLIER = f"{PREVIOUS_RELEASE}.0"


@pytest.fixture(autouse=True)
def _half_upgraded(cluster: ServedCluster) -> None:
    set_cluster_version(cluster)
    cluster.add_node("n2")
    report(cluster, "n1", version=VERSION)
    report(cluster, "n2", version=EARLIER)


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.connect() as connected:
        yield connected


def report(cluster: ServedCluster, name: str, *, version: str) -> None:
    node = copy_of(cluster.node(name))
    node.description.raftswarm_version, node.description.version_is_running = version, True
    cluster.put(node)


def add_manager(cluster: ServedCluster, name: str, *, reachable: bool) -> None:
    node_id = cluster.node(name).id
    cluster.members[node_id] = MemberStatus(node_id, "10.0.0.2:2378", voter=True, reachable=reachable)


def test_finalize_waits_for_every_node(cluster: ServedCluster, swarm: Run) -> None:
    in_use = str(PREVIOUS_RELEASE)
    assert swarm("cluster", "versions").out.split()[4:] == ["n1", VERSION, in_use, "n2", EARLIER, in_use]
    assert "upgrade n2" in swarm("cluster", "finalize", "--yes").err
    assert "finalize" not in swarm("info").out
    report(cluster, "n2", version=VERSION)
    assert "finalize" in swarm("info").out
    add_manager(cluster, "n2", reachable=False)
    assert "bring back n2" in swarm("cluster", "finalize", "--yes").err
    add_manager(cluster, "n2", reachable=True)
    assert "confirm it with --yes" in swarm("cluster", "finalize").err
    assert "needs cluster version" in swarm("node", "update", "--availability", "maintenance", "n2").err
    for _ in range(2):
        assert swarm("cluster", "finalize", "--yes").out == f"The cluster is at version {RELEASE}.\n"
    assert swarm("node", "update", "--availability", "maintenance", "n2").code == 0
    assert "finalize" not in swarm("info").out


def test_finalize_fails_while_the_leader_runs_the_older_release(cluster: ServedCluster, swarm: Run) -> None:
    set_cluster_version(cluster, RELEASE)
    node = copy_of(cluster.node("n2"))
    node.description.raftswarm_version, node.description.version_is_running = f"{RELEASE.next}.0", True
    cluster.put(node)
    refused = swarm("cluster", "finalize", "--yes")
    assert (refused.code, refused.out) == (1, "")
    assert "upgrade n1 first" in refused.err
    node.status.left = True
    cluster.put(node)
    assert swarm("cluster", "finalize", "--yes").code == 0


def test_a_node_that_is_down_counts_and_one_that_left_does_not(cluster: ServedCluster, swarm: Run) -> None:
    cluster.lose_node("n2")
    assert "upgrade n2" in swarm("cluster", "finalize", "--yes").err
    node = copy_of(cluster.node("n2"))
    node.status.left = True
    cluster.put(node)
    assert swarm("cluster", "finalize", "--yes").code == 0


def test_the_manager_refuses_features_to_a_client_that_does_not_ask_first(client: Client) -> None:
    spec = replicated("web", "web:1")
    spec.task.container.post_start.add(command=["true"])
    with pytest.raises(grpc.RpcError, match="A post_start hook needs cluster version"):
        client.connection.stub(0).CreateService(CreateServiceRequest(spec=spec))
    with pytest.raises(grpc.RpcError, match="A detached command needs cluster version"):
        next(ContainersStub(client.connection.channel(0)).Exec(iter([ExecRequest(start=ExecStart(detach=True))])))


@pytest.mark.parametrize(
    "command",
    [
        "service create --name web web:1",
        "up -f compose.yaml",
        "node update --label-add a=b n2",
        "secret create key compose.yaml",
        "image rm web:1",
    ],
)
def test_a_cluster_that_is_too_old_is_not_changed(
    cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text("{name: shop, services: {web: {image: web}}}")
    set_cluster_version(cluster, releases.Release(0, 6))
    before = cluster.snapshot.index
    refused = swarm(*command.split())
    assert (refused.code, cluster.snapshot.index) == (1, before)
    assert f"use swarm-cli {PREVIOUS_RELEASE}, or upgrade all nodes" in refused.err


def test_a_cluster_that_is_too_old_is_shown_backed_up_and_finalized(
    cluster: ServedCluster, client: Client, swarm: Run
) -> None:
    set_cluster_version(cluster, releases.Release(0, 6))
    assert swarm("cluster", "versions").out.split()[-1] == "0.6"
    assert b"".join(client.backup()[1])
    report(cluster, "n2", version=VERSION)
    assert swarm("cluster", "finalize", "--yes").code == 0


def test_the_state_keeps_the_previous_format_until_then(cluster: ServedCluster, client: Client) -> None:
    def schemas() -> tuple[int, int]:
        first, second, *_ = client.connection.stub(0).Backup(BackupRequest())
        header = SnapshotHeader.FromString(second.state[8 : 8 + int.from_bytes(second.state[:4])])
        return first.head.schema_version, header.schema_version

    assert schemas() == (SCHEMAS[PREVIOUS_RELEASE],) * 2
    report(cluster, "n2", version=VERSION)
    client.upgrade.finalize()
    assert schemas() == (SCHEMAS[RELEASE],) * 2
    with pytest.raises(PreconditionError, match="cannot go back"):
        client.upgrade.plan(EARLIER)


def test_a_client_sees_finalize_and_then_stops_asking(cluster: ServedCluster, client: Client, swarm: Run) -> None:
    assert not client.connection.has_version(RELEASE)
    report(cluster, "n2", version=VERSION)
    swarm("cluster", "finalize", "--yes")
    client.connection.refuse_new_feature(ExecStart(detach=True))
    cluster.requests.clear()
    client.connection.refuse_new_feature(ExecStart(detach=True))
    assert (client.connection.has_version(RELEASE), cluster.requests) == (True, [])


def test_a_client_two_releases_behind_changes_nothing(
    cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manager_channel, "USER_AGENT", f"raftswarm/{EARLIER}")
    assert swarm("node", "ls").code == 0
    monkeypatch.setattr(manager_channel, "USER_AGENT", "raftswarm/0.6.0")
    before = cluster.snapshot.index
    refusal = swarm("network", "create", "lan").err
    assert "too old for the manager" in refusal
    assert f"install swarm-cli {RELEASE}" in refusal
    assert cluster.snapshot.index == before


def test_a_client_two_releases_ahead_learns_only_the_version(swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(manager_channel, "USER_AGENT", f"raftswarm/{RELEASE.next}.0")
    assert swarm("node", "ls").code == 0
    monkeypatch.setattr(manager_channel, "USER_AGENT", f"raftswarm/{RELEASE.next.next}.0")
    assert f"too new for the manager ({VERSION})" in swarm("node", "ls").err
    assert f"manager   {VERSION}" in swarm("version").out


@pytest.mark.parametrize("rpc", ["Ca/IssueNodeCertificate", "Dispatcher/Session", "RaftMembership/Join"])
def test_nodes_that_do_not_fit_are_refused(cluster: ServedCluster, client: Client, tmp_path: Path, rpc: str) -> None:
    def refusal(agent: str) -> str:
        options = [("grpc.primary_user_agent", agent)]
        with (
            grpc.insecure_channel(f"unix:{tmp_path}/run/manager.sock", options) as channel,
            pytest.raises(grpc.RpcError) as raised,  # at the latest for its role
        ):
            channel.unary_unary(f"/swarm.v1.{rpc}")(b"")
        return str(raised.value.details()).partition(" too ")[2][:3]

    agents = ("", f"raftswarm/{PREVIOUS_RELEASE}.0", releases.USER_AGENT, f"raftswarm/{RELEASE.next}.0")
    assert list(map(refusal, agents)) == ["old", "", "", "new"]
    report(cluster, "n2", version=VERSION)
    client.upgrade.finalize()
    assert list(map(refusal, agents)) == ["old", "old", "", ""]


def test_the_plan_takes_followers_first_and_keeps_the_quorum(cluster: ServedCluster, client: Client) -> None:
    set_cluster_version(cluster)
    cluster.add_node("n3")
    add_manager(cluster, "n3", reachable=True)
    assert [node.description.hostname for node in client.upgrade.plan(f"{RELEASE}.99")] == ["n3", "n1", "n2"]
    add_manager(cluster, "n3", reachable=False)
    with pytest.raises(PreconditionError, match="manager of n3 is unreachable"):
        client.upgrade.plan(f"{RELEASE}.99")


def test_a_node_is_back_with_its_version_and_its_manager(cluster: ServedCluster, client: Client) -> None:
    add_manager(cluster, "n2", reachable=False)
    with pytest.raises(NotConvergedError, match="has not reported"):
        client.upgrade.wait_for("n2", VERSION, 0)
    report(cluster, "n2", version=VERSION)
    with pytest.raises(NotConvergedError, match="manager of n2 is not reachable"):
        client.upgrade.wait_for("n2", VERSION, 0)
    add_manager(cluster, "n2", reachable=True)
    client.upgrade.wait_for("n2", VERSION, 0)


@pytest.mark.parametrize("sentence", ["cannot run tasks", "is full", "does not vote"])
def test_a_node_that_cannot_do_its_part_is_not_back(cluster: ServedCluster, client: Client, sentence: str) -> None:
    node = cluster.node("n1")
    node.description.engine_error = "no engine" if sentence == "cannot run tasks" else ""
    node.description.disk.is_full = sentence == "is full"
    cluster.members[node.id] = replace(cluster.members[node.id], voter=sentence != "does not vote")
    cluster.put(node)
    with pytest.raises(NotConvergedError, match=sentence):
        client.upgrade.wait_for("n1", VERSION, 0)


def test_a_node_that_has_announced_a_restart_is_not_back(cluster: ServedCluster, client: Client) -> None:
    report(cluster, "n2", version=VERSION)
    node = cluster.node("n2")
    node.status.expected_by.seconds = 2**32
    cluster.put(node)
    with pytest.raises(NotConvergedError, match="is not connected"):
        client.upgrade.wait_for("n2", VERSION, 0)


def test_a_value_of_the_next_release_is_shown_as_its_number(cluster: ServedCluster, swarm: Run) -> None:
    node = stores.node("n3")
    node.spec.availability = 77
    cluster.put(node)
    assert " 77 " in swarm("node", "ls").out

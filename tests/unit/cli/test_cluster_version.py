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
from swarm_api.containers_pb2 import ExecRequest, ExecStart, ReadLogsRequest
from swarm_api.containers_pb2_grpc import ContainersStub
from swarm_api.control_pb2 import BackupRequest, CreateServiceRequest, DeployStackRequest
from swarm_api.kinds import STACK
from swarm_api.releases import RELEASE, VERSION
from swarm_api.store_pb2 import SnapshotHeader
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.interface import MemberStatus

from tests.unit.cli.conftest import Run
from tests.unit.manager import stores
from tests.unit.previous_release import sample_features, set_cluster_version  # noqa: F401 - a fixture
from tests.unit.served_cluster import ServedCluster

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("sample_features")]


@pytest.fixture(autouse=True)
def _half_upgraded(cluster: ServedCluster) -> None:
    old = copy_of(cluster.cluster)
    old.ClearField("version")
    cluster.put(old)
    cluster.add_node("n2")
    report(cluster, "n1", is_running=True)
    report(cluster, "n2", is_running=False)  # 0.1, whose files were replaced


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.connect() as connected:
        yield connected


def report(cluster: ServedCluster, name: str, *, is_running: bool) -> None:
    node = copy_of(cluster.node(name))
    node.description.raftswarm_version, node.description.version_is_running = VERSION, is_running
    cluster.put(node)


def add_manager(cluster: ServedCluster, name: str, *, reachable: bool) -> None:
    node_id = cluster.node(name).id
    cluster.members[node_id] = MemberStatus(node_id, "10.0.0.2:2378", voter=True, reachable=reachable)


def test_finalize_waits_for_every_node(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("cluster", "versions").out.split()[4:] == ["n1", VERSION, "0.1", "n2", "0.1.0", "0.1"]
    assert "upgrade n2" in swarm("cluster", "finalize", "--yes").err
    assert "finalize" not in swarm("info").out
    report(cluster, "n2", is_running=True)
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


def test_no_search_reaches_a_node_that_would_ignore_its_pattern(
    cluster: ServedCluster, client: Client, swarm: Run
) -> None:
    set_cluster_version(cluster, releases.Release(0, 3))
    refusal = "Searching logs needs cluster version 0.4"
    assert refusal in swarm("service", "logs", "--grep", "error", "web").err
    client.services.create(replicated("web", "web:1"))
    requests = [ReadLogsRequest(selection={"services": ["web"]}), ReadLogsRequest(read={"grep": "error"})]
    with pytest.raises(grpc.RpcError, match=refusal):
        list(ContainersStub(client.connection.channel(0)).ReadLogs(iter(requests)))


def test_a_feature_needs_only_the_version_that_brought_it(cluster: ServedCluster, client: Client) -> None:
    spec = replicated("web", "web:1")
    spec.update.order = spec.update.ORDER_START_FIRST
    spec.update.allow_overlap = True
    set_cluster_version(cluster, releases.Release(0, 2))
    with pytest.raises(PreconditionError, match=r"needs cluster version 0\.3, and this cluster is at 0\.2"):
        client.services.create(spec)
    set_cluster_version(cluster, releases.Release(0, 3))
    client.services.create(spec)
    assert client.connection.has_version(releases.Release(0, 3))
    assert not client.connection.is_finalized()


def test_the_state_keeps_the_previous_format_until_then(cluster: ServedCluster, client: Client) -> None:
    def after_deploy(image: str) -> tuple[int, int, int]:
        client.stacks.deploy(DeployStackRequest(name="shop", services=[replicated("shop_web", image)]))
        first, second, *_ = client.connection.stub(0).Backup(BackupRequest())
        header = SnapshotHeader.FromString(second.state[8 : 8 + int.from_bytes(second.state[:4])])
        return first.head.schema_version, header.schema_version, len(cluster.get(STACK, "shop").history)

    assert after_deploy("web:1") == (2, 2, 0)
    report(cluster, "n2", is_running=True)
    client.upgrade.finalize()
    assert after_deploy("web:2") == (8, 8, 2)
    with pytest.raises(PreconditionError, match="cannot go back"):
        client.upgrade.plan("0.1.0")


def test_a_client_sees_finalize_and_then_stops_asking(cluster: ServedCluster, client: Client, swarm: Run) -> None:
    assert not client.connection.is_finalized()
    report(cluster, "n2", is_running=True)
    swarm("cluster", "finalize", "--yes")
    client.connection.refuse_new_feature(ExecStart(detach=True))
    cluster.requests.clear()
    client.connection.refuse_new_feature(ExecStart(detach=True))
    assert (client.connection.is_finalized(), cluster.requests) == (True, [])


@pytest.mark.parametrize("release", [releases.PREVIOUS_RELEASE, RELEASE])
def test_who_may_not_read_the_cluster_learns_its_version(
    cluster: ServedCluster, client: Client, release: releases.Release
) -> None:
    set_cluster_version(cluster, release)
    cluster.fails_next.append(StatusError(grpc.StatusCode.PERMISSION_DENIED, "You may not get the cluster."))
    assert client.connection.is_finalized() == (release == RELEASE)


def test_a_client_of_any_earlier_release_is_served(swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(manager_channel, "USER_AGENT", f"raftswarm/{releases.FIRST_VERSION}")
    assert swarm("node", "ls").code == 0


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

    agents = ("", f"raftswarm/{releases.PREVIOUS_RELEASE}.0", releases.USER_AGENT, f"raftswarm/{RELEASE.next}.0")
    assert list(map(refusal, agents)) == ["old", "", "", "new"]
    report(cluster, "n2", is_running=True)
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
    report(cluster, "n2", is_running=True)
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


def test_an_announced_restart_counts_only_where_the_leader_ends_it(cluster: ServedCluster, client: Client) -> None:
    report(cluster, "n2", is_running=True)
    node = cluster.node("n2")
    node.status.expected_by.seconds = 2**32  # a leader of 0.1 keeps this field, which it does not know
    cluster.put(node)
    client.upgrade.wait_for("n2", VERSION, 0)
    client.upgrade.finalize()
    with pytest.raises(NotConvergedError, match="is not connected"):
        client.upgrade.wait_for("n2", VERSION, 0)


@pytest.mark.parametrize(("then", "after_s"), [("again", 3), ("finalize", 3), ("set by hand", 90)])
def test_what_a_killed_upgrade_has_set_is_restored(
    cluster: ServedCluster, client: Client, then: str, after_s: int
) -> None:
    with client.upgrade.tolerating_restarts():
        left_behind = copy_of(cluster.cluster.spec)
    if then == "set by hand":
        left_behind.node_down_after.seconds = 90
    client.edit_cluster(lambda spec: spec.CopyFrom(left_behind))
    if then == "finalize":
        report(cluster, "n2", is_running=True)
        client.upgrade.finalize()
    else:
        with client.upgrade.tolerating_restarts():
            assert cluster.cluster.spec.node_down_after.seconds >= 60
    assert (cluster.cluster.spec.node_down_after.seconds, dict(cluster.cluster.spec.annotations.labels)) == (
        after_s,
        {},
    )


def test_silence_is_tolerated_only_meanwhile(cluster: ServedCluster, client: Client) -> None:
    with client.upgrade.tolerating_restarts():
        assert cluster.cluster.spec.node_down_after.seconds == 60
    with pytest.raises(KeyboardInterrupt), client.upgrade.tolerating_restarts():
        raise KeyboardInterrupt
    assert cluster.cluster.spec.node_down_after.seconds == 3


def test_a_value_of_the_next_release_is_shown_as_its_number(cluster: ServedCluster, swarm: Run) -> None:
    node = stores.node("n3")
    node.spec.availability = 77
    cluster.put(node)
    assert " 77 " in swarm("node", "ls").out

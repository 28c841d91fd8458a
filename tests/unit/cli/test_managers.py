"""What the command line says of managers: the quorum, those that are dead, and readings that may be old."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from swarm_api.client.errors import NoManagerError
from swarm_api.client.routes import Routes
from swarm_api.control_pb2 import GetInfoResponse, ManagerInfo
from swarm_api.spec.quorum_warning import warning_of_promotion
from swarm_api.types_pb2 import NODE_ROLE_MANAGER
from swarm_cli.commands import info
from swarm_cli.render.text import Cell
from swarm_manager.store.interface import MemberStatus

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

READINGS = (
    ("node", "ls"),
    ("node", "inspect", "n1"),
    ("node", "ps", "n1"),
    ("service", "ls"),
    ("service", "inspect", "web"),
    ("service", "ps", "web"),
    ("service", "history", "web"),
    ("stack", "ls"),
    ("stack", "ps", "shop"),
    ("stack", "services", "shop"),
    ("network", "ls"),
    ("secret", "ls"),
    ("config", "ls"),
    ("cluster", "inspect"),
    ("ps", "-p", "shop"),
)


@pytest.mark.long
@pytest.mark.parametrize("words", READINGS, ids=" ".join)
def test_every_reading_can_be_stale_and_says_how_old_it_is(
    words: tuple[str, ...], cluster: ServedCluster, swarm: Run
) -> None:
    swarm("service", "create", "-d", "--name", "web", "nginx:1")
    swarm("service", "create", "-d", "--name", "shop_web", "--label", "com.docker.stack.namespace=shop", "nginx:1")
    fresh = len(cluster.requests)
    assert swarm(*words).code == 0
    assert not any(request.stale for request in cluster.requests[fresh:])
    old = len(cluster.requests)
    done = swarm(*words, "--stale")
    assert done.code == 0
    assert done.err.startswith(
        f"Stale: as manager n1 has it, up to entry {cluster.snapshot.index}; the leader it knows is n1."
    )
    assert all(request.stale for request in cluster.requests[old:])


def test_a_warning_about_a_node_stands_at_its_end(cluster: ServedCluster, swarm: Run) -> None:
    node = cluster.node("n1")
    node.certificate_ends.FromSeconds(int(time.time()) + 3 * 3600)
    cluster.put(node)
    header, line = swarm("node", "ls").out.splitlines()
    assert header.endswith("NOTE")
    assert "certificate ends" in line


def test_info_shows_since_when_a_manager_is_dead_and_what_to_look_after(cluster: ServedCluster, swarm: Run) -> None:
    cluster.members["n2"] = MemberStatus("n2", "10.0.0.2:2378", voter=True, reachable=False, unreachable_s=7200)
    out = swarm("info").out
    assert "Unreachable for 2 hours" in out
    assert out.endswith("promote a third, or demote one.\n")


def test_info_shows_why_a_manager_cannot_compact_its_log() -> None:
    assert dict(info._facts(GetInfoResponse(snapshot_error="no room")))["Snapshot"] == Cell("no room", "red")
    assert "Snapshot" not in dict(info._facts(GetInfoResponse()))


def test_a_second_manager_is_warned_of_before_it_is_made(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    done = swarm("node", "promote", "-d", "n2")
    assert (done.code, done.out) == (0, "n2 is to be a manager.\n")
    assert done.err.startswith("Warning: Two managers tolerate no failure")


@pytest.mark.parametrize("names", [("n1", "n2", "n3"), ("n2", "n3", "n3")], ids=" ".join)
def test_a_promotion_counts_only_new_managers(cluster: ServedCluster, swarm: Run, names: tuple[str, ...]) -> None:
    cluster.add_node("n2")
    cluster.add_node("n3")
    done = swarm("node", "promote", "-d", *names)
    assert (done.code, done.err) == (0, "")


def add_member(cluster: ServedCluster, name: str, *, voter: bool = True) -> None:
    member = MemberStatus(name, f"10.0.0.{name[1:]}:2378", voter=voter, reachable=True)
    cluster.members = {**cluster.members, name: member}


def test_a_promotion_ends_when_the_node_votes(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    add_member(cluster, "n2", voter=False)
    done = swarm("node", "promote", "-q", "--timeout", "0.1", "n2")
    assert (done.code, done.out) == (4, "")
    assert "The manager of n2 does not vote yet. The node stays promoted" in done.err

    def vote_after_some_questions(asked: int) -> None:
        deadline = time.monotonic() + 60
        while len(cluster.requests) < asked + 8 and time.monotonic() < deadline:
            time.sleep(0.01)
        add_member(cluster, "n2")

    with ThreadPoolExecutor(1) as pool:
        pool.submit(vote_after_some_questions, len(cluster.requests))
        done = swarm("node", "promote", "n2")
        assert cluster.members["n2"].voter
    assert (done.code, done.out) == (0, "n2 promoted to a manager.\n")


def test_a_promotion_says_that_its_node_is_off(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    cluster.lose_node("n2")
    done = swarm("node", "promote", "--timeout", "0.1", "n2")
    assert (done.code, done.out) == (4, "")
    assert "Node n2 is not connected" in done.err.splitlines()[-1]


def test_a_node_that_has_its_role_is_not_said_to_get_it(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    assert swarm("node", "promote", "n1").out == "n1 is a manager already.\n"
    assert swarm("node", "demote", "n2").out == "n2 is a worker already.\n"


@pytest.mark.parametrize(
    ("leader", "names", "order"),
    [("n1", "n1 n2 n3", "n2 n3 n1"), ("n2", "n2 n3 n4", "n3 n4 n2"), ("n2", "n1 n2 n3", "n3 n2 n1")],
)
def test_only_the_manager_that_answers_is_demoted_after_the_leader(
    cluster: ServedCluster, swarm: Run, leader: str, names: str, order: str
) -> None:
    for name in ("n2", "n3", "n4"):
        cluster.add_node(name, role=NODE_ROLE_MANAGER)
        add_member(cluster, name)
    cluster.leader = leader
    done = swarm("node", "demote", "--yes", *names.split())
    assert [line.split()[0] for line in done.out.splitlines()] == order.split(), done.err


@pytest.mark.parametrize(
    ("voters", "dead", "count", "text"),
    [
        (1, 0, 1, "Two managers tolerate no failure"),
        (1, 0, 2, ""),
        (3, 0, 1, "4 managers tolerate no more failures than 3"),
        (3, 0, 2, ""),
        (3, 1, 1, "demote the unreachable ones"),
    ],
)
def test_what_a_promotion_means_for_the_quorum(voters: int, dead: int, count: int, text: str) -> None:
    managers = [
        ManagerInfo(node_id=f"n{n}", leader=n == 0, reachability=1 if n >= voters - dead else 2, voter=True)
        for n in range(voters)
    ]
    warning = warning_of_promotion(GetInfoResponse(managers=managers), count)
    assert (text in warning) if text else warning == ""


@pytest.mark.parametrize(("text", "seconds"), [("on", 86400), ("off", 0), ("2h", 7200)])
def test_autopilot_is_a_setting_of_the_cluster(text: str, seconds: int, cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("cluster", "update", "--autopilot", text).code == 0
    assert cluster.cluster.spec.remove_dead_managers_after.seconds == seconds
    assert swarm("cluster", "update", "--autopilot", "soon").code == 2


def test_info_names_the_managers(cluster, swarm):
    swarm("node", "update", "--hostname", "boss", "n1")
    (row,) = (line for line in swarm("info").out.splitlines() if "10.0.0.1:2377" in line)
    assert row.split()[-1] == "boss"


def test_status_shows_the_cluster_when_the_leader_goes_between_its_questions(
    cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lose_the_leader(*_: object) -> None:
        raise NoManagerError("No manager leads.")

    monkeypatch.setattr(Routes, "list", lose_the_leader)
    done = swarm("status", "--format", "json")
    assert done.code == 3
    assert len(json.loads(done.out)["nodes"]) == 1

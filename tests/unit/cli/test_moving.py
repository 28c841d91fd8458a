"""Draining and rebalancing, from the command line to the moved tasks."""

import json
import threading

import pytest
from swarm_api import control_pb2 as api
from swarm_api.types_pb2 import NodeAvailability

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster


def unbalance(cluster: ServedCluster, swarm: Run) -> None:
    """All four tasks of a service on n1, and nothing on n2."""
    assert swarm("service", "create", "-d", "--name", "web", "--replicas", "4", "--rebalance", "nginx").code == 0
    cluster.add_node("n2")


def test_a_dry_run_shows_the_moves_and_asks_for_nothing_more(cluster: ServedCluster, swarm: Run) -> None:
    unbalance(cluster, swarm)
    done = swarm("rebalance", "--dry-run")
    assert (done.code, done.err) == (0, "")
    assert [line.split() for line in done.out.splitlines()] == [
        ["TASK", "FROM", "TO"],
        ["web.4", "n1", "n2"],
        ["web.3", "n1", "n2"],
    ]
    request = next(r for r in cluster.requests if isinstance(r, api.RebalanceRequest))
    assert (request.dry_run, request.all, list(request.services)) == (True, False, [])
    assert not cluster.service("web").HasField("rebalance_asked_at")


@pytest.mark.long
def test_it_waits_until_the_managers_are_done_with_it(cluster: ServedCluster, swarm: Run) -> None:
    unbalance(cluster, swarm)
    cluster.seconds_a_write = 0
    cluster.freeze_node("n2")
    waiting = swarm("--format", "json", "service", "rebalance", "web", "--timeout", "0.1")
    assert waiting.code == 4
    assert json.loads(waiting.out)["moves"][0]["service_name"] == "web"
    assert waiting.err.splitlines()[-1] == (
        "Error: Not complete after 0.1 s; it continues in the background; still rebalancing: web."
    )
    timer = threading.Timer(0.3, lambda: cluster.freeze_node("n2", frozen=False))
    timer.start()
    done = swarm("service", "rebalance", "web")
    timer.join()
    assert done.code == 0
    assert sorted(task.node_id for task in cluster.running("web")) == ["n1", "n1", "n2", "n2"]


def test_what_cannot_be_moved_says_why(cluster: ServedCluster, swarm: Run) -> None:
    swarm("service", "create", "-d", "--name", "db", "--strategy", "binpack", "nginx")
    done = swarm("node", "rebalance", "--all")
    assert done.err == "Service db stays where it is: its strategy is not spread.\n"
    assert done.out.startswith("Nothing to move")


@pytest.mark.long
def test_drain_waits_until_nothing_runs_there(cluster: ServedCluster, swarm: Run) -> None:
    swarm("service", "create", "-d", "--name", "web", "--update-order", "start-first", "nginx")
    stuck = swarm("node", "drain", "n1", "--wait", "--timeout", "0.1")
    assert stuck.code == 4
    assert "n1: 1 task left: web.1 (No suitable node: 1 node" in stuck.err
    assert cluster.node("n1").spec.availability == NodeAvailability.NODE_AVAILABILITY_DRAIN
    timer = threading.Timer(0.3, lambda: cluster.add_node("n2"))
    timer.start()
    done = swarm("node", "drain", "n1", "--wait")
    timer.join()
    assert (done.code, done.out) == (0, "n1\n")
    assert swarm("node", "activate", "n1").code == 0
    assert cluster.node("n1").spec.availability == NodeAvailability.NODE_AVAILABILITY_ACTIVE

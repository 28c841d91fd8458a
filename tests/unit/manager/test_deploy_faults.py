"""A deploy ends in the same place when the leader dies, or a node is lost, between any two of its steps.

A step is one change of a plan, or the reports of the workers.  The simulation checks the invariants after each.
"""

from collections import Counter
from itertools import count
from pathlib import Path

import pytest
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import name_of
from swarm_api.states import state_name
from swarm_manager.control.stacks import Deployment
from swarm_manager.core.state.machine import Committed
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.store.change_sets import ChangeSetBuilder

from tests.unit.core.simulated import SimulatedCluster

pytestmark = pytest.mark.rest

FIRST = """\
services:
  db: {image: "db:1", ports: ["8001:80"], configs: [settings]}
  web: {image: "web:1", ports: ["8002:80"], depends_on: [db], scale: 2}
  old: {image: "old:1", ports: ["8003:80"]}
configs: {settings: {content: one}}
"""
SECOND = """\
services:
  db: {image: "db:2", ports: ["8002:80"], configs: [settings]}
  web: {image: "web:2", ports: ["8001:80"], depends_on: [db], scale: 2, deploy: {update_config: {order: start-first}}}
  new: {image: "new:1", ports: ["8003:80"], networks: [back]}
networks: {back: {}}
configs: {settings: {content: two}}
"""
IDLE_S = 12  # longer than any delay of these updates


def accepted(requests: list[DeployStackRequest]) -> SimulatedCluster:
    """A cluster right after the commit of the last request."""
    cluster = SimulatedCluster("n1", "n2")
    for request in requests:
        cluster.run(60)
        changes = ChangeSetBuilder(now=cluster.now)
        Deployment(cluster.snapshot, changes, request).run()
        assert isinstance(cluster.submit(changes.change_set), Committed)
    return cluster


def step(cluster: SimulatedCluster, left: int) -> int:
    """Take at most `left` steps of the next plan, or one of the workers; how many, and 0 when the deploy is over."""
    for _ in range(IDLE_S):
        before = cluster.commits
        cluster.plan_and_die(left)
        if taken := cluster.commits - before or int(cluster.step_workers()):
            return taken
        cluster.now_ns += SECOND_NS
    return 0


def check_end(cluster: SimulatedCluster, request: DeployStackRequest) -> None:
    cluster.run(120)
    view = cluster.snapshot
    live = [task for task in view.tasks.values() if is_live(task) and not view.node_is_gone(task.node_id)]
    assert Counter((task.spec.container.image, state_name(task.status.state)) for task in live) == {
        (spec.task.container.image, "running"): spec.replicated.replicas for spec in request.services
    }
    assert {key: name_of(view.services[owner]) for key, owner in view.published.items()} == {
        f"tcp/{spec.endpoint.ports[0].published_port}": spec.annotations.name for spec in request.services
    }
    assert len(view.services) == len(request.services)
    assert {one.update_status.message for one in view.services.values()} <= {"", "update completed"}


@pytest.mark.long
@pytest.mark.parametrize("lost", ["leader", "n1", pytest.param("n2", marks=pytest.mark.soak)])
@pytest.mark.parametrize("files", [(FIRST,), (FIRST, SECOND)], ids=["create", "update"])
def test_a_fault_after_each_step(
    files: tuple[str, ...], lost: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests = []
    for text in files:
        (tmp_path / "compose.yaml").write_text(text)
        requests.append(convert(load([str(tmp_path / "compose.yaml")], environ={}), "shop", prune=True).request)
    for steps in count():
        # The planner goes by the order of ids, and each round must repeat the steps of the one before.
        monkeypatch.setattr("swarm_manager.control.services.new_id", map("s{}".format, count()).__next__)
        cluster, left = accepted(requests), steps
        while left and (taken := step(cluster, left)):
            left -= taken
        if lost == "leader":
            cluster.restart_from(cluster.snapshot)
            check_end(cluster, requests[-1])
            assert sum(len(worker.states) for worker in cluster.workers.values()) == 4 * len(files), "none ran twice"
        else:
            cluster.lose(lost)
            check_end(cluster, requests[-1])
            cluster.connect(lost)
            check_end(cluster, requests[-1])
        if left:
            break
    assert steps > 15

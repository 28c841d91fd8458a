"""Fifty workers at three managers: all of them come, get their tasks, and come back to the next leader at no cost."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.control_pb2 import CreateServiceRequest, ListRequest
from swarm_api.types_pb2 import NodeState

from bench.fleet import Fleet, client_of, placed_tasks, ready_since
from tests.integration.manager.processes import ManagerProcess, service, wait_for
from tests.integration.manager.test_three_managers import leader_of

WORKERS, TASKS = 50, 300
LIMIT_S = 60.0


@pytest.fixture
def fleet(managers: list[ManagerProcess], tmp_path: Path) -> Iterator[Fleet]:
    fleet = Fleet(managers, WORKERS, tmp_path, processes=1)
    try:
        yield fleet
    finally:
        fleet.stop()


def test_many_workers_run_what_they_are_given_under_one_leader_and_the_next(
    managers: list[ManagerProcess], fleet: Fleet
) -> None:
    fleet.wait(lambda now: now.sessions == WORKERS, "all sessions", LIMIT_S)
    managers[0].control.CreateService(CreateServiceRequest(spec=service("web", TASKS)), timeout=LIMIT_S)
    fleet.wait(lambda now: now.running == TASKS, f"{TASKS} running tasks", LIMIT_S)
    leader = leader_of(managers)
    others = [manager for manager in managers if manager is not leader]
    client = client_of(others)
    ready, placed, before = ready_since(client), placed_tasks(client), fleet.now()
    assert (len(ready), len(placed)) == (WORKERS, TASKS)
    leader.kill()
    wait_for("the next leader", lambda: any(other.info().leader_id == other.node_id for other in others))
    fleet.wait_returned(before, LIMIT_S)
    assert (ready_since(client), placed_tasks(client)) == (ready, placed), "no node was down, and no task has moved"
    assert fleet.now().reports == before.reports, "no status was repeated"
    fleet.silence()
    fleet.wait(
        lambda now: now.joined == WORKERS - 1 and now.running == TASKS, "the lost one's tasks elsewhere", LIMIT_S
    )
    nodes = others[0].control.ListNodes(ListRequest(), timeout=LIMIT_S).nodes
    assert sum(node.status.state == NodeState.NODE_STATE_DOWN for node in nodes) == 1

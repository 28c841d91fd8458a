"""What the manager makes of a task that fails its readiness check. Updates are in the scenario of this name."""

import pytest
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING
from swarm_manager.core.events.tasks import events_of_tasks
from swarm_manager.core.state.objects import copy_of
from swarm_manager.http.docker.translate.services import task_json

from tests.unit.core.simulated import SimulatedCluster, service_spec


@pytest.fixture
def cluster() -> SimulatedCluster:
    cluster = SimulatedCluster("n1", "n2")
    spec = service_spec("db", replicas=2)
    spec.task.container.healthcheck.readiness = True
    spec.endpoint.ports.add(target_port=80, published_port=8080)
    cluster.create(spec)
    cluster.run()
    return cluster


def test_every_node_withdraws_its_traffic_and_returns_it(cluster: SimulatedCluster) -> None:
    first, second = cluster.running("db")
    for is_ready, expected in ((False, {second.id}), (True, {first.id, second.id})):
        cluster.set_ready(first, is_ready=is_ready)
        cluster.run()
        for worker in cluster.workers.values():
            assert {item.endpoint.task_id for item in worker.assignments.values() if item.endpoint.serving} == expected


def test_a_change_is_one_commit_and_one_event(cluster: SimulatedCluster) -> None:
    task = cluster.running("db")[0]
    for is_ready, expected in ((False, ("unready", "it lags")), (True, ("ready", ""))):
        before = cluster.snapshot
        for _ in range(2):
            cluster.set_ready(task, is_ready=is_ready)
            cluster.run(10)
        (event,) = events_of_tasks(before, [cluster.snapshot.tasks[task.id]])
        assert (event.action, event.reason) == expected
        assert cluster.snapshot.index == before.index + 1


def test_a_daemon_that_has_forgotten_the_first_pass_is_heard(cluster: SimulatedCluster) -> None:
    task = copy_of(cluster.running("db")[0])
    task.status.state = TASK_STATE_STARTING
    cluster.set_ready(task, is_ready=False)
    status = cluster.snapshot.tasks[task.id].status
    assert (status.state, status.unready) == (TASK_STATE_RUNNING, True)


def test_a_proxy_that_reads_dockers_api_sees_it_as_starting(cluster: SimulatedCluster) -> None:
    task = cluster.running("db")[0]
    for is_ready, expected in ((False, "starting"), (True, "running")):
        cluster.set_ready(task, is_ready=is_ready)
        assert task_json(cluster.snapshot.tasks[task.id], {})["Status"]["State"] == expected

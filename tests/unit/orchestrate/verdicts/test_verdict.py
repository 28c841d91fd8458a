"""The manager's verdict on a service."""

import pytest
from swarm_api.control_pb2 import ServiceProgress
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.text.enums import label
from swarm_api.types_pb2 import RestartPolicy
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec


def running(spec: ServiceSpec) -> SimulatedCluster:
    cluster = SimulatedCluster("n1")
    cluster.create(spec)
    cluster.run(1)
    assert verdict(cluster) == "converged"
    return cluster


def judged(cluster: SimulatedCluster) -> ServiceProgress:
    return progress(cluster.snapshot, "s-web", cluster.now_ns)


def verdict(cluster: SimulatedCluster) -> str:
    return label(ServiceProgress.Verdict, judged(cluster).verdict)


@pytest.mark.parametrize("mode", ["replicated", "global"])
def test_a_service_waits_from_its_creation_until_its_tasks_have_run_for_a_moment(mode: str) -> None:
    cluster, spec = SimulatedCluster("n1"), service_spec("web")
    getattr(spec, mode).SetInParent()
    cluster.create(spec)
    assert verdict(cluster) == "waiting"
    while cluster.plan() or cluster.step_workers():
        assert (verdict(cluster), bool(judged(cluster).reason)) == ("waiting", True)
    cluster.run(0.5)
    assert verdict(cluster) == "converged"


@pytest.mark.parametrize("change", [{"image": "app:2"}, {"replicas": 1}, {"replicas": 3}, {"replicas": 0}])
def test_a_change_counts_before_the_planner_has_seen_it(change: dict[str, object]) -> None:
    cluster = running(service_spec("web", replicas=2))
    cluster.update("web", **change)
    assert verdict(cluster) == "waiting"


def test_a_task_that_is_kept_on_a_node_that_is_down_does_not_run() -> None:
    spec = service_spec("web")
    spec.task.on_disconnect = TaskSpec.ON_DISCONNECT_KEEP
    cluster = running(spec)
    cluster.lose("n1")
    cluster.run(60)
    assert (verdict(cluster), judged(cluster).reason) == ("waiting", "task 1 waits for its node n1, which is down")


@pytest.mark.parametrize(("flag", "expected"), [("paused", "paused"), ("exited", "waiting")])
def test_a_frozen_or_dead_process_does_not_run(flag: str, expected: str) -> None:
    cluster = running(service_spec("web"))
    task = copy_of(cluster.tasks("web")[0])
    setattr(task.status.container, flag, True)
    cluster.put(task)
    assert (verdict(cluster), judged(cluster).running) == (expected, 0)


@pytest.mark.parametrize(("lifetime_s", "crashes_to_tell"), [(3, 1), (20, 2)])
def test_a_crash_loop_never_converges(lifetime_s: int, crashes_to_tell: int) -> None:
    cluster = running(service_spec("web"))
    for crashes in range(1, 8):
        cluster.end_task(cluster.running("web")[0])
        while not cluster.running("web"):
            cluster.run(1)
        cluster.run(lifetime_s)
        if crashes >= crashes_to_tell:
            assert judged(cluster).reason == "task 1 has just been restarted: exit code 1"
    cluster.run(10)
    assert verdict(cluster) == "converged"


def test_a_failure_does_not_count_against_the_next_spec() -> None:
    spec = service_spec("web")
    spec.task.restart.condition = RestartPolicy.CONDITION_NONE
    cluster = running(spec)
    cluster.end_task(cluster.running("web")[0])
    assert verdict(cluster) == "failed"
    cluster.update("web", image="app:2")
    assert verdict(cluster) == "waiting"


def test_a_removed_service_names_the_node_that_may_still_run_it() -> None:
    cluster = running(service_spec("web"))
    cluster.remove("web")
    assert (verdict(cluster), judged(cluster).time_to_stop.seconds) == ("waiting", 10)
    cluster.lose("n1")
    cluster.run()
    assert (verdict(cluster), judged(cluster).down_nodes) == ("removed", ["n1"])

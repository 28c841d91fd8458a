"""What a client that waits for a service concludes from the managers' counts."""

from swarm_api.client.convergence import Convergence, Stability, judge
from swarm_api.types_pb2 import TaskState
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec


def constrained_to(constraint: str) -> SimulatedCluster:
    """A service runs on three nodes, and has just got a constraint."""
    cluster = SimulatedCluster("n1", "n2", "n3")
    cluster.create(service_spec("web", replicas=3))
    cluster.run()
    spec = copy_of(cluster.service("web").spec)
    spec.task.placement.constraints.append(constraint)
    cluster.set_spec("web", spec)
    return cluster


def verdict(cluster: SimulatedCluster) -> Convergence:
    service = cluster.service("web")
    return judge(service, progress(cluster.snapshot, service.id), cluster.tasks("web"))


def test_a_new_constraint_has_converged_only_when_the_tasks_have_moved() -> None:
    cluster = constrained_to("node.id == n3")
    while not verdict(cluster).done:
        assert cluster.plan() or cluster.step_workers()
    assert [task.node_id for task in cluster.wanted("web")] == ["n3"] * 3


def test_a_constraint_that_no_node_meets_is_waited_for_with_its_reason() -> None:
    cluster = constrained_to("node.id == n9")
    cluster.run()
    assert not verdict(cluster).done
    assert "3 nodes fail node.id == n9" in str(verdict(cluster))


def test_a_paused_task_is_named_and_not_waited_for() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web", replicas=2))
    cluster.run()
    paused = copy_of(cluster.tasks("web")[1])
    paused.status.container.paused = True
    cluster.put(paused)
    assert (str(verdict(cluster)), verdict(cluster).done) == ("web: 1 of 2 running, 1 paused", True)
    assert progress(cluster.snapshot, paused.service_id).waiting_for == "task 2 is paused"


def test_a_task_that_replaces_one_that_ended_well_counts_at_once() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web"))
    cluster.run()
    cluster.end_task(cluster.running("web")[0], TaskState.TASK_STATE_COMPLETE)
    cluster.run(60)
    assert (verdict(cluster).done, verdict(cluster).restarted_at_s) == (True, 0.0)


def test_a_task_that_replaces_a_crashed_one_has_to_run_for_longer() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web"))
    cluster.run()

    def done_after(seconds: float, clock_ahead_s: float = 0.0) -> bool:
        stability, began_s = Stability(0.5), cluster.running("web")[0].status.timestamp.seconds + clock_ahead_s
        stability.confirmed([verdict(cluster)], 0.0, began_s)
        return stability.confirmed([verdict(cluster)], seconds, began_s + seconds)[0].done

    assert (done_after(0.4), done_after(0.5)) == (False, True)
    cluster.end_task(cluster.running("web")[0])
    cluster.run(60)
    assert (done_after(4), done_after(5)) == (False, True)
    assert done_after(0.5, clock_ahead_s=3600), "the crash was long ago"
    assert done_after(5, clock_ahead_s=-3600), "this machine's clock is wrong"

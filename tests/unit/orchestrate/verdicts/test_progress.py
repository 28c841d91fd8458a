"""What the managers count of a service that waits."""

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


def test_tasks_are_misplaced_until_they_have_moved() -> None:
    cluster = constrained_to("node.id == n3")
    assert progress(cluster.snapshot, "s-web").misplaced == 2
    cluster.run()
    assert progress(cluster.snapshot, "s-web").misplaced == 0
    assert [task.node_id for task in cluster.wanted("web")] == ["n3"] * 3


def test_a_constraint_that_no_node_meets_is_waited_for_with_its_reason() -> None:
    cluster = constrained_to("node.id == n9")
    cluster.run()
    assert "3 nodes fail node.id == n9" in progress(cluster.snapshot, "s-web").waiting_for


def test_a_paused_task_is_named() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web", replicas=2))
    cluster.run()
    paused = copy_of(cluster.tasks("web")[1])
    paused.status.container.paused = True
    cluster.put(paused)
    assert progress(cluster.snapshot, paused.service_id).waiting_for == "task 2 is paused"

"""What a changed spec does to a service's progress, as its proposer decides it."""

import pytest
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_manager.core.orchestrate.specs.spec_changes import start_over
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec


def service_with_paused_update() -> Service:
    service = Service(spec=service_spec("web"))
    service.update_status.state = UpdateStatus.STATE_PAUSED
    return service


def test_an_update_that_replaces_tasks_does_not_inherit_paused() -> None:
    before = service_with_paused_update()
    changed = copy_of(before)
    changed.spec.task.container.image = "new"
    start_over(before, changed)
    assert changed.update_status.state == UpdateStatus.STATE_NONE


def test_any_other_change_lets_the_update_under_way_continue() -> None:
    before = service_with_paused_update()
    changed = copy_of(before)
    changed.spec.replicated.replicas = 7
    changed.spec.task.placement.max_replicas = 2
    start_over(before, changed)
    assert changed.update_status == before.update_status


@pytest.mark.parametrize(("mode", "runs"), [("replicated_job", 5), ("global_job", 5), ("replicated", 4)])
def test_a_forced_job_runs_once_more(mode: str, runs: int) -> None:
    before = Service(spec=service_spec("batch"))
    getattr(before.spec, mode).SetInParent()
    before.job_iteration.index = 4
    changed = copy_of(before)
    changed.spec.task.force_update += 1
    start_over(before, changed)
    assert changed.job_iteration.index == runs


def test_a_paused_service_that_gets_another_image_is_updated() -> None:
    cluster = SimulatedCluster("n1", "n2")
    cluster.create(service_spec("web", replicas=2))
    cluster.run(10)
    cluster.update("web", image="app:2")
    paused = copy_of(cluster.service("web"))
    paused.update_status.state = UpdateStatus.STATE_PAUSED
    cluster.put(paused)
    cluster.run(10)
    cluster.update("web", image="app:3")
    cluster.run(60)
    assert {task.spec.container.image for task in cluster.running("web")} == {"app:3"}

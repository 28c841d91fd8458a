"""One-off jobs are gone when they are over, and when no one came for them."""

from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import RestartPolicy, TaskState

from tests.unit.core.simulated import SimulatedCluster, service_spec


def one_off(**constraint: str) -> ServiceSpec:
    spec = service_spec("web_run_1")
    spec.replicated_job.max_concurrent = spec.replicated_job.total_completions = 1
    spec.task.one_off = True
    spec.task.restart.condition = RestartPolicy.CONDITION_NONE
    spec.task.placement.constraints.extend(f"{key} == {value}" for key, value in constraint.items())
    return spec


def test_it_is_removed_when_its_command_has_ended() -> None:
    for end in (TaskState.TASK_STATE_COMPLETE, TaskState.TASK_STATE_FAILED):
        cluster = SimulatedCluster("n1")
        cluster.create(one_off())
        cluster.run()
        (task,) = cluster.snapshot.tasks.values()
        cluster.run(7200)
        assert list(cluster.snapshot.services) == [task.service_id], "it runs for as long as it likes"
        cluster.end_task(task, end)
        cluster.run()
        assert not cluster.snapshot.services
        assert not cluster.snapshot.tasks


def test_it_is_removed_when_it_does_not_start_for_an_hour() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(one_off(**{"node.hostname": "nowhere"}))
    cluster.run(3500)
    assert cluster.snapshot.services
    cluster.run(200)
    assert not cluster.snapshot.services

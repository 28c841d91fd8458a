"""Leaders whose wall clocks are wrong, or are set: everything that waits, waits as long as it should."""

import random

import pytest
from google.protobuf.duration_pb2 import Duration
from swarm_api.objects_pb2 import ScheduledRun, UpdateStatus
from swarm_api.types_pb2 import TaskState, UpdateConfig
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS, ns

from tests.unit.core.simulated import service_spec
from tests.unit.core.skewed import SkewedCluster

pytestmark = [pytest.mark.long, pytest.mark.rest]

ERRORS_S = (-3000.0, -600.0, -30.0, 0.0, 30.0, 3000.0)


def db(delay_s: int = 5, replicas: int = 1) -> SkewedCluster:
    cluster = SkewedCluster("n1", "n2")
    spec = service_spec("db", replicas=replicas)
    spec.task.restart.delay.FromSeconds(delay_s)
    cluster.create(spec)
    cluster.run(60)
    return cluster


def seconds_until_it_runs(cluster: SkewedCluster, replicas: int = 1) -> float:
    """How much real time passes, in steps of half a second."""
    began_ns = cluster.real_ns
    while len(cluster.running("db")) < replicas:
        assert cluster.real_ns - began_ns < 3600 * SECOND_NS
        cluster.real_ns += SECOND_NS // 2
        cluster.run()
    return (cluster.real_ns - began_ns) / SECOND_NS


@pytest.mark.parametrize("error_s", ERRORS_S)
def test_a_restart_delay_is_as_long_with_any_new_leader(error_s: float) -> None:
    cluster = db()
    cluster.end_task(cluster.running("db")[0])
    cluster.errors_ns[1] = int(error_s * SECOND_NS)
    cluster.lead(1)
    assert 5 <= seconds_until_it_runs(cluster) <= 5.5


@pytest.mark.parametrize("error_s", ERRORS_S)
def test_a_failing_update_is_rolled_back_by_any_new_leader(error_s: float) -> None:
    cluster = db(delay_s=1, replicas=3)
    for worker in cluster.workers.values():
        worker.broken_images["bad"] = TaskState.TASK_STATE_FAILED
    spec = copy_of(cluster.service("db").spec)
    spec.task.container.image = "bad"
    spec.update.parallelism, spec.update.failure_action = 1, UpdateConfig.FAILURE_ACTION_ROLLBACK
    spec.update.monitor.CopyFrom(Duration(seconds=10))
    cluster.set_spec("db", spec)
    cluster.plan()
    cluster.errors_ns[1] = int(error_s * SECOND_NS)
    cluster.lead(1)
    cluster.run(90)
    assert cluster.service("db").update_status.state == UpdateStatus.STATE_ROLLBACK_COMPLETED
    assert [task.spec.container.image for task in cluster.running("db")] == ["app:1"] * 3


@pytest.mark.parametrize("seed", range(8))
def test_replicas_and_delays_are_right_whatever_happens_to_the_clocks(seed: int) -> None:
    rng = random.Random(seed)
    cluster = db(replicas=3)
    for _ in range(5):
        cluster.errors_ns = [int(rng.choice(ERRORS_S) * rng.random() * SECOND_NS) for _ in cluster.clocks]
        cluster.end_task(rng.choice(cluster.running("db")))
        match rng.choice(("new leader", "set", "both")):
            case "new leader":
                cluster.lead(rng.randrange(3))
            case "set":
                cluster.set_clock(rng.choice(ERRORS_S))
            case "both":
                cluster.lead(rng.randrange(3))
                cluster.run(rng.random())
                cluster.set_clock(rng.choice(ERRORS_S))
        assert seconds_until_it_runs(cluster, replicas=3) <= 5.5
        cluster.run(601)  # so that it is not another failure in a row


# Schedules follow the wall clock


def every_five_minutes() -> SkewedCluster:
    cluster = SkewedCluster("n1")
    spec = service_spec("tick")
    spec.replicated_job.total_completions = spec.replicated_job.max_concurrent = 1
    spec.schedule.expression, spec.schedule.history_limit = "*/5 * * * *", 100
    cluster.create(spec)
    return cluster


def runs_in(cluster: SkewedCluster, minutes: int) -> list[ScheduledRun]:
    """The runs that start in so many minutes, each over at once."""
    known = cluster.service("tick").job_iteration.index
    for _ in range(minutes):
        cluster.real_ns += 60 * SECOND_NS
        cluster.run()
        for task in cluster.running("tick"):
            cluster.end_task(task, TaskState.TASK_STATE_COMPLETE)
    return [run for run in cluster.service("tick").schedule_status.runs if run.iteration > known]


def test_a_clock_that_is_set_and_set_back_costs_no_run() -> None:
    cluster = every_five_minutes()
    assert len(runs_in(cluster, 15)) == 3
    cluster.set_clock(3000)
    assert len(runs_in(cluster, 1)) == 1, "it makes up for those that the clock passed"
    cluster.set_clock(0)
    cluster.run()  # the planner notices within a second
    assert len(runs_in(cluster, 45)) == 9


def test_a_clock_that_is_set_back_repeats_no_run() -> None:
    cluster = every_five_minutes()
    runs_in(cluster, 25)
    cluster.set_clock(-900)
    assert len(runs_in(cluster, 15)) == 0
    assert len(runs_in(cluster, 10)) == 2


@pytest.mark.parametrize("seed", range(5))
def test_no_time_of_a_schedule_is_used_twice_or_missed_for_longer_than_the_steps(seed: int) -> None:
    rng = random.Random(seed)
    cluster = every_five_minutes()
    used: list[int] = []
    steps_s = error_s = 0.0
    for _ in range(7):
        minutes = rng.randrange(3, 40)
        runs = runs_in(cluster, minutes)
        used += [run.scheduled_at.seconds for run in runs]
        assert len(used) == len(set(used))
        assert runs or minutes * 60 <= 360 + steps_s
        before_s, error_s = error_s, rng.choice((-3000.0, -400.0, 0.0, 200.0, 3000.0))
        steps_s += abs(error_s - before_s)
        if rng.random() < 0.5:
            cluster.set_clock(error_s)
        else:
            cluster.errors_ns = [int(error_s * SECOND_NS)] * 3
            cluster.lead(rng.randrange(3))


def test_the_times_in_objects_never_go_back() -> None:
    cluster = db()
    before = ns(cluster.service("db").meta.updated_at)
    cluster.set_clock(-3000)
    cluster.put(copy_of(cluster.service("db")))
    assert before <= ns(cluster.service("db").meta.updated_at) <= cluster.real_ns

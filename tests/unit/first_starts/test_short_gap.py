"""The update of a single replica with local data waits for nothing that it need not, and is monitored no less."""

import pytest
from swarm_api.naming import TASK_ID_LABEL, USUAL_FIRST_CHECK_LABEL
from swarm_api.objects_pb2 import Task, UpdateStatus
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import (
    TASK_STATE_FAILED,
    TASK_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    Mount,
)
from swarm_manager.core.state.status import merge_reports
from swarm_worker.core.effects import StartTimer
from swarm_worker.core.events import EngineUp, Health, HealthChanged
from swarm_worker.core.plan import DRAIN_S
from swarm_worker.engine import parse
from swarm_worker.engine.early_checks import with_early_checks

from tests.unit.core.simulated import SimulatedCluster, report, service_spec
from tests.unit.worker.story import Story, container, make_task

SECOND = 10**9
TEST = {"Test": ["CMD", "true"]}


def spec_with(volume: str, replicas: int = 1, image: str = "app:1") -> ServiceSpec:
    spec = service_spec("db", image=image, replicas=replicas)
    if volume:
        spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=volume, target="/data")
    return spec


def updated(old: ServiceSpec, new: ServiceSpec) -> SimulatedCluster:
    cluster = SimulatedCluster("n1")
    cluster.create(old)
    cluster.run(10)
    assert not any(task.ends_outage for task in cluster.tasks("db"))
    cluster.set_spec("db", new)
    cluster.run(1)
    return cluster


@pytest.mark.parametrize(
    ("old", "new", "replicas", "is_hurried"),
    [("data", "data", 1, True), ("data", "data", 2, False), ("", "", 1, False), ("data", "empty", 1, False)],
)
def test_only_a_single_slot_on_its_own_data_is_hurried(old: str, new: str, replicas: int, is_hurried: bool) -> None:
    cluster = updated(spec_with(old, replicas), spec_with(new, replicas, "app:2"))
    assert any(task.ends_outage for task in cluster.tasks("db")) == is_hurried


@pytest.mark.parametrize(("crash_s", "state"), [(30, UpdateStatus.STATE_PAUSED), (40, UpdateStatus.STATE_COMPLETED)])
def test_the_monitoring_runs_from_when_the_first_check_was_due(crash_s: int, state: int) -> None:
    cluster = updated(spec_with("data"), spec_with("data", image="app:2"))
    (task,) = cluster.running("db")
    news = report(task.id, TASK_STATE_RUNNING)
    news.status.container.usual_first_check_ms = 30_000
    cluster.commit(merge_reports(cluster.snapshot, "n1", [news], cluster.now))
    cluster.run(crash_s)
    news.status.state = TASK_STATE_FAILED
    cluster.commit(merge_reports(cluster.snapshot, "n1", [news], cluster.now))
    cluster.run(60)
    assert cluster.service("db").update_status.state == state


@pytest.mark.parametrize(("ends_outage", "delay_s"), [(True, 0), (False, DRAIN_S)])
def test_the_old_task_waits_only_for_the_other_nodes(ends_outage: bool, delay_s: float) -> None:
    story = Story().brought_up(make_task(networks=["net1"]))
    successor = make_task("t2", TASK_STATE_READY)
    successor.replaces, successor.ends_outage = "t1", ends_outage
    story.assigned(make_task(desired=TASK_STATE_SHUTDOWN, networks=["net1"]), successor)
    assert StartTimer("t1", delay_s, 1, after_other_nodes=True, ends_when_unused=True) in story.open


@pytest.mark.parametrize(
    ("own", "of_image", "start_period_s", "usual_s"),
    [
        (TEST | {"Interval": 4 * SECOND}, {}, 4, 4),
        (TEST | {"Interval": 10 * SECOND, "Retries": 5}, {}, 50, 10),
        ({}, TEST, 90, 30),
        ({"StartInterval": SECOND // 2}, TEST, 90, 30),
        (TEST, {"Interval": 60 * SECOND, "StartPeriod": 0}, 180, 60),
        ({}, TEST | {"StartPeriod": 90 * SECOND}, 155, 5),
    ],
)
def test_early_checks_keep_the_time_to_fail(own: dict, of_image: dict, start_period_s: int, usual_s: int) -> None:
    body = with_early_checks(
        {"Labels": {}, "Healthcheck": own}, Task(ends_outage=True), {"Healthcheck": of_image}, (1, 44)
    )
    created = parse.container({"Id": "c", "State": {"Status": "created"}, "Config": body})
    assert body["Healthcheck"]["StartInterval"] < SECOND
    assert body["Healthcheck"].get("StartPeriod", 0) == start_period_s * SECOND
    assert created.usual_first_check_ms == usual_s * 1000


@pytest.mark.parametrize(
    ("own", "of_image", "version"),
    [
        ({}, {}, (1, 44)),
        ({"Test": ["NONE"]}, TEST, (1, 44)),
        ({"StartInterval": 1, "StartPeriod": SECOND}, TEST, (1, 44)),
        ({"Interval": SECOND}, TEST, (1, 44)),
        (TEST, {}, (1, 43)),
    ],
)
def test_other_checks_stay_as_they_are(own: dict, of_image: dict, version: tuple[int, int]) -> None:
    body = {"Labels": {}, "Healthcheck": own}
    assert with_early_checks(body, Task(), {"Healthcheck": of_image}, version) == body


@pytest.mark.parametrize("text", ["soon", "-1", "9" * 30])
def test_a_label_that_an_image_has_made_up_counts_for_nothing(text: str) -> None:
    config = {"Labels": {USUAL_FIRST_CHECK_LABEL: text}}
    assert parse.container({"Id": "c", "State": {"Status": "created"}, "Config": config}).usual_first_check_ms == 0


@pytest.mark.parametrize(
    ("counted", "began", "ended", "health"),
    [(0, "01:29", "01:29", "STARTING"), (1, "01:30", "01:30", "UNHEALTHY"), (1, "01:30", "01:50", "STARTING")],
    ids=["in time", "late", "slow check"],
)
def test_a_container_that_never_passes_is_unhealthy_when_it_would_have_been(counted, began, ended, health):
    config = with_early_checks({"Labels": {}, "Healthcheck": TEST}, Task(), {}, (1, 44))
    last = {"Start": f"2030-01-01T01:{began}.123456789+01:00", "End": f"2030-01-01T00:{ended}.2Z", "ExitCode": 1}
    checks = {"Status": "starting", "FailingStreak": counted, "Log": [last]}
    state = {"Status": "running", "Running": True, "StartedAt": "2030-01-01T00:00:00Z", "Health": checks}
    assert parse.container({"Id": "c", "State": state, "Config": config}).health.name == health


@pytest.mark.parametrize("is_listed", [True, False], ids=["after a restart of the worker", "while it runs"])
def test_a_restart_of_the_engine_uses_up_no_retries(is_listed: bool) -> None:
    config = with_early_checks({"Labels": {TASK_ID_LABEL: "t1"}, "Healthcheck": TEST}, Task(), {}, (1, 44))
    last = {"Start": "2030-01-01T01:00:00Z", "End": "2030-01-01T01:00:00Z", "ExitCode": 1}
    checks = {"Status": "starting", "FailingStreak": 1, "Log": [last]}
    state = {"Status": "running", "Running": True, "StartedAt": "2030-01-01T00:00:00Z", "Health": checks}
    forgotten = parse.container({"Id": "c1", "State": state, "Config": config})
    if is_listed:
        story = Story(engine=False)
        story.assigned(make_task(state=TASK_STATE_RUNNING))
        story.happens(EngineUp((forgotten,)))
    else:
        story = Story().brought_up(make_task())
    story.happens(HealthChanged("t1", "c1", forgotten.health, "no", forgotten.is_out_of_retries))
    assert story.machine.records["t1"].state == TASK_STATE_RUNNING
    story.happens(HealthChanged("t1", "c1", Health.UNHEALTHY, "no"))
    assert story.machine.records["t1"].state == TASK_STATE_FAILED


def test_a_task_that_has_never_passed_fails_when_it_is_out_of_retries() -> None:
    story = Story(engine=False)
    story.assigned(make_task(state=TASK_STATE_STARTING))
    story.happens(EngineUp((container(health=Health.UNHEALTHY, is_out_of_retries=True),)))
    assert story.machine.records["t1"].state == TASK_STATE_FAILED

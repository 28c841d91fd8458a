"""A readiness check takes a task out of service, and never ends it."""

import pytest
from swarm_api.objects_pb2 import Task
from swarm_worker.core import events
from swarm_worker.core.events import Health

from tests.unit.worker.story import Story, container, make_task


def _task() -> Task:
    task = make_task()
    task.spec.container.healthcheck.readiness = True
    return task


def _check(health: Health, output: str = "") -> events.HealthChanged:
    return events.HealthChanged("t1", "c1", health, output)


@pytest.mark.parametrize(("before", "state"), [(Health.STARTING, "starting"), (Health.HEALTHY, "running")])
def test_a_task_is_unready_until_it_passes(before: Health, state: str) -> None:
    story = Story().brought_up(_task(), before)
    assert story.happens(_check(Health.UNHEALTHY, "far\nbehind")) == []
    assert (story.states[-1], story.last.unready, story.last.err) == (state, True, "not ready: far behind")
    story.happens(_check(Health.HEALTHY))
    assert (story.states[-1], story.last.unready, story.last.err) == ("running", False, "")


def test_failures_in_a_row_cost_one_report() -> None:
    story = Story().brought_up(_task(), Health.HEALTHY)
    story.reports.clear()
    for second in range(3):
        story.happens(_check(Health.UNHEALTHY, f"{second} s behind"))
    assert len(story.reports) == 1


@pytest.mark.parametrize("found", [Health.STARTING, Health.UNHEALTHY, Health.HEALTHY])
def test_after_a_restart_of_the_daemon_only_a_pass_makes_it_ready(found: Health) -> None:
    before = Story().brought_up(_task(), Health.HEALTHY)
    before.happens(_check(Health.UNHEALTHY))
    saved = _task()
    saved.status.CopyFrom(before.last)
    story = Story(engine=False)
    story.assigned(saved)
    assert story.happens(events.EngineUp((container(health=found),))) == []
    story.happens(events.TasksAssigned({"t1": _task()}, 2, confirmed=True, files=frozenset(), repeat=True))
    assert story.last.unready == (found is not Health.HEALTHY)


def test_an_unready_task_that_exits_has_failed_like_any_other() -> None:
    story = Story().brought_up(_task(), Health.UNHEALTHY)
    story.happens(events.ContainerExited("t1", "c1", 3))
    assert (story.states[-1], story.last.unready, story.last.err) == ("failed", False, "exited with code 3")


def test_without_any_check_it_is_never_ready() -> None:
    story = Story().brought_up(_task(), Health.NONE)
    assert story.last.err == "not ready: neither the service nor its image has a health check"

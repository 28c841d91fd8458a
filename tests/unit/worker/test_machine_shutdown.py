"""When the machine shuts down, tasks lose their traffic, then get their own signal, and nothing starts."""

from pathlib import Path

import pytest
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN
from swarm_worker.core import effects, events
from swarm_worker.core.events import Health, Phase, Step
from swarm_worker.node import shutting_down

from tests.unit.worker import test_standalone as standalone
from tests.unit.worker.story import Story, container, make_task
from tests.unit.worker.test_agent import at_work
from tests.unit.worker.waiting import until

BEGINS, DRAINED = events.MachineShutsDown(is_drained=False), events.MachineShutsDown(is_drained=True)
SIGTERM = effects.Signal("t1", "c1", "SIGTERM")


def test_a_task_is_withdrawn_and_then_gets_its_signal_and_grace_period() -> None:
    task = make_task()
    task.spec.container.stop_signal = "SIGINT"
    task.spec.container.stop_grace_period.seconds = 120
    story = Story().brought_up(task)
    assert story.happens(BEGINS) == []
    assert (story.last.state, story.last.container.exited) == (TASK_STATE_RUNNING, True)
    signal, timer = story.happens(DRAINED)
    assert (signal, timer.delay_s) == (effects.Signal("t1", "c1", "SIGINT"), 120)
    assert story.happens(events.TimerFired("t1", timer.number))[0] == effects.Signal("t1", "c1", "SIGKILL")


@pytest.mark.parametrize("exit_code", [0, 1, 137])
def test_it_has_neither_finished_nor_failed_by_its_own_fault(exit_code: int) -> None:
    story = Story().brought_up(make_task(), Health.HEALTHY)
    story.happens(DRAINED)
    story.happens(events.HealthChanged("t1", "c1", Health.UNHEALTHY))
    story.happens(events.ContainerExited("t1", "c1", exit_code))
    assert (story.last.state, story.last.interrupted, story.last.unhealthy) == (TASK_STATE_FAILED, True, False)


def test_nothing_is_created_or_started() -> None:
    story = Story()
    story.assigned(make_task())
    story.happens(BEGINS)
    assert story.done(Step.PREPARE, container(Phase.CREATED)) == []
    assert story.assigned(make_task(), make_task("t2")) == []


def test_a_container_that_was_just_starting_is_stopped_too() -> None:
    story = Story()
    story.assigned(make_task())
    story.done(Step.PREPARE, container(Phase.CREATED))
    assert story.happens(DRAINED) == []
    assert story.done(Step.START, container())[0] == SIGTERM


def test_a_stop_that_waited_for_other_nodes_waits_no_more() -> None:
    story = Story().brought_up(make_task(networks=["net"]))
    assert SIGTERM not in story.assigned(make_task(desired=TASK_STATE_SHUTDOWN, networks=["net"]))
    assert story.happens(DRAINED)[0] == SIGTERM
    story.happens(events.ContainerExited("t1", "c1", 0))
    assert story.last.state == TASK_STATE_SHUTDOWN


def test_a_standalone_container_keeps_its_task_and_is_not_restarted() -> None:
    story = standalone.running(restarts=True)
    assert story.happens(DRAINED)[0] == SIGTERM
    (backoff,) = standalone.exits(story, 1)
    assert story.happens(events.TimerFired("t1", backoff.number)) == []
    assert story.last.state == TASK_STATE_RUNNING


class SessionWithoutLeader:
    async def flush(self, timeout_s: float) -> None:
        """No one takes the reports."""

    def hears_leader(self) -> bool:
        return False


async def test_tasks_stop_without_a_leader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutting_down, "_LEADER_TIMEOUT_S", 0.0)
    task = make_task()
    task.spec.container.stop_grace_period.seconds = 600
    asked_s: list[float] = []
    async with at_work(tmp_path) as worker:
        worker.assign(task)
        await until(lambda: worker.state() == TASK_STATE_RUNNING)
        await shutting_down.end_tasks(worker.agent, SessionWithoutLeader(), asked_s.append)
        assert worker.error().startswith("its machine shut down")
    assert asked_s[0] > 600

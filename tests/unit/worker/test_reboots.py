"""What a node says of its tasks after its machine or engine was away."""

import pytest
from swarm_api.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING
from swarm_worker.core import events
from swarm_worker.core.effects import Inspect, Start
from swarm_worker.core.events import Phase, Step

from tests.unit.worker.story import Story, container, make_task


@pytest.mark.parametrize("exit_code", [0, 1, 143])
def test_a_container_that_ends_with_the_engine_is_reported_at_once_as_interrupted(exit_code: int) -> None:
    story = Story().brought_up(make_task())
    story.happens(events.EngineDown("it stops"))
    story.happens(events.ContainerExited("t1", "c1", exit_code, was_stopped=True, interrupted=True))
    assert (story.states[-1], story.last.interrupted) == ("failed", True)


def test_a_crash_stays_a_failure_after_a_restart_of_the_engine() -> None:
    story = Story().brought_up(make_task())
    story.happens(events.ContainerExited("t1", "c1", 1))
    story.happens(events.EngineUp((container(Phase.EXITED, exit_code=1, interrupted=True),)))
    assert not story.machine.records["t1"].status().interrupted


@pytest.mark.parametrize(("phase", "answer"), [(Phase.RUNNING, 7), (Phase.EXITED, 0)])
def test_a_roll_call_is_answered_only_when_the_engine_shows_the_container_running(phase: Phase, answer: int) -> None:
    story, task = Story(engine=False), make_task(state=TASK_STATE_RUNNING)
    task.roll_call_ns = 7
    story.assigned(task)
    assert not any(status.roll_call_ns for status in story.reports)
    story.happens(events.EngineUp((container(Phase.RUNNING),)))
    story.done(Step.INSPECT, container(phase))
    assert story.last.roll_call_ns == answer


def test_a_roll_call_gets_no_answer_from_an_engine_that_hangs() -> None:
    story = Story().brought_up(make_task())
    asked = make_task()
    asked.roll_call_ns = 7
    assert story.assigned(asked) == [Inspect("t1", "c1")]
    story.happens(events.StepDeferred("t1", Step.INSPECT, "Docker does not answer."))
    story.happens(events.EngineDown("Docker does not answer."))
    assert story.last.roll_call_ns == 0
    assert story.happens(events.EngineUp((container(Phase.RUNNING),))) == [Inspect("t1", "c1")]
    story.done(Step.INSPECT, container(Phase.RUNNING))
    assert story.last.roll_call_ns == 7


def test_a_prepared_container_does_not_start_before_a_manager_answers() -> None:
    story, task = Story(engine=False, confirmed=False), make_task(state=TASK_STATE_READY)
    story.assigned(task)
    assert story.happens(events.EngineUp((container(Phase.CREATED),))) == []
    story.confirmed = True
    assert story.assigned(task) == [Start("t1", "c1")]

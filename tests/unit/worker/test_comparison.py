"""A task whose data the manager wants compared is reported as ended only together with the answer."""

import pytest
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_REMOVE, TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN
from swarm_worker.core import effects, events
from swarm_worker.core.events import Health, Phase, Step

from tests.unit.worker.story import Story, container, make_task

EXIT = events.ContainerExited("t1", "c1", 3)
COMPARE = effects.Compare("t1")


def compared(desired=TASK_STATE_RUNNING, *, one_off=False):
    task = make_task(desired=desired)
    task.compared_for.append("web")
    task.spec.one_off = one_off
    return task


def test_a_crash_loses_its_traffic_at_once_and_ends_with_the_answer():
    story = Story().brought_up(compared())
    assert story.happens(EXIT) == [COMPARE]
    assert (story.last.state, story.last.container.exited) == (TASK_STATE_RUNNING, True)
    story.happens(events.DataCompared("t1", ("/data",)))
    assert (story.last.state, story.last.container.unchanged_mounts) == (TASK_STATE_FAILED, ["/data"])


def test_an_unhealthy_task_is_compared_only_after_its_process_has_ended():
    story = Story().brought_up(compared(), Health.HEALTHY)
    assert COMPARE not in story.happens(events.HealthChanged("t1", "c1", Health.UNHEALTHY))
    assert (story.last.state, story.last.container.exited) == (TASK_STATE_RUNNING, True)
    assert story.happens(EXIT) == [COMPARE]


def test_a_silent_engine_delays_no_report():
    story = Story().brought_up(compared(), Health.HEALTHY)
    story.happens(events.HealthChanged("t1", "c1", Health.UNHEALTHY))
    story.happens(events.EngineDown("it hangs"))
    assert (story.last.state, story.last.container.unchanged_mounts) == (TASK_STATE_FAILED, [])


@pytest.mark.parametrize(
    ("later", "state"), [(make_task(), TASK_STATE_FAILED), (compared(TASK_STATE_SHUTDOWN), TASK_STATE_SHUTDOWN)]
)
def test_no_successor_waits_for_an_answer_that_nobody_needs(later, state):
    story = Story().brought_up(compared())
    story.assigned(later)
    assert COMPARE not in story.happens(EXIT)
    assert story.last.state == state


def test_a_command_is_compared_although_its_client_has_removed_it():
    story = Story()
    story.assigned(compared(one_off=True))
    story.done(Step.PREPARE, container(Phase.CREATED))
    story.happens(events.UserConnected("t1"))
    story.done(Step.START, container())
    story.assigned(compared(TASK_STATE_REMOVE, one_off=True))
    story.happens(EXIT)
    story.done(Step.REMOVE)
    assert COMPARE in story.open


def test_a_daemon_that_has_started_again_cannot_tell():
    story = Story(engine=False)
    story.happens(events.EngineUp((container(),)))
    story.assigned(compared())
    assert story.happens(EXIT) == []
    assert (story.last.state, story.last.container.unchanged_mounts) == (TASK_STATE_FAILED, [])

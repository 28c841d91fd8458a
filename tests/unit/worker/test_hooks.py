"""Commands that run in a container after its start and before its stop."""

import pytest
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TaskState
from swarm_worker.core import effects, events
from swarm_worker.core.events import HooksEnded

from tests.unit.worker.story import Story, container, make_task


def with_hook(key: str, desired: "TaskState.ValueType" = TaskState.TASK_STATE_RUNNING) -> Task:
    task = make_task(desired=desired)
    getattr(task.spec.container, key).add(command=["hook"])
    return task


@pytest.mark.parametrize(("error", "state"), [("", "running"), ("exit code 1", "failed")])
def test_post_start_decides_whether_the_task_runs(error: str, state: str) -> None:
    story = Story().brought_up(with_hook("post_start"))
    assert story.assigned(with_hook("post_start")) == []  # the hooks are not started twice
    assert story.states[-1] == "starting"
    story.happens(HooksEnded("t1", before_stop=False, error=error))
    assert story.states[-1] == state
    assert error in story.last.err


def test_a_task_is_stopped_while_its_post_start_hangs() -> None:
    story = Story().brought_up(with_hook("post_start"))
    assert isinstance(story.assigned(with_hook("post_start", TaskState.TASK_STATE_SHUTDOWN))[0], effects.Signal)


def test_a_restarted_worker_runs_no_post_start_in_a_running_task() -> None:
    story, task = Story(engine=False), with_hook("post_start")
    task.status.state = TaskState.TASK_STATE_RUNNING
    story.happens(events.EngineUp((container(),)))
    assert story.assigned(task) == []


@pytest.mark.parametrize("hangs", [False, True])
def test_the_stop_signal_follows_pre_stop(hangs: bool) -> None:
    story = Story().brought_up(with_hook("pre_stop"))
    hooks, timer = story.assigned(with_hook("pre_stop", TaskState.TASK_STATE_SHUTDOWN))
    assert isinstance(hooks, effects.RunHooks) and isinstance(timer, effects.StartTimer)
    ended, fired = HooksEnded("t1", before_stop=True, error="failed"), events.TimerFired("t1", timer.number)
    assert story.happens(fired if hangs else ended)[0] == effects.Signal("t1", "c1", "SIGTERM")
    assert story.happens(ended if hangs else fired) == []

"""A standalone container is started once for each run, in whatever order the engine's news arrive."""

from swarm_api.objects_pb2 import RunStatus, Task
from swarm_api.states import was_given_files
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING, RestartPolicy
from swarm_worker.core import effects, events
from swarm_worker.core.events import Container, Health, Phase, Step

from tests.unit.worker.story import Story, container, make_task


def wanted(number: int, *, restarts: bool = False, **run: object) -> Task:
    task = make_task()
    task.MergeFrom(Task(spec={"standalone": {}}, run={"number": number, **run}))
    task.spec.restart.condition = RestartPolicy.CONDITION_ANY if restarts else RestartPolicy.CONDITION_NONE
    return task


def seen(phase: Phase, start: int, **more: object) -> Container:
    return container(phase, image_id="sha256:1", started_at=f"2026-01-01T00:00:0{start}Z" if start else "", **more)


def running(*, restarts: bool = False) -> Story:
    story = Story()
    story.assigned(wanted(0))
    story.done(Step.PREPARE, container(Phase.CREATED))
    assert story.done(Step.INSPECT, seen(Phase.CREATED, 0)) == []
    task = wanted(1, restarts=restarts)
    assert story.assigned(task) == [effects.Start("t1", "c1", task)]
    story.done(Step.START, seen(Phase.RUNNING, 1))
    return story


def exits(story: Story, start: int) -> list[effects.Effect]:
    assert story.happens(events.ContainerExited("t1", "c1", 1)) == [effects.Inspect("t1", "c1")]
    return story.done(Step.INSPECT, seen(Phase.EXITED, start, exit_code=1))


def test_an_exit_ends_the_run_and_not_the_task() -> None:
    story = running()
    assert exits(story, 1) == []
    assert (story.last.state, story.last.container.exited) == (TASK_STATE_RUNNING, True)


def test_a_late_exit_of_the_previous_run_changes_nothing() -> None:
    story = running()
    assert story.assigned(wanted(2))[0] == effects.Signal("t1", "c1", "SIGTERM")
    assert exits(story, 1) == [effects.Start("t1", "c1", wanted(2))]
    story.done(Step.START, seen(Phase.RUNNING, 2))
    story.happens(events.ProcessEnded("t1", "c1"))
    story.happens(events.ContainerExited("t1", "c1", 1))
    assert story.done(Step.INSPECT, seen(Phase.RUNNING, 2)) == []
    assert story.happens(events.TimerFired("t1", 1)) == []  # nor does the end of its grace period
    assert (story.last.container.run.number, story.last.container.exited) == (2, False)


def test_a_daemon_that_remembers_nothing_does_not_repeat_a_run() -> None:
    story = Story(engine=False)
    story.happens(events.EngineUp((seen(Phase.EXITED, 1),)))
    assert story.assigned(wanted(4)) == []
    assert (story.last.container.run.number, story.last.container.run.phase) == (4, RunStatus.PHASE_EXITED)


def test_a_recovered_cluster_that_has_forgotten_a_run_can_order_it_again():
    story = running()
    story.assigned(wanted(2))
    exits(story, 1)
    story.done(Step.START, seen(Phase.RUNNING, 2))
    assert story.assigned(wanted(1)) == []
    assert story.assigned(wanted(2))[0] == effects.Signal("t1", "c1", "SIGTERM")


def test_a_kill_cuts_a_stop_short() -> None:
    story = running()
    story.assigned(wanted(1, stopped=True))
    assert story.assigned(wanted(1, stopped=True, stop_signal="SIGKILL"))[0] == effects.Signal("t1", "c1", "SIGKILL")


def test_restarts_wait_ever_longer_until_a_stop() -> None:
    story = running(restarts=True)
    for start, delay_s in enumerate((0.1, 0.2, 0.4), start=1):
        assert exits(story, start) == [effects.StartTimer("t1", delay_s, start)]
        story.happens(events.TimerFired("t1", start))
        story.done(Step.START, seen(Phase.RUNNING, start + 1))
    exits(story, 4)
    story.assigned(wanted(1, restarts=True, stopped=True))
    assert story.happens(events.TimerFired("t1", 4)) == []
    assert (story.last.container.run.phase, story.last.container.run.restart_count) == (RunStatus.PHASE_EXITED, 3)


def test_an_unhealthy_container_keeps_running() -> None:
    story = running()
    story.happens(events.HealthChanged("t1", "c1", Health.UNHEALTHY))
    assert story.done(Step.INSPECT, seen(Phase.RUNNING, 1, health=Health.UNHEALTHY)) == []
    assert (story.last.state, story.last.container.run.health) == (TASK_STATE_RUNNING, "unhealthy")


def test_later_commands_do_not_make_it_forget_the_files_that_it_was_given() -> None:
    story = running()
    for action in ["extract-to-dir", *["exec_die"] * 40]:
        story.happens(events.ActedOn("t1", action, {}))
    acts = story.last.container.run.acts
    assert (acts[0].action, acts[-1].number, len(acts)) == ("extract-to-dir", 41, 17)


def test_files_that_come_after_other_acts_are_remembered_too() -> None:
    story = running()
    for action in ["kill", "extract-to-dir", *["exec_die"] * 40]:
        story.happens(events.ActedOn("t1", action, {}))
    assert was_given_files(story.last.container.run)


def test_a_new_container_with_given_files_is_not_made_again_when_another_program_removes_it() -> None:
    story = Story()
    story.assigned(wanted(0))
    story.done(Step.PREPARE, container(Phase.CREATED))
    story.done(Step.INSPECT, seen(Phase.CREATED, 0))
    story.happens(events.ActedOn("t1", "extract-to-dir", {}))
    assert story.happens(events.ContainerGone("t1", "c1")) == []
    assert story.last.state == TASK_STATE_FAILED

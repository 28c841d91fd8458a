"""A successor takes over the stopped container of an earlier task."""

from dataclasses import replace

import pytest
from swarm_api import naming
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TaskState
from swarm_worker.core import effects, events
from swarm_worker.core.events import Health, LateCheck, Phase, Step
from swarm_worker.core.runs import EndedRun
from swarm_worker.engine import parse

from tests.unit.worker.story import Story, container, make_task

SHUTDOWN, FAILED = TaskState.TASK_STATE_SHUTDOWN, TaskState.TASK_STATE_FAILED
TAKEN = container(Phase.CREATED, "t2", first_task_id="t1", earlier_task_ids=("t1",))


def successor(task_id="t2"):
    task = make_task(task_id)
    task.takes_over = "c1"
    return task


def ended(task_id="t1"):
    """As the manager sends a task that it keeps."""
    return Task(id=task_id, desired_state=SHUTDOWN, status={"state": FAILED})


def crashed():
    story = Story().brought_up(make_task())
    story.happens(events.ContainerExited("t1", "c1", 3))
    return story


def removals(story):
    return [effect for effect in story.open if isinstance(effect, effects.Remove)]


def test_it_starts_the_container_and_the_dropped_predecessor_does_not_remove_it():
    story = crashed()
    assert story.assigned(successor()) == [effects.Prepare(successor())]
    assert story.done(Step.PREPARE, TAKEN, "t2") == [effects.Start("t2", "c1"), effects.Forget("t1")]
    story.happens(events.ContainerExited("t1", "c1", 3))  # late
    story.done(Step.START, replace(TAKEN, phase=Phase.RUNNING), "t2")
    assert (story.last.message, story.last.container.container_id) == ("running", "c1")
    assert not removals(story)
    story.happens(events.ContainerExited("t2", "c1", 1))
    assert story.assigned() == [effects.Remove("t2", "c1")]
    assert story.done(Step.REMOVE, task_id="t2") == [effects.Forget("t2", "t1")]


def test_it_waits_until_the_container_has_stopped():
    story = Story().brought_up(make_task())
    assert not story.assigned(make_task(), successor())
    assert (story.last.state, story.last.message) == (TaskState.TASK_STATE_READY, "waiting for its container to stop")
    assert effects.Signal("t1", "c1", "SIGTERM") in story.assigned(successor(), make_task(desired=SHUTDOWN))
    assert story.happens(events.ContainerExited("t1", "c1", 0)) == [effects.Prepare(successor())]


def test_a_new_worker_notes_the_end_of_the_predecessor_first():
    story = Story(engine=False)
    story.assigned(successor(), make_task(desired=SHUTDOWN, state=TaskState.TASK_STATE_RUNNING))
    assert story.happens(events.EngineUp((container(Phase.EXITED),))) == [effects.Prepare(successor())]


def test_a_container_that_is_named_no_more_is_removed():
    story = crashed()
    waiting = successor()
    waiting.networks.add(network_id="missing")
    story.assigned(waiting)
    assert not removals(story)
    assert effects.Remove("t1", "c1") in story.assigned()


@pytest.mark.parametrize("state", [TaskState.TASK_STATE_PREPARING, TaskState.TASK_STATE_STARTING])
def test_a_new_worker_repeats_the_handover_of_a_container_that_was_not_started(state):
    story, task = Story(engine=False), successor()
    task.status.state = state
    story.assigned(task)
    assert story.happens(events.EngineUp((TAKEN,))) == [effects.Prepare(task)]
    assert story.done(Step.PREPARE, TAKEN, "t2") == [effects.Start("t2", "c1")]


def test_a_successor_that_cannot_start_leaves_the_container_to_the_next():
    story = crashed()
    story.assigned(successor())
    story.done(Step.PREPARE, TAKEN, "t2")
    story.happens(events.StepRefused("t2", Step.START, "port is already allocated"))
    assert (story.last.state, story.last.container.container_id) == (FAILED, "c1")
    assert story.assigned(ended("t2"), successor("t3")) == [effects.Prepare(successor("t3"))]
    assert not removals(story)


def test_two_successors_take_their_turns():
    story = crashed()
    story.assigned(successor())
    assert not story.assigned(ended("t2"), successor("t3"))
    assert effects.Prepare(successor("t3")) in story.done(Step.PREPARE, TAKEN, "t2")
    assert story.machine.records["t3"].files_id == "t1"


def test_the_container_stays_for_a_kept_task_if_the_manager_has_not_heard_of_the_handover():
    story = Story(engine=False)
    story.assigned(ended())
    assert not story.happens(events.EngineUp((TAKEN,)))
    assert effects.Remove("t2", "c1") in story.assigned()


def test_a_list_from_before_the_handover_does_not_give_the_container_back():
    story = crashed()
    story.assigned(ended(), successor())
    story.happens(events.ListingBegan())
    story.done(Step.PREPARE, TAKEN, "t2")
    story.happens(events.EngineUp((container(Phase.EXITED),)))
    assert story.machine.records["t1"].container is None


def test_a_new_container_comes_with_its_reason():
    story = Story()
    story.assigned(successor())
    story.done(Step.PREPARE, container(Phase.CREATED, "t2", "c2", why_new="is gone"), "t2")
    story.done(Step.START, container(Phase.RUNNING, "t2", "c2"), "t2")
    assert story.last.message == "running in a new container, because the earlier one is gone"


@pytest.mark.parametrize(("volumes", "is_early"), [((), True), (("/new/data",), False)])
def test_the_worker_stands_in_for_missing_early_checks_except_on_new_data(volumes, is_early):
    story = crashed()
    story.assigned(ended(), successor())
    story.done(Step.PREPARE, TAKEN, "t2")
    check = LateCheck(("check",), 30_000, volumes)
    started = replace(TAKEN, phase=Phase.RUNNING, health=Health.STARTING, late_check=check)
    assert story.done(Step.START, started, "t2") == [effects.CheckEarly("t2", "c1", ("check",), 1, 30)] * is_early


def test_nothing_of_an_earlier_run_counts():
    first, second = new_id(), new_id()
    began, ended_at, again = "2027-01-01T10:00:00.5Z", "2027-01-01T10:01:00Z", "2027-01-01T10:02:00Z"
    health = {"Status": "unhealthy", "Log": [{"Start": ended_at, "ExitCode": 1, "Output": "stale"}]}
    inspected = {
        "Id": "c1",
        "Name": f"/web.1.{second}",
        "Config": {"Labels": {naming.TASK_ID_LABEL: first, naming.TASK_NAME_LABEL: "web.1"}},
        "State": {"Status": "exited", "ExitCode": 3, "OOMKilled": True, "StartedAt": began, "Health": health},
    }
    runs = [EndedRun(first, 0, 7, began, ended_at, 3)]
    taken = container(Phase.CREATED, second, task_name="web.1", first_task_id=first, earlier_task_ids=(first,))
    assert parse.container(inspected, runs) == replace(taken, log_since_ns=7)
    inspected["State"] |= {"StartedAt": again, "ExitCode": 4}
    found = parse.container(inspected, runs)
    assert (found.phase, found.exit_code, found.health_output) == (Phase.EXITED, 4, "")
    assert parse.container(inspected | {"Name": "/web.1.old"}).task_id == first, "renamed by another program"

"""No task starts on data that a predecessor's container may still write."""

import pytest
from swarm_api.naming import TASK_ID_LABEL, TASK_NAME_LABEL
from swarm_api.objects_pb2 import Task, TaskStatus
from swarm_api.syntax.mounts import parse_mount
from swarm_api.types_pb2 import (
    TASK_STATE_FAILED,
    TASK_STATE_READY,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from swarm_worker.core import effects, events
from swarm_worker.core.events import Health, Phase, Step
from swarm_worker.engine import parse

from tests.unit.worker.story import Story, container, make_task

VOLUME = "source=data"
OLD = parse.container(
    {
        "Id": "c1",
        "State": {"Status": "running"},
        "Config": {"Labels": {TASK_ID_LABEL: "t1", TASK_NAME_LABEL: "web.1"}},
        "Mounts": [
            {"Name": "data", "Source": "/var/lib/docker/volumes/data/_data", "RW": True},
            {"Source": "/srv/db", "RW": True},
            {"Source": "/srv/read", "RW": False},
            {"Source": "/var/run/docker.sock", "RW": True},
            {"Source": "", "RW": True},
        ],
    }
)
START = effects.Start("t2", "c2")
STOPPING, REMOVED = make_task(desired=TASK_STATE_SHUTDOWN), make_task(desired=TASK_STATE_REMOVE)
UNHEALTHY = Task(id="t1", desired_state=TASK_STATE_SHUTDOWN, status=TaskStatus(state=TASK_STATE_FAILED))


def successor(name: str = "web.1", mount: str = VOLUME) -> Task:
    task = make_task("t2")
    task.service_annotations.name, task.slot = name[:-2], int(name[-1])
    task.spec.container.mounts.append(parse_mount(f"{mount},target=/data"))
    return task


def prepared(*tasks: Task) -> Story:
    story = Story()
    story.happens(events.EngineUp((OLD,)))
    story.assigned(*tasks)
    story.done(Step.PREPARE, container(Phase.CREATED, "t2", "c2"), "t2")
    return story


@pytest.mark.parametrize(
    "tasks",
    [
        (STOPPING, successor()),
        (UNHEALTHY, successor()),
        (REMOVED, successor()),
        (REMOVED, successor("renamed.1")),
        (successor("renamed.1"),),
        (STOPPING, successor(mount="type=bind,source=/srv/db/")),
        (STOPPING, successor(mount="type=bind,source=/srv")),
        (STOPPING, successor(mount="type=bind,source=/srv/db/wal")),
        (STOPPING, successor(mount="source=alias,volume-opt=o=bind,volume-opt=device=/srv/db")),
    ],
)
def test_a_task_starts_when_its_predecessor_has_exited(tasks: tuple[Task, ...]) -> None:
    story = prepared(*tasks)
    assert START not in story.open
    assert effects.Signal("t1", "c1", "SIGTERM") in story.open
    assert story.last.message.startswith("waiting for an earlier task to stop writing the ")
    assert START in story.happens(events.ContainerExited("t1", "c1", 0))


@pytest.mark.parametrize(
    "tasks",
    [
        (make_task(state=TASK_STATE_RUNNING), successor()),
        (STOPPING, successor("web.2")),
        (STOPPING, successor("backup.1")),
        (STOPPING, successor(mount="source=data,readonly")),
        (STOPPING, successor(mount="source=other")),
        (STOPPING, successor(mount="source=data,volume-opt=type=nfs")),
        (STOPPING, successor(mount="type=bind,source=/srv/db2")),
        (STOPPING, successor(mount="type=bind,source=/srv/read")),
        (STOPPING, successor(mount="type=bind,source=/var/run/docker.sock")),
    ],
)
def test_sharing_on_purpose_and_other_data_hold_up_nothing(tasks: tuple[Task, ...]) -> None:
    assert START in prepared(*tasks).open


def test_a_start_without_an_answer_counts_as_a_writer() -> None:
    story = Story()
    story.assigned(make_task())
    created = container(Phase.CREATED, task_name="web.1", writes=OLD.writes)
    story.done(Step.PREPARE, created)
    story.assigned(STOPPING, successor())
    story.done(Step.PREPARE, new := container(Phase.CREATED, "t2", "c2"), "t2")
    story.happens(events.StepDeferred("t1", Step.START, "timeout"))
    assert START not in story.open
    assert START in story.happens(events.EngineUp((created, new)))


def test_a_restarted_worker_does_not_overlook_a_container_of_an_unknown_task() -> None:
    story, task = Story(engine=False, confirmed=False), successor()
    task.status.state = TASK_STATE_READY
    story.assigned(task)
    story.happens(events.EngineUp((OLD, container(Phase.CREATED, "t2", "c2"))))
    story.happens(events.HealthChanged("t1", "c1", Health.UNHEALTHY))
    story.confirmed = True
    story.assigned(task)
    assert START not in story.open
    assert START in story.happens(events.ContainerGone("t1", "c1"))

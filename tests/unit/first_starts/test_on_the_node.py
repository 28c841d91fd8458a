"""A node does not end a task with data for a health check that it has never passed."""

import pytest
from swarm_api.objects_pb2 import ImagePort, Sockets, Task
from swarm_api.types_pb2 import Mount
from swarm_manager.core.dispatch.task_part import as_sent
from swarm_worker.core import events
from swarm_worker.core.events import AnonymousVolume, Health, Phase, Step

from tests.unit.worker.story import Story, container, make_task

FAILS = events.HealthChanged("t1", "c1", Health.UNHEALTHY, "no answer")
PASSES = events.HealthChanged("t1", "c1", Health.HEALTHY)
VOLUME = Mount(type=Mount.TYPE_VOLUME, source="data", target="/data")
SHARE = Mount(type=Mount.TYPE_VOLUME, source="data", target="/data", volume_driver_opts={"type": "nfs"})
FOLDER = Mount(type=Mount.TYPE_BIND, source="/srv/db", target="/data")
WRITES_FOLDER = events.VolumesWritten("t1", (), frozenset({"/data"}))


def task_with(*mounts: Mount) -> Task:
    task = make_task()
    task.spec.container.mounts.extend(mounts)
    return task


def writes_image_volume(*, has_data: bool) -> events.VolumesWritten:
    return events.VolumesWritten("t1", (AnonymousVolume("a" * 64, "/data", has_data),), frozenset())


@pytest.mark.parametrize(
    ("mounts", "news", "state"),
    [
        ([VOLUME], [], "starting"),
        ([SHARE], [], "starting"),
        ([FOLDER], [WRITES_FOLDER], "starting"),
        ([], [writes_image_volume(has_data=True)], "starting"),
        ([], [], "failed"),
        ([FOLDER], [], "failed"),
        ([], [writes_image_volume(has_data=False)], "failed"),
        ([Mount(type=Mount.TYPE_VOLUME, source="data", target="/data", read_only=True)], [], "failed"),
        (
            [Mount(type=Mount.TYPE_BIND, source="/srv/db", target="/data", bind_any_node=True)],
            [WRITES_FOLDER],
            "failed",
        ),
    ],
)
def test_only_data_spare_it(mounts: list[Mount], news: list[events.Event], state: str) -> None:
    story = Story().brought_up(task_with(*mounts), Health.STARTING)
    for event in (*news, FAILS):
        story.happens(event)
    assert story.states[-1] == state


def test_it_joins_when_it_passes_and_is_like_any_other_from_then_on() -> None:
    story = Story().brought_up(task_with(VOLUME), Health.STARTING)
    assert story.happens(FAILS) == []
    assert story.last.unready
    story.happens(PASSES)
    assert story.states[-1] == "running"
    assert not story.last.unready
    story.happens(FAILS)
    assert story.last.unhealthy


def test_a_daemon_that_starts_again_spares_one_that_recovers_in_the_folder_of_its_slot() -> None:
    saved = task_with(FOLDER)
    saved.data.add(name="/srv/db", id="1")
    story = Story(engine=False)
    story.assigned(saved)
    assert story.happens(events.EngineUp((container(health=Health.UNHEALTHY),))) == []
    assert story.last.unready


def passed_early(task):
    """Return the story of a task whose first early check has passed, and what the node then wants."""
    story = Story()
    story.assigned(as_sent(task))
    story.happens(events.NodesKnow(task.id))
    story.done(Step.PREPARE, container(Phase.CREATED))
    story.done(Step.START, container(health=Health.STARTING, usual_first_check_ms=15_000))
    return story, story.happens(PASSES)


@pytest.mark.parametrize(
    "sign", [{"endpoint": {"ports": [{"target_port": 80}]}}, {"proof": {"before": {"ports": [80]}}}]
)
@pytest.mark.parametrize("listens", [True, False])
def test_an_early_pass_of_a_server_counts_when_it_listens_or_at_the_usual_time(sign, listens):
    task = make_task()
    task.MergeFrom(Task(**sign))
    story, (timer,) = passed_early(task)
    story.happens(events.PortsFound("t1", ImagePort(), Sockets()))
    assert (story.states[-1], timer.delay_s) == ("starting", 15)
    opens = events.PortsFound("t1", ImagePort(), Sockets(ports=[80]))
    story.happens(opens if listens else events.TimerFired("t1", timer.number))
    assert story.states[-1] == "running"


def states_as_ports_open(sign, *ports):
    """Return the state of a task that has passed early, after each of the ports has opened."""
    task = make_task()
    task.MergeFrom(Task(**sign))
    story, _ = passed_early(task)
    states = []
    for count in range(1, len(ports) + 1):
        story.happens(events.PortsFound("t1", ImagePort(), Sockets(ports=sorted(ports[:count]))))
        states.append(story.states[-1])
    return states


@pytest.mark.parametrize(
    "sign",
    [
        {"endpoint": {"ports": [{"target_port": 80}]}},
        {"proof": {"before": {"ports": [80, 9100]}, "named_before": [80]}},
        {"proof": {"before": {"ports": [80, 9100], "reached_ports": [80]}}},
    ],
    ids=["published", "routed", "reached by its name"],
)
def test_an_early_pass_waits_for_the_port_of_the_clients_if_another_opens_first(sign):
    assert states_as_ports_open(sign, 9100, 80) == ["starting", "running"]


@pytest.mark.parametrize(
    "sign",
    [
        {
            "endpoint": {"ports": [{"target_port": 80}, {"target_port": 443}]},
            "proof": {"before": {"ports": [80]}, "named_before": [80, 443]},
        },
        {"proof": {"before": {"ports": [80, 40000], "reached_ports": [80, 40000]}}},
        {"endpoint": {"ports": [{"target_port": 80}, {"target_port": 443}]}, "ends_outage": True},
    ],
    ids=["never listened on", "random", "no other task serves"],
)
def test_an_early_pass_does_not_wait_for_a_port_that_no_client_needs(sign):
    assert states_as_ports_open(sign, 80) == ["running"]


def test_an_early_pass_of_a_program_without_ports_counts_at_once():
    story, _ = passed_early(make_task())
    assert story.states[-1] == "running"

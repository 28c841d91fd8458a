"""A lost replica starts empty on another node only when that is safe, and says what it waits for."""

import pytest
from swarm_api.objects_pb2 import Volume
from swarm_api.types_pb2 import NODE_AVAILABILITY_MAINTENANCE
from swarm_manager.core.events.volumes import events_of_volume
from swarm_manager.core.orchestrate.disconnects import presume_stopped
from swarm_manager.core.orchestrate.lost_copies import restored
from swarm_manager.core.schedule.copies import Copy
from swarm_manager.core.state.times import timestamp

from tests.data_safety.project import Entry
from tests.data_safety.replica_run import ReplicaRun
from tests.data_safety.run import parse, seeded_run


@pytest.fixture
def run():
    with seeded_run(0, ReplicaRun) as started:
        yield started


def take(run, steps):
    for step in parse(steps):
        run.take(step)


def moves(run):
    return sorted(" ".join(host.name for host in homes) for homes in run.world.homes.values() if len(homes) > 1)


def reasons(run):
    return " ".join(task.status.err for task in run.remedies.waiting())


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("replicate 2 1; cut n1; wait 31", ["n1 n3"]),
        ("replicate 3 1; node-rm n1", ["n1 n4"]),
        ("replicate 5 2; cut n1; cut n2; wait 31", ["n1 n6", "n2 n7"]),
        ("replicate 3 0; cut n1; wait 31; add-host n4", ["n1 n4"]),
        ("replicate 3 1; cut n1; cut n2; wait 31; heal n2", ["n1 n4"]),
        ("replicate 2 1; cut n1; wait 31; heal n1; cut n2; wait 31; clean n1", ["n1 n3", "n2 n1"]),
    ],
)
def test_a_lost_replica_starts_elsewhere(run, steps, expected):
    take(run, steps)
    assert moves(run) == expected
    run.recover()


@pytest.mark.parametrize(
    ("steps", "reason"),
    [
        ("replicate 3 1; cut n1; wait 15", "Is due to start empty on another node at "),
        ("replicate 1 2; cut n1; wait 31", "the last copy"),
        ("replicate 1 2; cut n1; wait 1; resize 2; wait 31", "the last copy"),
        ("replicate 3 2; cut n1; cut n2; wait 31", "Too few replicas are ready: 1 of 3."),
        ("replicate 3 1; cut n1; drain n2; wait 31", "Replica 2 is not ready."),
        ("replicate 3 0; cut n1; wait 31", "the data of another replica"),
        ("replicate 3 1; drain n1; sleep", "node activate"),
    ],
)
def test_it_keeps_its_copy_and_says_why(run, steps, reason):
    take(run, steps)
    assert reason in reasons(run)
    run.recover()
    assert moves(run) == []


def test_replicas_that_died_unnoticed_do_not_count(run):
    take(run, "replicate 2 1; cut n1")
    run.world.hosts["n2"].is_cut = True
    take(run, "wait 31 +30")
    assert "confirmed that they run" in reasons(run)
    assert moves(run) == []


def test_it_waits_until_a_cut_off_task_has_stopped(run):
    take(run, "replicate 2 1")
    run.spec.task.on_disconnect = run.spec.task.ON_DISCONNECT_STOP
    run.spec.max_unavailable = 1
    take(run, "new-image; cut n1; wait 31")
    assert reasons(run).count("may still run there") == 1
    assert moves(run) == []
    run.world.commit(presume_stopped(run.world.snapshot, lambda _: 1860, run.world.now))
    take(run, "wait 0")
    assert moves(run) == ["n1 n3"]


def test_a_node_in_maintenance_is_waited_for(run):
    take(run, "replicate 2 1")
    for recreation in run.spec.recreations:
        recreation.after.FromSeconds(1)
    run.apply()
    run.world.set_availability(run.world.hosts["n1"].node_id, NODE_AVAILABILITY_MAINTENANCE)
    take(run, "cut n1; wait 1")
    assert moves(run) == []


@pytest.mark.parametrize("read_only", [False, True])
def test_another_writer_keeps_the_copy(run, read_only):
    take(run, "replicate 2 1")
    guest = Entry("app").spec()
    guest.task.placement.constraints.append("node.hostname==n1")
    for mount in run.spec.task.container.mounts:
        guest.task.container.mounts.add(type=mount.type, source=mount.source, target=mount.target, read_only=read_only)
    run.apply(guest)
    take(run, "wait 1; cut n1; wait 31")
    assert moves(run) == (["n1 n3"] if read_only else [])


@pytest.mark.parametrize("committed", [1, 2])
@pytest.mark.parametrize("then", ["wait 0", "heal n1"])
def test_a_new_leader_finishes_a_part_of_the_plan(run, committed, then):
    take(run, "replicate 2 1; cut n1; wait 31 +0")
    while not any(task.status.roll_call_ns for task in run.world.snapshot.tasks.values()):
        assert not run.world.advance(1)
    take(run, f"failover {committed} +0; {then}")
    run.recover()
    assert moves(run) == ["n1 n3"]


def test_an_event_names_both_nodes(run):
    take(run, "replicate 2 1; cut n1; wait 31 +0")
    before = run.world.snapshot
    while run.world.snapshot.volumes == before.volumes:
        assert not run.world.advance(1)
    volume = next(iter(run.world.snapshot.volumes.values()))
    (event,) = events_of_volume(before, before.volumes[volume.id], volume)
    assert event.reason == "recreated empty on n3; the copy on n1 is given up"


def test_a_restore_on_another_node_is_no_recreation(run):
    old = Volume(displaced=[{"users": ["db/2"]}], data=[Copy(node_id="n1", state=Copy.STATE_PRESENT)])
    new = restored(old, "n2", "n1", timestamp(1))
    new.data[0].state = Copy.STATE_PLANNED
    assert not list(events_of_volume(run.world.snapshot, old, new))

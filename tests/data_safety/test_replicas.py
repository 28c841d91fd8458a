"""A lost replica starts empty on another node only when that is safe, and says what it waits for."""

from dataclasses import replace
from unittest.mock import patch

import pytest
from swarm_api.control_pb2 import DeleteVolumesRequest, RemoveStackRequest, ServiceProgress
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Volume
from swarm_api.types_pb2 import NODE_AVAILABILITY_MAINTENANCE
from swarm_manager.core.backups.doubts import has_other_data
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.runs import current_series
from swarm_manager.core.data.copies import Copy
from swarm_manager.core.events.volumes import events_of_volume
from swarm_manager.core.orchestrate.slots.disconnects import presume_stopped
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.orchestrate.volumes.lost_copies import restored
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS, timestamp

from tests.data_safety.project import STACK, Entry
from tests.data_safety.replica_run import VOLUMES, ReplicaRun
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


def test_no_sentence_of_its_reason_is_said_twice(run):
    take(run, "replicate 3 0; cut n1; wait 31")
    sentences = reasons(run).split(". ")
    assert len(sentences) == len(set(sentences)) > 1


@pytest.mark.parametrize("spare_nodes", [0, 1])
def test_a_replica_that_comes_back_by_itself_gets_no_advice_to_restore(run, spare_nodes):
    take(run, f"replicate 3 {spare_nodes}; cut n1; wait 15")
    said = reasons(run)
    assert "Its data are on n1, which is down." in said
    assert "swarm-cli" not in said
    assert said.count("No suitable node") <= 1


def test_replicas_that_died_unnoticed_do_not_count(run):
    take(run, "replicate 2 1; cut n1")
    run.world.hosts["n2"].is_cut = True
    take(run, "wait 31 +30")
    assert "confirmed that they run" in reasons(run)
    assert moves(run) == []


def test_a_machine_that_joins_again_is_asked_for_its_copy_first(run):
    take(run, "replicate 3 0; node-rm n1")
    with patch.object(run.world, "leader_work", lambda: ()):  # the search for data is slower than the roll call
        take(run, "join n1; wait 60")
        assert "a node that has just joined (n1)" in reasons(run)
    run.recover()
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


@pytest.mark.parametrize(
    ("steps", "fails"),
    [
        ("replicate 3 1; node-rm n1", False),
        ("replicate 3 0; node-rm n1", False),
        ("replicate 1 2; node-rm n1", True),
        ("replicate 3 0; node-rm n1; node-rm n2", True),
    ],
)
def test_a_deploy_fails_only_if_the_replica_cannot_be_recreated(run, steps, fails):
    take(run, f"{steps} +0")
    (service_id,) = run.world.snapshot.services
    verdicts = set()
    while not run.world.advance(1):
        verdicts.add(progress(run.world.snapshot, service_id, run.world.now_ns + 3600 * SECOND_NS).verdict)
    assert (ServiceProgress.VERDICT_FAILED in verdicts) == fails


def delete_all(run):
    run._manager.request(RemoveStackRequest(id=STACK))
    run._manager.request(DeleteVolumesRequest(volumes=VOLUMES, force=True))
    run.world.copies.clear()
    run.world.homes.clear()
    take(run, "wait 1")


def test_the_old_copy_goes_with_its_volume(run):
    take(run, "replicate 2 1; cut n1; wait 31; heal n1")
    delete_all(run)
    assert not any(host.disk for host in run.world.hosts.values())


def test_the_old_copy_stays_if_no_newer_one_is_in_reach(run):
    take(run, "replicate 2 1; cut n1; wait 31; heal n1; cut n2; cut n3")
    delete_all(run)
    assert set(run.world.hosts["n1"].disk) == set(VOLUMES)


def test_down_names_an_old_copy_that_it_cannot_delete(run):
    take(run, "replicate 2 1; cut n1; wait 31")
    for volume in map(copy_of, run.world.snapshot.volumes.values()):
        volume.spec.annotations.labels[STACK_LABEL] = STACK
        run.world.put(volume)
    removed = run._manager.request(RemoveStackRequest(id=STACK, remove_volumes=True))
    assert "A given-up copy of data stays on n1" in " ".join(removed.warnings)


def first_copy(run):
    return next(covered for covered in covered_copies(run.world.snapshot) if covered.copy.users[0].endswith("/1"))


def backed_up(run):
    series = current_series(run.world.snapshot, first_copy(run), "series", 0)
    series.records.add(taken_s=run.world.now_ns // SECOND_NS)
    return series


def is_doubted(run, series):
    covered = replace(first_copy(run), series=series)
    return has_other_data(current_series(run.world.snapshot, covered, "", 0), covered.mark)


def test_backups_of_the_new_copy_are_good_once_its_replica_is_ready(run):
    run.replicate("2", "1")
    run.spec.task.container.healthcheck.readiness = True
    take(run, "new-image; wait 1")
    series = backed_up(run)
    take(run, "cut n1; wait 31; unhealthy n3")
    assert is_doubted(run, series)
    take(run, "ready n3")
    assert not is_doubted(run, series)
    series.run.SetInParent()  # it may have begun earlier
    assert is_doubted(run, series)


def test_backups_are_doubtful_if_all_replicas_began_again(run):
    take(run, "replicate 2 1; wait 1")
    series = backed_up(run)
    delete_all(run)
    take(run, "apply")
    assert is_doubted(run, series)

"""The cluster clock, read by managers whose own clocks are wrong."""

import itertools
import math
from pathlib import Path

import pytest
from google.protobuf.descriptor import Descriptor
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api import follow_state_pb2, objects_pb2, types_pb2
from swarm_api.control_pb2 import ListTasksResponse, WatchEvent, WatchMessage
from swarm_api.objects_pb2 import Node, Object, Service, Task
from swarm_manager.core.cluster.warnings import cluster_warnings, node_warnings
from swarm_manager.core.state.codec import dump, load
from swarm_manager.core.state.shown_times import CLUSTER_TIMES, show
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, after_rest
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.store.cluster_clock import ClusterClock

from tests.unit.manager.stores import node
from tests.unit.manager.test_store import creation, service, started

HOUR_NS = 3600 * SECOND_NS
BEGIN_NS = 1_800_000_000 * SECOND_NS

#: Times of wall clocks: of certificates, backups, schedules, and what else is not stamped with `store.clock`.
WALL_TIMES = {
    "CaRotation.started_at",
    "Cluster.oidc_logins_recorded_since",
    "JoinTokens.ends_at",
    "LimitedToken.created_at",
    "LimitedToken.ends_at",
    "MachineCopy.seen_at",
    "Node.certificate_ends",
    "OidcIdentity.last_login_at",
    "Restoration.taken_at",
    "ScheduledRun.scheduled_at",
    "ScheduleStatus.left_out_after",
    "ScheduleStatus.left_out_before",
    "ScheduleStatus.next_run_at",
    "ScheduleStatus.used_until",
    "UserCertificate.ends_at",
    "UserCertificate.session_ends_at",
    "UserCertificate.issued_at",
    "UserCertificate.revoked_at",
}


class Machine:
    """A machine's clocks."""

    def __init__(self, error_ns: int = 0) -> None:
        self.up_ns = 5 * SECOND_NS
        self.error_ns = error_ns
        self.clock = ClusterClock(lambda: self.up_ns, lambda: BEGIN_NS + self.up_ns + self.error_ns)


def state(clock_ns: int, wall_ahead_ns: int = 0) -> Snapshot:
    txn = Transaction(Snapshot())
    txn.clock_ns, txn.wall_ahead_ns = clock_ns, wall_ahead_ns
    return txn.snapshot(1)


def test_a_new_leader_goes_on_from_the_last_entry() -> None:
    machine = Machine(error_ns=-HOUR_NS)
    machine.clock.follow(state(BEGIN_NS))
    machine.up_ns += 10 * SECOND_NS
    machine.clock.lead(state(BEGIN_NS), rested=False)
    assert abs(machine.clock.read().now_ns - BEGIN_NS - 10 * SECOND_NS) <= SECOND_NS // 10
    before = machine.clock.read()
    machine.error_ns += HOUR_NS
    assert machine.clock.read().now_ns == before.now_ns
    assert machine.clock.read().wall_ahead_ns == before.wall_ahead_ns + HOUR_NS


def test_it_approaches_the_leaders_wall_clock_without_going_back() -> None:
    machine = Machine()
    machine.clock.lead(state(0), rested=True)
    machine.error_ns = -3 * SECOND_NS
    readings = []
    for _ in range(400):
        machine.up_ns += SECOND_NS
        readings.append(machine.clock.read())
    assert all(later.now_ns > earlier.now_ns for earlier, later in itertools.pairwise(readings))
    assert readings[-1].wall_ahead_ns == 0


@pytest.mark.parametrize(
    ("passed_ns", "counted_ns"), [(HOUR_NS, HOUR_NS), (-HOUR_NS, 0), (0, 0), (10_000 * 24 * HOUR_NS, 0)]
)
def test_a_time_without_managers_counts_when_it_is_plausible(passed_ns: int, counted_ns: int) -> None:
    assert after_rest(BEGIN_NS, 7 * HOUR_NS, BEGIN_NS + 7 * HOUR_NS + passed_ns) == BEGIN_NS + counted_ns


def test_a_snapshot_keeps_the_clock_and_one_from_before_has_that_of_its_last_change() -> None:
    kept = load(b"".join(dump(state(BEGIN_NS, -7))))
    assert (kept.clock_ns, kept.wall_ahead_ns) == (BEGIN_NS, -7)
    txn = Transaction(Snapshot())
    old = Service(id="s1")
    old.meta.updated_at.FromNanoseconds(BEGIN_NS)
    txn.put(objects_pb2.OBJECT_KIND_SERVICE, old)
    assert load(b"".join(dump(txn.snapshot(1)))).clock_ns == BEGIN_NS


async def test_entries_never_go_back_and_a_restart_counts_the_time_off(tmp_path: Path) -> None:
    async with started(tmp_path) as store:
        times = []
        for number in range(3):
            edit = creation(service(f"s{number}"))
            edit.change_set.proposed_at.FromSeconds(number)  # whatever the proposer wrote
            await store.propose(edit.change_set)
            times.append(store.snapshot.clock_ns)
        assert times == sorted(times)
    async with started(tmp_path) as store:
        assert store.clock.read().now_ns > times[-1]
        assert abs(store.clock.read().wall_ahead_ns) < SECOND_NS


# What people see of it


def test_a_step_and_clocks_that_differ_are_reported() -> None:
    machine = Machine()
    machine.clock.lead(state(0), rested=True)
    assert machine.clock.new_step() is None
    assert cluster_warnings(Snapshot(), [], 0, machine.clock.problems) == []
    machine.error_ns = -HOUR_NS
    assert machine.clock.new_step() is not None
    assert machine.clock.new_step() is None
    machine.up_ns += 600 * SECOND_NS
    (text,) = cluster_warnings(Snapshot(), [], 0, machine.clock.problems)
    assert text.startswith("The leading manager's clock went back by 60 minutes 10 minutes ago")
    machine.up_ns += HOUR_NS
    assert cluster_warnings(Snapshot(), [], 0, machine.clock.problems) == []


def test_a_new_leader_whose_clock_differs_is_reported() -> None:
    machine = Machine(error_ns=HOUR_NS)
    before = state(BEGIN_NS + machine.up_ns)
    machine.clock.follow(before)
    machine.clock.lead(before, rested=False)
    step = machine.clock.new_step()
    assert step is not None and step.forward_s == 3600


@pytest.mark.parametrize(("late_s", "is_reported"), [(5, False), (3600, True)])
def test_an_entry_that_was_applied_late_is_not_blamed_on_the_clock(late_s, is_reported):
    machine = Machine()
    before = state(BEGIN_NS + machine.up_ns - late_s * SECOND_NS)
    machine.clock.follow(before)
    machine.clock.lead(before, rested=False)
    assert (machine.clock.new_step() is not None) == is_reported
    machine.error_ns += 5 * SECOND_NS
    assert machine.clock.new_step() is not None


def test_a_node_whose_clock_differs_is_reported_but_not_one_whose_message_came_late() -> None:
    machine = Machine()
    txn = Transaction(Snapshot())
    for name in ("n1", "n2"):
        txn.put(objects_pb2.OBJECT_KIND_NODE, node(name))
    now_ns = BEGIN_NS + machine.up_ns
    for late_s in (9, 0, 9):
        machine.clock.compare("n1", now_ns - late_s * SECOND_NS, max_age_s=late_s + 1)
        machine.clock.compare("n2", now_ns + (40 - late_s) * SECOND_NS, max_age_s=late_s + 1)
    found = node_warnings(txn.snapshot(1), [], 0, machine.clock.problems)
    assert list(found) == ["n2"]
    assert found["n2"].startswith("Its clock is 31 seconds ahead of the leading manager's")


@pytest.mark.parametrize(("max_age_s", "expected"), [(math.inf, {}), (7, {}), (1, {"n1": -6})])
def test_a_clock_is_behind_only_if_no_delay_explains_it(max_age_s, expected):
    machine = Machine()
    for _ in range(5):
        machine.clock.compare("n1", BEGIN_NS + machine.up_ns - 6 * SECOND_NS, max_age_s)
        assert machine.clock.problems.nodes_ahead_s == expected


def test_every_time_in_the_state_is_known_to_be_of_one_clock_or_the_other() -> None:
    def times(kind: Descriptor) -> set[str]:
        fields = [field for field in kind.fields if field.message_type is Timestamp.DESCRIPTOR]
        return {f"{kind.name}.{field.name}" for field in fields}

    files = (follow_state_pb2.DESCRIPTOR, objects_pb2.DESCRIPTOR, types_pb2.DESCRIPTOR)
    found = {name for file in files for kind in file.message_types_by_name.values() for name in times(kind)}
    known = (CLUSTER_TIMES | WALL_TIMES) - {
        "WatchMessage.at",
        "ClusterRow.stale_since",
        "Problem.since",
        "TaskRow.since",
    }
    assert found == known, "add a new time to WALL_TIMES here, or to CLUSTER_TIMES if it is stamped with `store.clock`"


def test_times_are_shown_as_the_wall_clock_has_them() -> None:
    task = Task(id="t1")
    task.meta.created_at.FromSeconds(100)
    task.status.states.add().since.FromSeconds(200)
    listed = ListTasksResponse(tasks=[task])
    show(listed, HOUR_NS)
    assert listed.tasks[0].meta.created_at.seconds == 3700
    assert listed.tasks[0].status.states[0].since.seconds == 3800
    assert not listed.tasks[0].meta.HasField("updated_at")
    certified = Node(id="n1")
    certified.certificate_ends.FromSeconds(5)
    certified.status.since.FromSeconds(5)
    watched = WatchMessage(events=[WatchEvent(object=Object(node=certified))])
    watched.at.FromSeconds(6)
    show(watched, -5 * SECOND_NS)
    shown = watched.events[0].object.node
    assert (watched.at.seconds, shown.status.since.seconds, shown.certificate_ends.seconds) == (1, 0, 5)
    assert certified.status.since.seconds == 5

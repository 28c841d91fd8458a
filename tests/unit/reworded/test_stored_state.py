"""Decisions on the stored state read its fields, whatever its sentences say."""

import pytest
from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_manager.core.backups import checks
from swarm_manager.core.backups.cancelling import cancel
from swarm_manager.core.backups.unattended import end_test
from swarm_manager.core.backups.verdict import RESTORE_FAILED, verdict_of
from swarm_manager.core.cluster import absence
from swarm_manager.core.cluster.mass_silence import HOLD_S
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import is_held
from swarm_manager.time_zones import zone_of

from tests.unit.core.simulated import SimulatedCluster, service_spec
from tests.unit.manager.stores import furnished

REWORDED = "Other words."
DAY_S = 86400
TARGET = BackupTarget(id="t", spec={"annotations": {"name": "offsite"}})


def held_cluster():
    cluster = SimulatedCluster("n1")
    cluster.commit(absence.silent(cluster.snapshot, cluster.snapshot.nodes["n1"], cluster.now, is_one_of_many=True))
    return cluster


def reword_node(cluster):
    node = copy_of(cluster.snapshot.nodes["n1"])
    node.status.message = REWORDED
    cluster.put(node)


def test_a_node_is_held_until_its_time_is_over():
    cluster = held_cluster()
    reword_node(cluster)
    assert is_held(cluster.snapshot.nodes["n1"])
    cluster.now_ns += int(HOLD_S + 1) * 10**9
    cluster.commit(absence.overdue(cluster.snapshot, cluster.snapshot.nodes["n1"], cluster.now))
    assert not is_held(cluster.snapshot.nodes["n1"])
    assert cluster.snapshot.nodes["n1"].status.message == "It sends no heartbeats."


def test_a_hold_ends_with_the_return_of_its_node():
    cluster = held_cluster()
    cluster.connect("n1")
    cluster.commit(absence.announced(cluster.snapshot, "n1", cluster.now))
    assert not is_held(cluster.snapshot.nodes["n1"])


def faults_of(series):
    return [fault.kind for fault in verdict_of(furnished().snapshot, series, None, DAY_S, zone_of).faults]


def test_a_cancelled_restore_is_no_fault():
    series = BackupSeries(restore={"id": "r", "phase": BackupRestore.PHASE_COPYING})
    assert cancel(series, ["r"], DAY_S)
    series.restore.message = REWORDED
    assert RESTORE_FAILED not in faults_of(series)


def checked_series():
    series = BackupSeries(records=[BackupRecord(snapshot_id="1", target_id="t", size_bytes=2**31)])
    plan = checks.series_plan(series, TARGET, DAY_S)
    checks.note_series_check(series, furnished(TARGET).snapshot, {"t": checks.Inspection()}, DAY_S)
    checks.note_reading(series.check, [plan])
    return series


def is_check_due(series):
    return checks.is_check_due(series, [TARGET], DAY_S + 9)


def cancelled_test():
    series = checked_series()
    series.test.id = "t"
    assert cancel(series, ["t"], DAY_S + 1)
    series.test.error = REWORDED
    return series


def test_a_cancelled_test_causes_no_check_but_the_next_failure_does():
    series = cancelled_test()
    assert not is_check_due(series)
    end_test(series, DAY_S + 1, "It does not load.")
    assert is_check_due(series)


@pytest.mark.parametrize("is_damage", [True, False])
def test_damage_that_a_backup_or_a_prune_met_is_looked_into(is_damage):
    series = checked_series()
    series.MergeFrom(BackupSeries(last={"ended_s": DAY_S + 1, "error": REWORDED, "met_damage": is_damage}))
    assert is_check_due(series) == is_damage
    series.prune_error, series.prune_met_damage = REWORDED, is_damage
    assert (checks.series_plan(series, TARGET, DAY_S + 9).part == checks.ALL_DATA) == is_damage


def test_the_damage_of_a_prune_ends_with_its_error():
    series = checked_series()
    series.prune_met_damage = True
    assert checks.series_plan(series, TARGET, DAY_S + 9).part != checks.ALL_DATA


def test_the_wait_for_a_silent_node_is_no_problem_in_any_words():
    cluster = SimulatedCluster("n1", "n2")
    spec = service_spec("mail", replicas=2)
    spec.task.on_disconnect = spec.task.ON_DISCONNECT_STOP
    service_id = cluster.create(spec)
    cluster.run(20)
    cluster.lose("n2")
    cluster.run(30)
    (waiting,) = (copy_of(task) for task in cluster.wanted("mail") if task.status.err)
    waiting.status.err = REWORDED
    cluster.put(waiting)
    picture = next_picture(Picture(), Moment(cluster.snapshot, now_ns=cluster.now_ns))
    assert [finding.problem.kind for finding in picture.findings if finding.problem.service_id == service_id] == []

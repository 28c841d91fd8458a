"""How much a check of a repository reads, and what its result does to the records."""

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_manager.core.backups.cancelling import cancel
from swarm_manager.core.backups.checks import Inspection, is_check_due, note_reading, note_series_check, series_plan
from swarm_manager.leader.repository_upkeep import RepositoryUpkeep

from tests.unit.manager.stores import furnished

DAY_S = 86400
TARGET = BackupTarget(id="t", spec={"annotations": {"name": "offsite"}})
OLD, NEW = (BackupRecord(snapshot_id=str(at), target_id="t", taken_s=at, ended_s=at, size_bytes=2**31) for at in (1, 2))


def check(series, now_s, **found):
    store = furnished()
    store.put(TARGET)
    plan = series_plan(series, TARGET, now_s)
    note_series_check(series, store.snapshot, {"t": Inspection(**found)}, now_s)
    note_reading(series.check, [plan])
    assert not is_check_due(series, [TARGET], now_s)
    return plan


def test_one_part_is_read_each_day_and_all_after_a_failed_test():
    series = BackupSeries(records=[NEW])
    parts = [check(series, half_days * DAY_S // 2).part for half_days in range(2, 11)]
    assert parts == ["1/4", "", "2/4", "", "3/4", "", "4/4", "", "1/4"]
    series.test.error = "It is damaged."
    series.test.ended_s = 5 * DAY_S + 1
    assert is_check_due(series, [TARGET], series.test.ended_s)
    assert check(series, series.test.ended_s).part == "1/1"


def test_a_damaged_backup_gives_way_to_the_one_it_pushed_out():
    series = BackupSeries(records=[NEW], expired=[OLD])
    check(series, DAY_S, lost=frozenset("2"), is_damaged=True)
    assert (series.records, series.lost, series.expired) == ([OLD], [NEW], [])


def test_changed_bytes_are_remembered_while_the_target_is_down():
    series = BackupSeries(records=[OLD, NEW])
    check(series, DAY_S, lost=frozenset("1"), is_damaged=True, has_bad_data=True)
    check(series, 2 * DAY_S, obstacle="It cannot be reached.")
    assert (series.records, series.lost) == ([NEW], [OLD])
    assert series_plan(series, TARGET, 3 * DAY_S).has_bad_data


def test_a_cancelled_test_is_no_reason_to_read_everything():
    series = BackupSeries(records=[NEW], test={"id": "t"})
    check(series, DAY_S)
    assert cancel(series, ["t"], DAY_S + 1)
    assert not is_check_due(series, [TARGET], DAY_S + 1)


def test_the_repositories_that_have_waited_longest_are_checked_first():
    waiting = (BackupSeries(id=str(age), records=[NEW], check={"ended_s": DAY_S - age}) for age in range(20))
    upkeep = RepositoryUpkeep(furnished(TARGET, *waiting), None, lambda: DAY_S, 1)
    assert list(upkeep.jobs([])) == ["19", "18", "17"]

"""Neither doubtful backups nor a flood of good ones push out what is protected."""

import pytest
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries, CopyMark
from swarm_api.spec.backups import MAX_KEPT
from swarm_api.specs_pb2 import BackupPolicy
from swarm_manager.core.backups.doubts import follow_copy, has_other_data, mark_of, note_doubts, with_accepted
from swarm_manager.core.backups.retention import staying_ids
from swarm_manager.core.backups.runs import succeed
from swarm_manager.core.data.copies import Copy
from swarm_manager.core.state.times import only_utc

from tests.unit.core.simulated import SimulatedCluster

DAY_S = 86400


def after(records, times_s, min_age_s=0, doubts=()):
    for taken_s in times_s:
        records = [*records, BackupRecord(snapshot_id=str(taken_s), taken_s=taken_s, doubts=doubts)]
        kept = staying_ids(records, BackupPolicy(keep={"last": 1}), min_age_s, only_utc)
        records = [record for record in records if record.snapshot_id in kept]
    return records


def test_a_flood_pushes_out_no_young_backup_and_stays_bounded():
    early = after([], range(0, DAY_S, 3600), 7 * DAY_S)
    flooded = after(early, range(DAY_S, 2 * DAY_S, 60), 7 * DAY_S)
    assert (len(early), flooded[:24]) == (24, early)
    assert len(flooded) < MAX_KEPT
    assert {record.taken_s // 3600 for record in flooded} == set(range(48))
    assert len(after(flooded, [10 * DAY_S], 7 * DAY_S)) == 1


@pytest.mark.parametrize("evidence", ["check", "test"])
def test_nothing_expires_while_newer_backups_may_be_unusable(evidence):
    series = BackupSeries(records=[{"snapshot_id": "old"}], run={"policy": {"keep": {"last": 1}}})
    getattr(series, evidence).error = "It failed."
    succeed(series, BackupRecord(snapshot_id="new", taken_s=DAY_S), only_utc)
    assert [record.snapshot_id for record in series.records] == ["old", "new"]


def test_doubtful_backups_expire_only_each_other():
    good = after([], [1, 2], DAY_S)
    records = after(good, range(DAY_S, 200 * DAY_S, DAY_S), DAY_S, ["It is empty."])
    assert (records[:2], len(records)) == (good, 12)
    assert len(after(records, [201 * DAY_S])) == 11
    assert len(after(records, [240 * DAY_S])) == 1


@pytest.mark.parametrize(
    ("name", "identity", "created_ns", "is_other"),
    [
        pytest.param("data", "b", 1, False, id="moved"),
        pytest.param("data", "b", 2, True, id="given up"),
        pytest.param("/data", "a", 2, False, id="folder recorded again"),
        pytest.param("/data", "b", 1, True, id="folder replaced"),
        pytest.param("/data", "", 1, False, id="folder restored"),
    ],
)
def test_other_data_differ_from_the_same_in_another_place(name, identity, created_ns, is_other):
    baseline = {"copy": {"id": "a", "created_ns": 1}}
    series = BackupSeries(spec={"annotations": {"name": name}}, records=[{}], baseline=baseline)
    assert has_other_data(series, CopyMark(id=identity, created_ns=created_ns)) == is_other


@pytest.mark.parametrize(("created_s", "is_other"), [(50, False), (150, True)])
def test_a_series_without_a_baseline_trusts_only_a_volume_older_than_its_backups(created_s, is_other):
    series, copy = BackupSeries(records=[{"taken_s": 100}]), Copy(created_at={"seconds": created_s})
    follow_copy(series, copy, mark_of(copy))
    assert has_other_data(series, mark_of(copy)) == is_other


@pytest.mark.parametrize(("before", "now", "doubts"), [(4608, 2560, 1), (2560, 2560, 0), (90_000, 50_000, 0)])
def test_the_size_of_an_archive_counts_without_its_frame(before, now, doubts):
    record = BackupRecord(size_bytes=now, copy={})
    note_doubts([BackupSeries(id="s", records=[{"size_bytes": before}])], {"s": record})
    assert len(record.doubts) == doubts


def stored_together(sizes, consistency):
    """Return a cluster with a backup of each of these sizes after one of 900 bytes, and their series."""
    known = {"records": [{"size_bytes": 900}], "run": {"policy": {"consistency": consistency}}}
    group = [BackupSeries(id=name, spec={"annotations": {"name": name}}, **known) for name in sizes]
    records = {name: BackupRecord(snapshot_id=name, size_bytes=sizes[name], moment_id="m", copy={}) for name in sizes}
    note_doubts(group, records)
    cluster = SimulatedCluster()
    for series in group:
        series.records.append(records[series.id])
        cluster.put(series)
    return cluster.snapshot, group


def test_the_backups_of_one_pause_are_doubted_and_accepted_together():
    view, (data, _) = stored_together({"data": 900, "logs": 9}, BackupPolicy.CONSISTENCY_PAUSE)
    assert "doubtful backup of logs" in data.records[-1].doubts[0]
    accepted = with_accepted(view, data, data.records[-1])
    assert [list(series.records[-1].doubts) for series in accepted] == [[], []]


def test_accepting_an_emptied_cache_does_not_accept_emptied_uploads():
    view, (cache, _) = stored_together({"cache": 9, "uploads": 9}, BackupPolicy.CONSISTENCY_LIVE)
    assert [series.id for series in with_accepted(view, cache, cache.records[-1])] == ["cache"]


def test_backups_whose_files_are_missing_for_now_still_cast_doubt():
    series = BackupSeries(id="s", lost=[{"size_bytes": 900}], baseline={"copy": {"created_ns": 1}})
    record = BackupRecord(size_bytes=9, copy={"created_ns": 2})
    note_doubts([series], {"s": record})
    assert len(record.doubts) == 2


def test_doubtful_backups_do_not_use_up_the_protection_of_young_good_ones():
    doubtful = [BackupRecord(snapshot_id=str(at), taken_s=at, doubts=["It is empty."]) for at in range(500)]
    records = after(doubtful, [600, 660, 720], 7 * DAY_S)
    assert [record.taken_s for record in records if not record.doubts] == [600, 660, 720]

"""Brings a restored state in line with what has happened since it was copied.

The cluster may have been lost at any moment: work that the state shows as under way has long ended, in a way that no
one knows, and a target may have backups that the state does not.
"""

from collections.abc import Iterable, Iterator

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries, CopyMark
from swarm_api.kinds import Stored, name_of
from swarm_api.objects_pb2 import Volume, VolumeMove
from swarm_api.states import is_moving

from swarm_manager.core.backups.doubts import follow_copy, has_other_data
from swarm_manager.core.backups.policies import Covered, is_restoring, series_named
from swarm_manager.core.backups.restore_places import is_away
from swarm_manager.core.backups.restores import end
from swarm_manager.core.data.copies import Copy, adopt, copy_on
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

_INTERRUPTED = "The cluster's state was restored meanwhile; look at the data before you try again."


def settled(view: View, now_s: int) -> Iterator[Stored]:
    """Yield what changes so that no old work holds up a restore, and each target is read before it is written."""
    for volume in view.volumes.values():
        if (changed := _settled_volume(view, volume)) != volume:
            yield changed
    for series in map(copy_of, view.backup_series.values()):
        series.ClearField("run")
        if series.test.is_default:  # the last result stands
            series.test.id = ""
        elif series.test.id:
            series.ClearField("test")
        if is_restoring(series):
            end(series.restore, now_s, _INTERRUPTED)
        if series != view.backup_series[series.id]:
            yield series
    for target in map(copy_of, view.backup_targets.values()):
        target.is_unread, target.state.error = True, ""
        yield target


def _settled_volume(view: View, volume: Volume) -> Volume:
    changed = copy_of(volume)
    if is_moving(volume):  # either copy may be the good one by now, so neither becomes a leftover
        changed.move.phase, changed.move.message = VolumeMove.PHASE_FAILED, _INTERRUPTED
    for series in series_named(view, name_of(volume)):
        copy = copy_on(changed, series.restore.node_id)
        # The scheduler gives its own planned copies an id. One without waits for a dump, and must not begin empty.
        if copy is not None and copy.state == Copy.STATE_PLANNED and series.restore.loads and not copy.id:
            adopt(copy, copy.node_id)
    return changed


def is_reading_targets(view: View) -> bool:
    """Say whether the cluster may be about to learn of newer backups."""
    return any(target.is_unread and not target.state.error for target in view.backup_targets.values())


def caught_up(own: BackupSeries | None, later: BackupSeries, target_id: str) -> BackupSeries:
    """Return the series with the backups that a later copy of the state has in a target."""
    series = copy_of(own or BackupSeries(id=later.id, spec=later.spec, since_s=later.since_s))
    theirs = [record for record in later.records if record.target_id == target_id]
    known_until_s = max((record.taken_s for record in theirs), default=0)
    ours = [record for record in series.records if record.target_id != target_id or record.taken_s > known_until_s]
    is_behind = _last_good_s(series, target_id) < _last_good_s(later, target_id)
    if is_behind and series.spec.node_id != later.spec.node_id and not series.spec.replicated:
        # The data went on elsewhere, as they do during a rehearsal. Backups of this copy must not replace theirs.
        series.baseline.copy.CopyFrom(CopyMark())
        series.baseline.restore_id = series.restore.id
    set_records(series, [*ours, *theirs])
    kept = {record.snapshot_id for record in theirs}
    for dropped in (series.expired, series.lost):
        for record in [record for record in dropped if record.snapshot_id in kept]:
            dropped.remove(record)
    return series


def is_behind_backups(view: View, covered: Covered) -> bool:
    """Say whether these data are in use although the last good backup is of data that went on elsewhere."""
    if covered.series is None or not covered.series.baseline.HasField("copy") or is_away(view, covered.copy):
        return False
    if covered.series.baseline.copy != CopyMark():  # `caught_up` leaves it empty
        return False
    series = copy_of(covered.series)
    follow_copy(series, covered.copy, covered.mark)  # the leader's loop may not have seen the latest restore
    return has_other_data(series, covered.mark)


def _last_good_s(series: BackupSeries, target_id: str) -> int:
    good = (record for record in series.records if record.target_id == target_id and not record.doubts)
    return max((record.taken_s for record in good), default=0)


def set_records(series: BackupSeries, records: Iterable[BackupRecord]) -> None:
    """Give the series these records, the oldest first."""
    ordered = sorted(map(copy_of, records), key=lambda record: record.taken_s)
    del series.records[:]
    series.records.extend(ordered)

"""Whether a complete backup has the right data.

Theory of operation
    A series has a baseline: the copy and the backup that are known to be right. Only a good backup, an accepted one,
    or the restore of such a one moves it. So a second bad backup is as doubtful as the first.

    Doubts are judged once, and stored in the record. A record without any is good.
"""

from collections.abc import Iterator, Mapping, Sequence

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries, CopyMark
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.kinds import name_of
from swarm_api.spec.written_data import NO_IDENTITY
from swarm_api.text.sizes import size
from swarm_api.types_pb2 import PATH_KIND_SHARED

from swarm_manager.core.backups.databases import dump_stored_with
from swarm_manager.core.data.copies import Copy
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_COLLAPSED_SHARE = 0.5
_EMPTY_ARCHIVE_BYTES = 2560  # would hide that a volume of a few small files was emptied


def mark_of(copy: Copy) -> CopyMark:
    """Return what tells this copy from a later one under the same name."""
    has_own_id = copy.id != NO_IDENTITY and copy.path_kind != PATH_KIND_SHARED  # each node may see another there
    return CopyMark(id=copy.id if has_own_id else "", created_ns=ns(copy.created_at))


def has_other_data(series: BackupSeries, found: CopyMark) -> bool:
    """Say whether the series has good backups, and these are of another copy."""
    known = series.baseline.copy
    if not series.baseline.HasField("copy") or not _good_or_missing(series):
        return False
    if known.id and known.id == found.id:
        return False
    # A move gives a volume another id. Folders are not moved.
    if known.id and found.id and name_of(series).startswith("/"):
        return True
    return known.created_ns != found.created_ns


def note_doubts(group: Sequence[BackupSeries], records: Mapping[str, BackupRecord]) -> None:
    """Add doubts to the new records of one moment, by the ids of their series.

    Data with `stop` or `pause` are good only together. The others were never said to belong together, as a cache and
    uploads do not, so they share only the doubt about their moment.
    """
    for series in group:
        if records[series.id].HasField("copy"):
            record = records[series.id]
            record.doubts.extend([doubt for doubt in _doubts_about(series, record) if doubt not in record.doubts])
    are_bound = any(series.run.policy.consistency for series in group)
    doubted = (series for series in group if records[series.id].doubts)
    doubtful = [series for series in doubted if are_bound or records[series.id].is_torn]
    for record in records.values():
        if doubtful and not record.doubts:
            record.doubts.append(f"It was taken together with a doubtful backup of {name_of(doubtful[0])}.")
            if records[doubtful[0].id].is_torn:
                record.is_torn = True
        if record.doubts and not are_bound:
            record.has_own_doubts = True


def note_torn(record: BackupRecord, why: str) -> None:
    """Doubt a backup that was to be of one moment, if its node has seen files change nonetheless."""
    if record.changed_files or record.vanished_files:
        record.is_torn = True
        record.doubts.append(f"Its files are not of one moment. {why[:MAX_PROBLEM_LENGTH]}".rstrip())


def _doubts_about(series: BackupSeries, record: BackupRecord) -> Iterator[str]:
    """Yield a sentence for each way in which the backup of the series' run differs from what is expected."""
    if has_other_data(series, record.copy):
        yield "It is of other data than the last good backup: they were deleted or given up, and made again."
    needs_dump = series.run.policy.HasField("dump") and not series.run.policy.database_is_guessed
    if needs_dump and not (record.is_dump or record.dump_id):
        yield "It has files in place of a dump, because no task of the service ran."
    if record.dump_id:  # its dump is judged instead, because a database's logs grow and shrink
        return
    expected_bytes = _expected_bytes(series, record)
    frame_bytes = 0 if record.is_dump or expected_bytes <= _EMPTY_ARCHIVE_BYTES else _EMPTY_ARCHIVE_BYTES
    if record.size_bytes - frame_bytes < _COLLAPSED_SHARE * (expected_bytes - frame_bytes):
        yield f"Its size fell from {size(expected_bytes)} to {size(record.size_bytes)}."
    elif record.is_dump and not record.size_bytes:
        yield "The dump is empty."


def restore_warnings(series: BackupSeries, chosen: BackupRecord, at_s: int) -> Iterator[str]:
    """Warn if a restore takes a doubtful backup, or passes over a newer one."""
    newer = series.records[list(series.records).index(chosen) + 1 :]
    skipped = [record for record in newer if not at_s or record.taken_s <= at_s]
    if chosen.doubts:
        yield f"This backup of {name_of(series)} is doubtful. {' '.join(chosen.doubts)}"
    elif skipped and skipped[-1].doubts:
        subject = f"The newer snapshot {skipped[-1].snapshot_id} of {name_of(series)}"
        yield f"{subject} is doubtful, and is restored only if you name it. {' '.join(skipped[-1].doubts)}"
    if chosen.lacks_data:
        yield f"This dump of {name_of(series)} lacks accounts, digits or rows that only the files stored with it have."
    if has_lost_newer(series, chosen, at_s):
        yield f"A newer backup of {name_of(series)} is missing or damaged in its target."


def has_lost_newer(series: BackupSeries, chosen: BackupRecord, at_s: int) -> bool:
    """Say whether a later backup, up to a time or of all, was found missing or damaged."""
    return any(record.taken_s > chosen.taken_s for record in series.lost if not at_s or record.taken_s <= at_s)


def open_doubt(series: BackupSeries) -> BackupRecord | None:
    """Return the latest backup if it is doubtful, unless a good one was restored since."""
    latest = series.records[-1] if series.records else BackupRecord()
    return latest if latest.doubts and latest.snapshot_id != series.baseline.settled_snapshot_id else None


def accept(series: BackupSeries, snapshot_id: str) -> None:
    """Let a recorded backup count as good. If no good one is newer, later backups are compared with it."""
    record = next(record for record in series.records if record.snapshot_id == snapshot_id)
    if record.dump_id and dump_stored_with(series, record):
        accept(series, record.dump_id)  # the two are one backup
    record.ClearField("doubts")
    record.ClearField("is_torn")
    record.ClearField("has_own_doubts")
    if record.HasField("copy") and _good(series)[-1].snapshot_id == snapshot_id:
        series.baseline.copy.CopyFrom(record.copy)
        series.baseline.snapshot_id = snapshot_id
    record.ClearField("copy")


def with_accepted(view: View, series: BackupSeries, record: BackupRecord) -> Iterator[BackupSeries]:
    """Yield the series that change when this backup is accepted, with the others that share its doubts."""
    for other in view.backup_series.values() if record.moment_id else [series]:
        for candidate in other.records:
            shares_doubts = not record.has_own_doubts or (record.is_torn and candidate.is_torn)
            if candidate == record or (shares_doubts and candidate.moment_id == record.moment_id != ""):
                changed = copy_of(other)
                accept(changed, candidate.snapshot_id)
                yield changed


def follow_copy(series: BackupSeries, copy: Copy, mark: CopyMark) -> None:
    """Make the copy the baseline if a good backup was just restored into it, or if the series has no baseline."""
    baseline, restore, good = series.baseline, series.restore, _good(series)
    is_restored = restore.phase == restore.PHASE_DONE and restore.volume == name_of(series)
    if not baseline.HasField("copy"):
        is_newer = not is_restored and _is_newer_volume(series, copy)
        baseline.copy.CopyFrom(CopyMark() if is_newer else mark)
        baseline.restore_id = restore.id if is_restored else ""
    elif is_restored and restore.id != baseline.restore_id:
        baseline.restore_id = restore.id
        if any(record.snapshot_id == restore.snapshot_id for record in good):
            baseline.copy.CopyFrom(mark)
            baseline.snapshot_id = restore.snapshot_id
            baseline.settled_snapshot_id = series.records[-1].snapshot_id


def _is_newer_volume(series: BackupSeries, copy: Copy) -> bool:
    """Say whether the copy was made after the backups of a release without baselines. Folders are recorded late."""
    if not series.records or name_of(series).startswith("/"):
        return False
    return copy.created_at.seconds > series.records[-1].taken_s


def _good(series: BackupSeries) -> list[BackupRecord]:
    return [record for record in series.records if not record.doubts]


def _good_or_missing(series: BackupSeries) -> list[BackupRecord]:
    """Return what a new backup is compared with. Lost ones come back with their files, and it could expire them."""
    return [record for record in (*series.lost, *series.records) if not record.doubts]


def _expected_bytes(series: BackupSeries, record: BackupRecord) -> int:
    """Return the size of the baseline's backup, else of the last good one of the same kind, else 0."""
    alike = [other for other in _good_or_missing(series) if other.is_dump == record.is_dump]
    baseline = (other for other in series.records if other.snapshot_id == series.baseline.snapshot_id)
    baseline_ids = {series.baseline.snapshot_id, *(other.dump_id for other in baseline)}
    chosen = [other for other in alike if other.snapshot_id in baseline_ids] or alike
    return chosen[-1].size_bytes if chosen else 0

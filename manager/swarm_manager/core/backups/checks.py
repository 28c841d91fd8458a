"""When a repository is checked, how much of it is read, and what follows from the result.

A check follows each backup and precedes each deletion. It proves that the recorded snapshots exist and that the target
has all their files. Once a day it also reads a part of the data, each time the next one.

A check deletes nothing. Backups that cannot be restored move to `BackupSeries.lost`, and the check keeps failing until
they are whole again or an admin gives them up. A check that meets an obstacle changes no record, and is soon repeated.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from math import ceil

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget, RepositoryCheck
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.kinds import name_of

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

ALL_DATA = "1/1"
_INTERVAL_S = 86400
_RETRY_S = 300
_PART_BYTES = 512 * 1024 * 1024
_MAX_PARTS = 256  # restic's limit
_WEEKLY_PARTS = 7  # of a repository whose size is not recorded


@dataclass(frozen=True, slots=True)
class CheckPlan:
    """What to look at in one repository."""

    snapshot_ids: frozenset[str] = frozenset()  # these must be whole
    part: str = ""  # the data to read, as N/PARTS; empty: none
    repair: bool = False  # delete the snapshots that are not whole
    has_bad_data: bool = False  # an earlier check found changed bytes, so only reading a snapshot proves it
    judged: frozenset[str] = frozenset()  # the snapshots that were read for that reason
    damaged: frozenset[str] = frozenset()  # those of them that failed


@dataclass(frozen=True, slots=True)
class Inspection:
    """What a check found in one repository."""

    lost: frozenset[str] = frozenset()  # the snapshots that are missing or damaged
    is_damaged: bool = False
    has_bad_data: bool = False
    is_repaired: bool = False  # the lost ones are given up
    obstacle: str = ""  # why it could not finish; then it says nothing else


def known_records(series: BackupSeries) -> list[BackupRecord]:
    """Return all backups that the series may have in its targets."""
    return [*series.expired, *series.lost, *series.records]


def checked_targets(view: View, series: BackupSeries) -> list[BackupTarget]:
    """Return the targets in which this cluster looks after the series' repository."""
    ids = sorted({record.target_id for record in known_records(series)})
    return [target for target in map(view.backup_targets.get, ids) if target and not target.read_only]


def is_check_due(series: BackupSeries, targets: Iterable[BackupTarget], now_s: int) -> bool:
    """Say whether the series' repositories need a check now."""
    check = series.check
    if check.snapshot_id != _latest_id(series) or _has_failed_test(series, now_s):
        return True
    if check.ended_s < series.last.ended_s <= now_s and series.last.met_damage:
        return True
    for target in targets:
        was_updated = check.index < target.state.wanted_index
        if is_wanted(check, target, series.since_s) or (check.error and was_updated):
            return True
    pause_s = _RETRY_S if check.is_incomplete or _is_unproven(check) else _INTERVAL_S
    return not check.ended_s <= now_s < check.ended_s + pause_s


def is_wanted(check: RepositoryCheck, target: BackupTarget, since_s: int = 0) -> bool:
    """Say whether an admin waits for a check of a repository that exists since then."""
    return check.index < target.wanted_check.index and since_s <= target.wanted_check.asked_s


def series_plan(series: BackupSeries, target: BackupTarget, now_s: int) -> CheckPlan:
    """Return what the next check of the series does in one target."""
    records = [record for record in known_records(series) if record.target_id == target.id]
    size_bytes = max(record.size_bytes for record in records) + sum(record.added_bytes for record in records[1:])
    parts = min(ceil(size_bytes / _PART_BYTES) or 1, _MAX_PARTS)
    plan = _plan(series.check, target, parts, now_s, series.since_s)
    prune_met_damage = bool(series.prune_error) and series.prune_met_damage  # the mark may outlive the error
    if (_has_failed_test(series, now_s) or prune_met_damage) and not plan.has_bad_data:
        plan = replace(plan, part=ALL_DATA)
    if plan.has_bad_data and not series.check.is_incomplete:
        earlier = (record for record in records if record.ended_s < series.check.ended_s)
        plan = replace(plan, judged=_ids(earlier), damaged=_ids(series.lost))
    return replace(plan, snapshot_ids=_ids(records))


def state_plan(target: BackupTarget, now_s: int) -> CheckPlan:
    """Return what the next check of the repository with the cluster's state does."""
    plan = _plan(target.check, target, _WEEKLY_PARTS, now_s)
    return replace(plan, snapshot_ids=frozenset(filter(None, [target.state.snapshot_id])))


def image_plan(snapshot_id: str, now_s: int) -> CheckPlan:
    """Return today's check of a stored image. It repairs, as nothing is lost while a node has the image."""
    part = f"{now_s // _INTERVAL_S % _WEEKLY_PARTS + 1}/{_WEEKLY_PARTS}"
    return CheckPlan(frozenset([snapshot_id]), part, repair=True)


def note_check(
    check: RepositoryCheck, view: View, found: Mapping[str, Inspection], now_s: int, recorded: Iterable[str]
) -> None:
    """Store the result of a check that began at `view`. `found` is by target; `recorded` snapshots must be there."""
    needed, was_unproven = frozenset(recorded), _is_unproven(check)
    errors = (_error(name_of(view.backup_targets[key]), inspection, needed) for key, inspection in found.items())
    check.error = next(filter(None, errors), "")[:MAX_PROBLEM_LENGTH]
    check.ended_s = now_s
    check.index = view.index
    check.is_incomplete = any(inspection.obstacle for inspection in found.values())
    unknown = [key for key in check.bad_data_in if key in found and found[key].obstacle]
    check.bad_data_in[:] = unknown + [key for key, inspection in found.items() if inspection.has_bad_data]
    stays_unproven = was_unproven and bool(unknown)
    check.proven_index = check.index if check.bad_data_in and not stays_unproven else 0


def note_reading(check: RepositoryCheck, plans: Iterable[CheckPlan]) -> None:
    """Go on to the next part of the data, if the check that was just noted has read one."""
    if any(plan.part for plan in plans) and not check.is_incomplete:
        check.read_s = check.ended_s
        check.reads += 1


def note_series_check(series: BackupSeries, view: View, found: Mapping[str, Inspection], now_s: int) -> None:
    """Store the result, and sort the series' records by whether they can be restored."""
    note_check(series.check, view, found, now_s, _ids((*series.records, *series.lost)))
    for target_id, inspection in found.items():
        if not inspection.obstacle:
            _sort_records(series, target_id, inspection)
    series.check.snapshot_id = _latest_id(series)


def _plan(check: RepositoryCheck, target: BackupTarget, parts: int, now_s: int, since_s: int = 0) -> CheckPlan:
    if is_wanted(check, target, since_s):
        return CheckPlan(part=ALL_DATA, repair=target.wanted_check.repair)
    if target.id in check.bad_data_in:
        return CheckPlan(part=ALL_DATA) if _is_unproven(check) else CheckPlan(has_bad_data=True)
    if check.read_s // _INTERVAL_S == now_s // _INTERVAL_S:
        return CheckPlan()
    return CheckPlan(part=f"{check.reads % parts + 1}/{parts}")


def _is_unproven(check: RepositoryCheck) -> bool:
    """Say whether the finding of changed bytes is one of 0.4, which may have met only an obstacle."""
    return bool(check.bad_data_in) and check.proven_index != check.index


def _sort_records(series: BackupSeries, target_id: str, found: Inspection) -> None:
    def take(field: str) -> list[BackupRecord]:
        records = list(map(copy_of, getattr(series, field)))
        del getattr(series, field)[:]
        getattr(series, field).extend(record for record in records if record.target_id != target_id)
        return [record for record in records if record.target_id == target_id]

    kept = take("lost") + take("records")
    lost = [record for record in kept if record.snapshot_id in found.lost]
    if lost:  # what they have pushed out may be all that is left
        latest_s = max(record.taken_s for record in kept)
        for record in take("expired"):
            is_useful = record.snapshot_id not in found.lost and record.taken_s <= latest_s
            (series.records if is_useful else series.expired).append(record)
    if not found.is_repaired:
        series.lost.extend(lost)
    series.records.extend(record for record in kept if record.snapshot_id not in found.lost)
    series.records.sort(key=lambda record: record.ended_s)


def _error(target: str, found: Inspection, needed: frozenset[str]) -> str:
    lost = len(found.lost & needed)
    if found.obstacle or found.is_repaired or not (lost or found.is_damaged):
        return found.obstacle
    what = "is damaged" if found.is_damaged else "lacks snapshots"
    if lost:
        what += f", and {lost} of its backups cannot be restored"
    return (
        f"The repository in {target} {what}; put its files back and run 'swarm-cli backups target check {target}', or "
        "add --repair to give up what is lost."
    )


def _has_failed_test(series: BackupSeries, now_s: int) -> bool:
    was_cancelled = 0 < series.test.cancelled_s == series.test.ended_s
    has_failed = bool(series.test.error) and not was_cancelled
    return has_failed and series.check.ended_s < series.test.ended_s <= now_s


def _latest_id(series: BackupSeries) -> str:
    return series.records[-1].snapshot_id if series.records else ""


def _ids(records: Iterable[BackupRecord]) -> frozenset[str]:
    return frozenset(record.snapshot_id for record in records)

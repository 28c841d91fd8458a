"""A backup as changes to its series. `leader/backup_runner.py` does the work in between."""

import re
from collections.abc import Iterator

from swarm_api.backup_state_pb2 import BackupOutcome, BackupRecord, BackupRun, BackupSeries
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Task
from swarm_api.spec.backups import MAX_KEPT
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.states import is_folder
from swarm_api.types_pb2 import (
    ERROR_REASON_BACKUP_DAMAGED,
    ERROR_REASON_BACKUP_TARGET,
    ERROR_REASON_UNSPECIFIED,
    ErrorReason,
)

from swarm_manager.core.backups.doubts import accept, follow_copy, has_other_data
from swarm_manager.core.backups.inner_volumes import outer_data
from swarm_manager.core.backups.policies import Covered, is_restoring
from swarm_manager.core.backups.replicas import is_refilled
from swarm_manager.core.backups.retention import staying_ids
from swarm_manager.core.data.copies import BLOCKED, place_of
from swarm_manager.core.data.mounts import local_data
from swarm_manager.core.data.volume_work import Work, why_held
from swarm_manager.core.orchestrate.specs.given_files import has_released_data
from swarm_manager.core.rehearsal import (
    REHEARSAL,
    is_rehearsal,
)
from swarm_manager.core.schedule.ways_out import restore_recorded
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import Zones


def current_series(view: View, covered: Covered, fresh_id: str, now_s: int) -> BackupSeries:
    """Return a copy of the series, or a new one, that says where the data are now."""
    volume, copy = covered.volume, covered.copy
    series = copy_of(covered.series or BackupSeries(id=fresh_id, since_s=now_s))
    spec = series.spec
    if covered.series is None:
        spec.owner = covered.service if is_folder(volume) else volume.anonymous.service or name_of(volume)
        readable = re.sub(r"[^A-Za-z0-9_]+", "-", name_of(volume)).strip("-")
        spec.repository = f"volumes/{readable[:100]}-{fresh_id[:12]}"
    spec.annotations.CopyFrom(volume.spec.annotations)
    if copy.node_id in view.nodes or copy.node_id != spec.node_id:
        spec.node_id, spec.node_name = copy.node_id, place_of(view, copy)
    spec.users[:] = copy.users
    spec.anonymous_target = volume.anonymous.target
    if view.named(SERVICE, volume.anonymous.service) is not None:
        spec.outer_data = outer_data(view, volume)
    if covered.policy:
        spec.replicated = covered.policy.replicated
    if copy.node_id:
        follow_copy(series, copy, covered.mark)
        # A backup that is under way may have begun before the copy was complete.
        may_follow = has_other_data(series, covered.mark) and not series.HasField("run")
        if may_follow and is_refilled(view, covered.service, copy, series):
            series.baseline.copy.CopyFrom(covered.mark)
    return series


def obstacles(view: View, covered: Covered) -> Iterator[str]:
    """Yield a sentence for each reason why the copy cannot be backed up now."""
    if is_rehearsal(view):
        yield REHEARSAL
    node = place_of(view, covered.copy)
    if view.node_is_gone(covered.copy.node_id):
        restore = restore_recorded(view, covered.volume, covered.copy) or "restore its data elsewhere"
        yield f"Node {node} is down; bring it back, or {restore}."
    if covered.copy.state in BLOCKED:
        restore = restore_recorded(view, covered.volume, covered.copy) or "restore them"
        yield f"Node {node} no longer has the data; {restore}."
    if why := why_held(view, covered.volume, [covered.copy.node_id], besides=Work.BACKUP):
        yield why


def tasks_with(view: View, name: str, node_id: str) -> list[Task]:
    """Return the tasks on a node that have a volume or folder and have not ended or stopped for work on it."""
    node = view.nodes.get(node_id)
    placed = (task for task in view.tasks_on_node(node_id).values() if is_live(task) and is_assigned(task))
    holders = (task for task in placed if node and name in local_data(task, node))
    return sorted((task for task in holders if not has_released_data(view, task)), key=lambda task: task.id)


def begin(series: BackupSeries, policy: BackupPolicy, service: str, run_id: str, now_s: int) -> None:
    """Ask for a backup."""
    series.run.CopyFrom(BackupRun(id=run_id, asked_s=now_s, policy=policy, service=service))


def succeed(
    series: BackupSeries, record: BackupRecord, zones: Zones, min_age_s: int = 0, *, only_implied: bool = False
) -> None:
    """End the run with a complete backup. The arguments are those of `add_record`."""
    add_record(series, record, zones, min_age_s, only_implied=only_implied)
    series.last.CopyFrom(BackupOutcome(run_id=series.run.id, ended_s=record.ended_s))
    series.ClearField("run")


def add_record(
    series: BackupSeries, record: BackupRecord, zones: Zones, min_age_s: int = 0, *, only_implied: bool = False
) -> None:
    """Record a complete backup, and let those on its target expire that the policy no longer keeps.

    With `only_implied`, nobody has chosen the policy, so the backups that someone has asked for stay.
    """
    records = [*map(copy_of, series.records), record]
    on_target = [other for other in records if other.target_id == record.target_id]
    kept = staying_ids(on_target, series.run.policy, min_age_s, zones)
    if series.check.error or series.test.error:  # the newer backups may be the damaged ones
        kept.update(other.snapshot_id for other in on_target[:MAX_KEPT])
    if only_implied:
        kept.update(other.snapshot_id for other in on_target if not other.is_implied)
    if series.test.id:
        kept.add(series.test.snapshot_id)
    if is_restoring(series):
        kept.add(series.restore.snapshot_id)
    del series.records[:]
    for other in records:
        stays = other.snapshot_id in kept or other.target_id != record.target_id
        (series.records if stays else series.expired).append(other)
    for other in series.records[:-1]:
        other.ClearField("warnings")
    if not record.doubts:
        accept(series, record.snapshot_id)
    del series.expired[:-MAX_KEPT]  # a target that allows no deletion must not make the state grow


def fail(
    series: BackupSeries, why: str, now_s: int, reason: "ErrorReason.ValueType" = ERROR_REASON_UNSPECIFIED
) -> None:
    """End the run without a backup."""
    error, failures = why[:MAX_PROBLEM_LENGTH], series.last.failures + 1
    series.last.CopyFrom(BackupOutcome(run_id=series.run.id, ended_s=now_s, error=error, failures=failures))
    if reason == ERROR_REASON_BACKUP_DAMAGED:
        series.last.met_damage = True
    elif reason == ERROR_REASON_BACKUP_TARGET:
        series.last.target_failed = True
    series.ClearField("run")

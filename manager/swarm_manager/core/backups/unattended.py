"""The restores and test restores that policies ask for."""

from collections.abc import Iterator, Sequence

from swarm_api.backup_restore_state_pb2 import BackupRestore, BackupTest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import name_of
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_PRIVILEGED

from swarm_manager.core.backups.databases import loaded_dump
from swarm_manager.core.backups.policies import Covered, is_restoring, target_of
from swarm_manager.core.backups.restore_places import (
    RestoreError,
    choose_node,
    destinations,
    left_files,
    mounted_together,
)
from swarm_manager.core.backups.restores import begin, end, lacks_dump, needs_no_restore
from swarm_manager.core.backups.timing import next_time_s
from swarm_manager.core.orchestrate.volumes.lost_copies import missed_since_ns
from swarm_manager.core.schedule.copy_backups import has_backup, last_good
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.policies import policy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import Zones

_RETRY_S = 300


def due_restore(view: View, copies: Sequence[Covered], fresh_id: str, now_s: int, now_ns: int) -> list[BackupSeries]:
    """Return the series of one restore that begins now, or that say why it cannot. `now_ns` is the cluster's clock."""
    lost = [covered for covered in copies if covered.service and view.node_is_gone(covered.copy.node_id)]
    asked = BackupRestore(id=fresh_id, started_s=now_s, is_automatic=True)
    lost = [covered for covered in lost if not needs_no_restore(view, covered)]
    for group in mounted_together(lost):
        asking = list(filter(_asks, group))
        if not asking or not all(_is_due(view, covered, now_s, now_ns) for covered in asking):
            continue
        try:
            return list(_begun(view, group, copy_of(asked)))
        except RestoreError as error:
            if refused := list(_refused(asking, asked, str(error))):
                return refused
    return []


def _asks(covered: Covered) -> bool:
    return covered.policy is not None and covered.policy.HasField("restore_after")


def _is_due(view: View, covered: Covered, now_s: int, now_ns: int) -> bool:
    node, series = view.nodes.get(covered.copy.node_id), covered.series
    if node is None or series is None or covered.policy is None or is_restoring(series):
        return False
    if series.restore.node_id and series.restore.message and now_s < series.restore.ended_s + _RETRY_S:
        return False
    targets = [target_of(view, covered.policy), *(view.backup_targets.get(old.target_id) for old in series.records)]
    if any(target and target.is_unread for target in targets):  # it may have newer backups
        return False
    return now_ns >= missed_since_ns(node) + covered.policy.restore_after.ToNanoseconds()


def _begun(view: View, group: Sequence[Covered], asked: BackupRestore) -> Iterator[BackupSeries]:
    if others := [name_of(covered.volume) for covered in group if not _asks(covered)]:
        raise RestoreError(f"It is mounted with {others[0]}, which has no 'restore_after'; restore them yourself.")
    asked.node_id = choose_node(view, group, destinations(view))
    for covered in group:
        asked.privileged = policy_of(view.cluster, covered.service)[0] == PRIVILEGE_POLICY_PRIVILEGED
        yield begin(view, covered, asked)


def _refused(group: Sequence[Covered], asked: BackupRestore, why: str) -> Iterator[BackupSeries]:
    for covered in group:
        if covered.series and not left_files(covered):
            series = copy_of(covered.series)
            series.restore.CopyFrom(asked)
            series.restore.follows_failed_load = lacks_dump(covered.series)
            series.restore.volume = name_of(series)
            end(series.restore, asked.started_s, why)
            if series.restore.message != covered.series.restore.message:
                yield series


def due_test(view: View, copies: Sequence[Covered], fresh_id: str, now_s: int, zones: Zones) -> list[BackupSeries]:
    """Return one series whose test begins now, or none."""
    for series, policy in ((covered.series, covered.policy) for covered in copies):
        if series and policy and policy.test_schedule and not series.test.id and has_backup(view, series):
            last_s = series.test.ended_s or series.since_s
            if next_time_s(policy.test_schedule, policy.time_zone, last_s, zones) <= now_s:
                return [with_test(view, series, fresh_id)]
    return []


def last_loaded_s(test: BackupTest) -> int:
    """Return when a test last loaded a dump, or 0. A test that 0.4 has stored says only how it ended."""
    return test.ended_s if test.was_loaded else test.loaded_s


def end_test(series: BackupSeries, now_s: int, why: str = "", *, was_loaded: bool = False) -> None:
    """End the test; with a reason, as failed."""
    series.test.loaded_s = now_s if was_loaded else last_loaded_s(series.test)
    for record in series.records:
        if was_loaded and record.snapshot_id == series.test.snapshot_id:
            series.test.loaded_bytes = (loaded_dump(series, record) or record).size_bytes
    series.test.id = ""
    series.test.ended_s = now_s
    series.test.error = why
    series.test.ClearField("cancelled_s")
    series.test.obstacle = ""
    series.test.was_loaded = was_loaded


def with_test(view: View, series: BackupSeries, test_id: str) -> BackupSeries:
    """Return the series with a test of its last good backup, or of its latest if none is good."""
    changed = copy_of(series)
    changed.test.id = test_id
    changed.test.is_default = False
    changed.test.snapshot_id = (last_good(view, series) or series.records[-1]).snapshot_id
    return changed

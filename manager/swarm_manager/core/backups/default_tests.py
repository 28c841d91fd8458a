"""The test restores that no one asks for: a database's dump counts as restorable only once it has loaded.

Theory of operation
    A default test is an ordinary one with `is_default`. It is due after the first good dump, then weekly, and sooner
    if the last test failed or the dump has doubled: the first one is often of an empty database.

    Its cost is bounded. The cluster runs one at a time, and a series rests ten times as long as its attempt took.

    It never holds anything up. When other work wants its service, data or node, it is put off. So it is when the node
    lacks room, or cannot reach the target. That leaves the last result as it was.
"""

from collections.abc import Iterator, Sequence

from swarm_api.backup_restore_state_pb2 import BackupTest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.spec.modes import is_scaled_to_zero, is_stopped

from swarm_manager.core.backups.databases import loaded_dump
from swarm_manager.core.backups.loaders import loader_for
from swarm_manager.core.backups.policies import Covered, has_default_tests, is_restoring
from swarm_manager.core.backups.restore_places import is_up
from swarm_manager.core.backups.restored_state import is_reading_targets
from swarm_manager.core.backups.runs import tasks_with
from swarm_manager.core.backups.unattended import last_loaded_s, with_test
from swarm_manager.core.data.volume_work import Work, work_on
from swarm_manager.core.rehearsal import is_rehearsal
from swarm_manager.core.schedule.copy_backups import last_good
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

DAY_S = 86400
INTERVAL_S = 7 * DAY_S
RETRY_S = 600
_REST_FACTOR = 10
_CHANGING = (UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_ROLLBACK_STARTED)


def is_steady(service: Service) -> bool:
    """Say whether the service is meant to run, and no deploy is changing it."""
    is_off = service.pending_delete or is_stopped(service.spec) or is_scaled_to_zero(service.spec)
    return not is_off and service.update_status.state not in _CHANGING


def put_off(test: BackupTest, now_s: int, pause_s: int = 0) -> None:
    """End a default test, and let its series rest for at least this long."""
    test.id = ""
    rest_s = min(_REST_FACTOR * (now_s - test.started_s), INTERVAL_S)  # the cluster may have been off meanwhile
    test.rest_until_s = now_s + max(pause_s, rest_s)


def default_test_changes(view: View, copies: Sequence[Covered], fresh_id: str, now_s: int) -> list[BackupSeries]:
    """Return the series whose default tests end now, or else one whose default test begins."""
    if ended := [*_giving_way(view, copies, now_s), *_opted_out(copies)]:
        return ended
    if is_rehearsal(view) or any(series.test.id for series in view.backup_series.values()):
        return []
    due = [covered for covered in copies if _is_due(view, covered, now_s)]
    for covered in sorted(due, key=lambda covered: covered.series.test.started_s if covered.series else 0):
        if covered.series and _may_begin(view, covered, covered.series):
            return [_begun(view, covered.series, fresh_id, now_s)]
    return []


def _giving_way(view: View, copies: Sequence[Covered], now_s: int) -> Iterator[BackupSeries]:
    by_series = {covered.series.id: covered for covered in copies if covered.series}
    for series in view.backup_series.values():
        if not (series.test.id and series.test.is_default):
            continue
        covered = by_series.get(series.id)
        if covered is None or not _may_run(view, covered, series):
            changed = copy_of(series)
            put_off(changed.test, now_s)
            yield changed


def _opted_out(copies: Sequence[Covered]) -> Iterator[BackupSeries]:
    """Yield the series without the failure of a default test that none will repeat: it would alert forever."""
    for covered in copies:
        if covered.series is None or covered.policy is None:
            continue
        test = covered.series.test
        is_tested = covered.policy.test_schedule or has_default_tests(covered.policy)
        if test.is_default and test.error and not test.id and not is_tested:
            changed = copy_of(covered.series)
            changed.test.error = ""
            yield changed


def _is_due(view: View, covered: Covered, now_s: int) -> bool:
    if covered.series is None or covered.policy is None or not has_default_tests(covered.policy):
        return False
    test = covered.series.test
    good = last_good(view, covered.series)
    dump = loaded_dump(covered.series, good) if good else None
    if dump is None or now_s < test.rest_until_s:
        return False
    if test.error:
        return now_s >= test.ended_s + DAY_S
    has_doubled = dump.size_bytes > 2 * test.loaded_bytes
    return has_doubled or now_s >= last_loaded_s(test) + INTERVAL_S


def _may_begin(view: View, covered: Covered, series: BackupSeries) -> bool:
    """Wait for a ready task, too: a service that cannot start would fail the test of a sound dump."""
    if series.HasField("run") or series.pruning_host or is_reading_targets(view):
        return False
    tasks = tasks_with(view, name_of(covered.volume), covered.copy.node_id)
    is_ready = any(view.is_ready(task) for task in tasks if task.service_annotations.name == covered.service)
    return is_ready and _may_run(view, covered, series)


def _may_run(view: View, covered: Covered, series: BackupSeries) -> bool:
    node_id = series.spec.node_id
    service = view.named(SERVICE, covered.service)
    if covered.policy is None or not has_default_tests(covered.policy):
        return False
    if service is None or not is_steady(service) or work_on(view, covered.volume, besides=Work.BACKUP):
        return False
    if node_id != covered.copy.node_id or not is_up(view, node_id):
        return False
    if is_restoring(series) or any(_needs_node(other, node_id) for other in view.backup_series.values()):
        return False
    return loader_for(view, covered, node_id) is not None


def _needs_node(series: BackupSeries, node_id: str) -> bool:
    """Say whether work that someone has asked for needs the node's disk and memory."""
    is_restored_there = is_restoring(series) and series.restore.node_id == node_id
    is_tested_there = bool(series.test.id) and not series.test.is_default and series.spec.node_id == node_id
    return is_restored_there or is_tested_there


def _begun(view: View, series: BackupSeries, test_id: str, now_s: int) -> BackupSeries:
    changed = with_test(view, series, test_id)
    changed.test.is_default = True
    changed.test.started_s = now_s
    return changed

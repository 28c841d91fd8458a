"""When data that have never been backed up get their first backup: soon, and not only at the scheduled time."""

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import SERVICE, name_of
from swarm_api.specs_pb2 import BackupPolicy

from swarm_manager.core.backups.policies import Covered, series_named, target_of
from swarm_manager.core.backups.timing import due_s
from swarm_manager.core.data.copies import copy_on
from swarm_manager.core.rehearsal import is_rehearsal
from swarm_manager.core.state.objects import proven_since_ns
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, Zones

#: A service fills its data after its start, and a first attempt that is removed again should leave no backups.
SETTLING_S = 600


def next_backup_s(view: View, covered: Covered, series: BackupSeries, policy: BackupPolicy, zones: Zones) -> int:
    """Return when the next backup is due, be it the first or a scheduled one."""
    scheduled_s = due_s(series, policy, zones)
    if not _is_new(view, covered, series) or not _may_be_early(view, policy):
        return scheduled_s
    service = view.named(SERVICE, covered.service)
    tasks = () if service is None else view.tasks_of_service(service.id).values()
    ready = [task for task in tasks if task.node_id == covered.copy.node_id and view.is_ready(task)]
    if not ready:
        return scheduled_s
    ready_s = (min(map(proven_since_ns, ready)) + view.wall_ahead_ns) // SECOND_NS
    return min(scheduled_s, max(ready_s, series.since_s) + SETTLING_S)


def _is_new(view: View, covered: Covered, series: BackupSeries) -> bool:
    """Say whether no backup was tried, and the data do not take the place of others that a restore may bring back."""
    if series.records or series.lost or series.last.ended_s or series.restore.id:
        return False
    earlier = (other.spec.node_id for other in series_named(view, name_of(series)) if other.records)
    return all(_has_own_copy(covered, node_id) for node_id in earlier)


def _has_own_copy(covered: Covered, node_id: str) -> bool:
    return node_id != covered.copy.node_id and copy_on(covered.volume, node_id) is not None


def _may_be_early(view: View, policy: BackupPolicy) -> bool:
    if policy.consistency or is_rehearsal(view):  # tasks are stopped and paused only at the time that was chosen
        return False
    target = target_of(view, policy)
    return target is not None and not target.is_unread  # else a restored cluster may yet find backups of these data

"""Which replica does the backups and restores of data that their service keeps equal in all copies.

Such data have one series. It stays with its replica while that is ready, and then goes on with another.
"""

from collections.abc import Sequence

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import SERVICE

from swarm_manager.core.schedule.copies import BLOCKED, Copy
from swarm_manager.core.schedule.volume_work import is_restoring
from swarm_manager.core.state.snapshot import View


def shared_series(named: Sequence[BackupSeries]) -> BackupSeries | None:
    """Return the one series that goes on. There are more if each copy had its own backups earlier."""
    return max(named, key=lambda series: (series.spec.replicated, series.since_s, series.id), default=None)


def chosen_copy(view: View, service_name: str, copies: Sequence[Copy], series: BackupSeries | None) -> Copy:
    """Return the copy that stands for all. Work that is under way ends where it began."""
    service = view.named(SERVICE, service_name)
    tasks = view.tasks_of_service(service.id).values() if service else ()
    ready = {task.node_id for task in tasks if view.is_ready(task)}
    current = series.spec.node_id if series else ""
    working = _working_node(view, series) if series else ""

    def rank(copy: Copy) -> tuple[bool, bool, bool, bool, str]:
        is_lost = view.node_is_gone(copy.node_id) or copy.state in BLOCKED
        return copy.node_id != working, copy.node_id not in ready, is_lost, copy.node_id != current, copy.node_id

    return min(copies, key=rank)


def _working_node(view: View, series: BackupSeries) -> str:
    if is_restoring(series) and series.restore.source_node_id:
        return series.restore.source_node_id
    is_testing = series.test.id and not view.node_is_gone(series.spec.node_id)
    return series.spec.node_id if series.HasField("run") or is_testing else ""

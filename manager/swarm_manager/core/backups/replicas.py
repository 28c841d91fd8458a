"""Backups and restores of data that their service keeps equal in all copies.

With `replicated`, they have one series. It stays with its replica while that is ready, and then goes on with another.
"""

from collections.abc import Sequence
from fnmatch import fnmatchcase

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.templates import as_pattern

from swarm_manager.core.data.copies import BLOCKED, Copy
from swarm_manager.core.data.volume_work import is_restoring
from swarm_manager.core.data.volumes import needed_copies
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns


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


def is_refilled(view: View, service_name: str, copy: Copy, series: BackupSeries) -> bool:
    """Say whether a recreated replica has got the data of the last good backup back from the others.

    With `x-recreate-after`, a replica is ready only when it has the data. Replicas that all began again are ready too,
    so one must have a copy from before that backup.
    """
    service = view.named(SERVICE, service_name)
    if service is None or not service.spec.recreations:
        return False
    ready = [task for task in view.tasks_of_service(service.id).values() if view.is_ready(task)]
    copies = [found for task in ready for found in _copies_like(view, service, task, name_of(series))]
    taken_s = max((record.taken_s for record in series.records if not record.doubts), default=0)
    taken_ns = taken_s * SECOND_NS - view.wall_ahead_ns
    return copy in copies and any(ns(other.created_at) <= taken_ns < ns(copy.created_at) for other in copies)


def is_recreated(view: View, task: Task, volume: str, copy: Copy) -> bool:
    """Say whether the task is to start without this lost copy by itself, and get the data from another replica."""
    service = view.services.get(task.service_id)
    if service is None or copy not in _copies_like(view, service, task, volume):
        return False
    return any(map(view.is_ready, view.tasks_of_service(service.id).values()))


def _copies_like(view: View, service: Service, task: Task, volume: str) -> list[Copy]:
    """Return the task's copies of a volume that may be recreated, whose name may differ from slot to slot."""
    paths = {recreation.path for recreation in service.spec.recreations}
    mounts = (mount for mount in task.spec.container.mounts if mount.target in paths)
    alike = (mount for mount in mounts if fnmatchcase(volume, as_pattern(mount.source)))
    return [copy for mount in alike for _, copy in needed_copies(view, task, mount)]


def _working_node(view: View, series: BackupSeries) -> str:
    if is_restoring(series) and series.restore.source_node_id:
        return series.restore.source_node_id
    is_testing = series.test.id and not view.node_is_gone(series.spec.node_id)
    return series.spec.node_id if series.HasField("run") or is_testing else ""

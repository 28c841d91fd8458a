"""Takes the backups that are due or asked for, and deletes expired ones from their targets.

Theory of operation
    A backup begins as `BackupSeries.run`, and ends with one commit that records it or says why it failed. A new leader
    begins the runs that it finds again, so a snapshot that was not recorded never counts.

    Tasks are stopped only while a job of this leader says so. Each pass makes `Volume.stopped_for` agree with the
    jobs, so the tasks start again however a job or its leader ends.
"""

import asyncio
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import islice

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Volume

from swarm_manager.control import backup_repositories
from swarm_manager.core.backups.policies import Covered, covered_copies, is_restoring
from swarm_manager.core.backups.restores import lacks_dump
from swarm_manager.core.backups.runs import begin, current_series, obstacles
from swarm_manager.core.backups.timing import due_s
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls
from swarm_manager.leader.backup_job import BackupJob, Repositories
from swarm_manager.leader.state_changes import StateChanges
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.time_zones import zone_of

_JOBS_AT_ONCE = 4  # each may run restic on this manager
_CHANGES_AT_ONCE = 20  # a series may be large, and they must fit into an entry of the log
_INTERVAL_S = 10.0
_BATCH_WINDOW_S = 0.05
_PRUNE_RETRY_S = 3600
_REASON = "backup"


@dataclass(slots=True)
class BackupRunner:
    """Keeps a series for each copy with a policy, and runs one job for each node at a time."""

    store: Store
    nodes: NodeCalls
    repositories: Repositories = backup_repositories
    wall_s: Callable[[], float] = time.time
    _pruned_s: dict[str, float] = field(default_factory=dict)

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        changes = StateChanges(self.store, _watched)
        jobs: dict[BackupJob, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            group.create_task(changes.follow())
            while True:
                began = time.thread_time()
                jobs = {job: task for job, task in jobs.items() if not task.done()}
                for series in self._with_work():
                    is_free = all(job.series_id != series.id and job.node_id != series.spec.node_id for job in jobs)
                    if is_free and len(jobs) < _JOBS_AT_ONCE:
                        job = BackupJob(
                            self.store, self.nodes, self.repositories, self.wall_s, changes.wake, term, series
                        )
                        jobs[job] = group.create_task(job.run())
                        jobs[job].add_done_callback(lambda _: changes.wake())
                        self._pruned_s[series.id] = 0 if series.HasField("run") else self.wall_s()
                decided = self._decide({(job.stopped_volume_id, job.node_id) for job in jobs})
                rest_s = max(_BATCH_WINDOW_S, 10 * (time.thread_time() - began))  # a pass reads all volumes
                if not decided.is_empty:
                    await self.store.propose(decided.change_set, term)
                await asyncio.sleep(rest_s)
                await changes.wait(_INTERVAL_S)

    def _with_work(self) -> Iterator[BackupSeries]:
        everything = sorted(self.store.snapshot.backup_series.values(), key=lambda series: series.run.asked_s)
        yield from (series for series in everything if series.HasField("run"))
        for series in everything:
            has_rested = not series.prune_error or self.wall_s() > self._pruned_s.get(series.id, 0) + _PRUNE_RETRY_S
            if series.expired and has_rested and not is_restoring(series) and not series.test.id:
                yield series

    def _decide(self, stopped: set[tuple[str, str]]) -> ChangeSetBuilder:
        view, changes = self.store.snapshot, ChangeSetBuilder()
        for volume in _with_stops(view, stopped):
            changes.update(volume)
        copies = covered_copies(view) if _has_backups(view) else []
        for series in islice(self._changed_series(view, copies), _CHANGES_AT_ONCE):
            changes.update(series)
        planned = {covered.series.id for covered in copies if covered.series and covered.policy}
        for series in view.backup_series.values():
            is_empty = not (series.records or series.expired or series.HasField("run"))
            # Anyone who asked for a backup that failed must have the time to read why.
            if is_empty and series.id not in planned and self.wall_s() > series.last.ended_s + 600 and changes.is_empty:
                changes.delete(series)
        return changes

    def _changed_series(self, view: View, copies: list[Covered]) -> Iterator[BackupSeries]:
        now_s = int(self.wall_s())
        for covered in copies:
            if covered.policy is None and covered.series is None:
                continue
            series = current_series(view, covered, new_id(), now_s)
            is_ready = not series.HasField("run") and not any(obstacles(view, covered)) and not lacks_dump(series)
            if is_ready and covered.policy and due_s(series, covered.policy, zone_of) <= now_s:
                begin(series, covered.policy, covered.service, new_id(), now_s)
            if series != covered.series:
                yield series


def _has_backups(view: View) -> bool:
    return bool(view.backup_targets or view.backup_series)


def _watched(view: View) -> tuple[object, ...]:
    parts = (view.backup_targets, view.backup_series, view.cluster, view.volumes, view.services)
    return parts if _has_backups(view) else parts[:2]


def _with_stops(view: View, stopped: set[tuple[str, str]]) -> Iterator[Volume]:
    """Yield the volumes that change so that just these copies, by volume and node, are stopped for a backup."""
    for volume in view.volumes.values():
        wanted = {node_id: _REASON for volume_id, node_id in stopped if volume_id == volume.id}
        wanted |= {node_id: reason for node_id, reason in volume.stopped_for.items() if reason != _REASON}
        if wanted != dict(volume.stopped_for):
            changed = copy_of(volume)
            changed.stopped_for.clear()
            changed.stopped_for.update(wanted)
            yield changed

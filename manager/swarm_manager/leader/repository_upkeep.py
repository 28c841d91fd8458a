"""Work on the repositories of volumes between their backups: deletes the backups that have expired."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.restic.errors import ResticError

from swarm_manager.core.schedule.volume_work import is_restoring
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import ManagerError
from swarm_manager.leader.backup_job import Repositories
from swarm_manager.leader.jobs import Job, change_series
from swarm_manager.store.interface import Store

_AT_ONCE = 3  # each runs restic on this manager
_PRUNE_RETRY_S = 3600


@dataclass
class RepositoryUpkeep:
    """The upkeep of one term. No backup of a series begins while it has a job here."""

    store: Store
    repositories: Repositories
    wall_s: Callable[[], float]
    term: int
    _pruned_s: dict[str, float] = field(default_factory=dict)

    def jobs(self, running: Collection[str]) -> dict[str, Job]:
        """Return the jobs that should run, by the ids of their series."""
        everything = self.store.snapshot.backup_series.values()
        going_on = [series for series in everything if series.id in running]
        waiting = [series for series in everything if series.id not in running and self._is_due(series)]
        return {series.id: partial(self._prune, series) for series in (going_on + waiting)[:_AT_ONCE]}

    def _is_due(self, series: BackupSeries) -> bool:
        if not series.expired or series.HasField("run") or is_restoring(series) or series.test.id:
            return False
        tried_s = self._pruned_s.get(series.id, 0)
        return not series.prune_error or series.last.ended_s > tried_s or self.wall_s() > tried_s + _PRUNE_RETRY_S

    async def _prune(self, series: BackupSeries) -> None:
        self._pruned_s[series.id] = self.wall_s()
        done = set()
        why = ""
        for target_id in sorted({record.target_id for record in series.expired}):
            ids = [record.snapshot_id for record in series.expired if record.target_id == target_id]
            try:
                if target := self.store.snapshot.backup_targets.get(target_id):
                    await self.repositories.forget_snapshots(target, series.spec.repository, ids)
                done.update(ids)
            except (ManagerError, ResticError) as error:
                why = str(error)[:MAX_PROBLEM_LENGTH]

        def note(current: BackupSeries) -> None:
            left = [copy_of(record) for record in current.expired if record.snapshot_id not in done]
            del current.expired[:]
            current.expired.extend(left)
            current.prune_error = why

        await change_series(self.store, self.term, [series.id], note)

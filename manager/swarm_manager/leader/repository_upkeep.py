"""Work on the repositories of volumes between their backups: checks them, and deletes the backups that have expired."""

import socket
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.restic.errors import ResticError
from swarm_api.types_pb2 import ERROR_REASON_BACKUP_DAMAGED

from swarm_manager.core.backups.checks import (
    checked_targets,
    is_check_due,
    note_reading,
    note_series_check,
    series_plan,
)
from swarm_manager.core.backups.state_copies import lagging_target
from swarm_manager.core.backups.turns import Group, may_check
from swarm_manager.core.data.volume_work import is_restoring
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import ManagerError
from swarm_manager.leader.backup_job import Repositories, unlock_after_former_leader
from swarm_manager.leader.jobs import Job, change_series
from swarm_manager.store.interface import Store

_AT_ONCE = 3  # each runs restic on this manager
_FRESH_CHECK_S = 300  # nothing is deleted on the word of an older one
_PRUNE_RETRY_S = 3600


@dataclass
class RepositoryUpkeep:
    """The upkeep of one term. No backup of a series begins while it has a job here."""

    store: Store
    repositories: Repositories
    wall_s: Callable[[], float]
    term: int
    _pruned_s: dict[str, float] = field(default_factory=dict)

    def jobs(self, running: Collection[str], backups: Collection[Group] = ()) -> dict[str, Job]:
        """Return the jobs that should run next to these backups, by the ids of their series."""
        everything = self.store.snapshot.backup_series.values()
        chosen = [series.id for series in everything if series.id in running]
        waiting = [series for series in everything if series.id not in running and self._is_due(series)]
        waiting.sort(key=lambda series: series.check.ended_s)  # else retries on a dead target take every turn
        for series in waiting:
            if len(chosen) < _AT_ONCE and may_check(self.store.snapshot, series.id, backups, chosen):
                chosen.append(series.id)
        return {series_id: partial(self._look_after, series_id) for series_id in chosen}

    def _is_due(self, series: BackupSeries) -> bool:
        targets = checked_targets(self.store.snapshot, series)
        if not targets or any(target.is_unread for target in targets) or _is_busy(series):
            return False
        return is_check_due(series, targets, int(self.wall_s())) or self._may_prune(series)

    async def _look_after(self, series_id: str) -> None:
        view = self.store.snapshot
        if (series := view.backup_series.get(series_id)) is None:
            return
        targets = checked_targets(view, series)
        for target in targets:
            await unlock_after_former_leader(self.repositories, target, series)
        now_s = int(self.wall_s())
        is_checked = not is_check_due(series, targets, now_s) and now_s <= series.check.ended_s + _FRESH_CHECK_S
        if is_checked and self._may_prune(series) and await self._prune(series):
            return
        await self._check(series_id)

    async def _check(self, series_id: str) -> None:
        view = self.store.snapshot
        if (series := view.backup_series.get(series_id)) is None:
            return
        plans, found = [], {}
        for target in checked_targets(view, series):
            plans.append(series_plan(series, target, int(self.wall_s())))
            found[target.id] = await self.repositories.check_repository(target, series.spec.repository, plans[-1])
        lost = {snapshot_id for inspection in found.values() for snapshot_id in inspection.lost}

        def note(current: BackupSeries) -> None:
            if lost and (is_restoring(current) or current.test.id):
                return  # that work needs its record, and the check is repeated after it
            targets = self.store.snapshot.backup_targets
            remaining = {key: inspection for key, inspection in found.items() if key in targets}
            note_series_check(current, view, remaining, int(self.wall_s()))
            note_reading(current.check, plans)

        await change_series(self.store, self.term, [series_id], note)

    def _may_prune(self, series: BackupSeries) -> bool:
        if not series.expired or series.check.error:
            return False
        if lagging_target(self.store.snapshot, series):  # a restored cluster would still need the expired ones
            return False
        tried_s = self._pruned_s.get(series.id, 0)
        return not series.prune_error or series.last.ended_s > tried_s or self.wall_s() > tried_s + _PRUNE_RETRY_S

    async def _prune(self, series: BackupSeries) -> bool:
        """Delete the expired backups, and say whether all are gone."""
        await change_series(self.store, self.term, [series.id], _note_pruning)
        self._pruned_s[series.id] = self.wall_s()
        done = set()
        why = ""
        met_damage = False
        for target_id in sorted({record.target_id for record in series.expired}):
            ids = [record.snapshot_id for record in series.expired if record.target_id == target_id]
            try:
                if target := self.store.snapshot.backup_targets.get(target_id):
                    await self.repositories.forget_snapshots(target, series.spec.repository, ids)
                done.update(ids)
            except (ManagerError, ResticError) as error:
                why = str(error)[:MAX_PROBLEM_LENGTH]
                met_damage = error.reason == ERROR_REASON_BACKUP_DAMAGED

        def note(current: BackupSeries) -> None:
            left = [copy_of(record) for record in current.expired if record.snapshot_id not in done]
            del current.expired[:]
            current.expired.extend(left)
            current.prune_error = why
            current.ClearField("prune_met_damage")
            if met_damage:
                current.prune_met_damage = True
            current.pruning_host = ""

        await change_series(self.store, self.term, [series.id], note)
        return not why


def _is_busy(series: BackupSeries) -> bool:
    return series.HasField("run") or is_restoring(series) or bool(series.test.id)


def _note_pruning(series: BackupSeries) -> None:
    series.pruning_host = socket.gethostname()

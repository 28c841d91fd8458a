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
from dataclasses import dataclass
from functools import partial
from itertools import islice

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.ids import new_id
from swarm_api.kinds import BACKUP_SERIES, BACKUP_TARGET, CLUSTER, SERVICE, VOLUME

from swarm_manager.control import backup_repositories
from swarm_manager.core.backups.first_backups import next_backup_s
from swarm_manager.core.backups.moments import join_runs, taken_together
from swarm_manager.core.backups.policies import Covered, backup_inputs, covered_copies
from swarm_manager.core.backups.restores import lacks_dump
from swarm_manager.core.backups.runs import begin, current_series, obstacles
from swarm_manager.core.backups.timing import until_next_minute_s
from swarm_manager.core.backups.turns import backups_to_run
from swarm_manager.core.data.volume_work import Work, is_restoring, stopped_for
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls
from swarm_manager.leader.backup_job import BackupJob, Repositories
from swarm_manager.leader.jobs import Jobs
from swarm_manager.leader.repository_upkeep import RepositoryUpkeep
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.time_zones import zone_of

_CHANGES_AT_ONCE = 20
_BYTES_AT_ONCE = 2**19  # a series may be large, and they must fit into an entry of the log
_OVERDUE_INTERVAL_S = 10.0  # while a backup that is due cannot begin
_BATCH_WINDOW_S = 0.05


@dataclass(slots=True)
class BackupRunner:
    """Keeps a series for each copy with a policy, and has a job for each backup whose turn it is."""

    store: Store
    nodes: NodeCalls
    repositories: Repositories = backup_repositories
    wall_s: Callable[[], float] = time.time

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        subscription = self.store.subscribe(
            BACKUP_TARGET, BACKUP_SERIES, CLUSTER, VOLUME, SERVICE, inputs=lambda: _watched(self.store.snapshot)
        )
        upkeep = RepositoryUpkeep(self.store, self.repositories, self.wall_s, term)
        jobs: dict[str, BackupJob] = {}
        async with subscription as changes, asyncio.TaskGroup() as group:
            new_job = partial(BackupJob, self.store, self.nodes, self.repositories, self.wall_s, changes.wake, term)
            backups: Jobs[str] = Jobs(group, changes.wake)
            chores: Jobs[str] = Jobs(group, changes.wake)
            while True:
                began = time.thread_time()
                turns = backups_to_run(self.store.snapshot, jobs.keys(), chores.running)
                running = backups.running & jobs.keys()  # one that has raised begins afresh
                jobs = {key: jobs[key] if key in running else new_job(series) for key, series in turns.items()}
                backups.keep({key: job.run for key, job in jobs.items()})
                chores.keep(upkeep.jobs(chores.running, turns.values()))
                view, now_s = self.store.snapshot, self.wall_s()
                copies = covered_copies(view) if _has_backups(view) else []
                pause_s = min(_pauses_s(view, copies, now_s))
                decided = self._decide(view, copies, {copy for job in jobs.values() for copy in job.stopped})
                rest_s = max(_BATCH_WINDOW_S, 10 * (time.thread_time() - began))  # a pass reads all volumes
                if not decided.is_empty:
                    await self.store.propose(decided.change_set, term)
                await asyncio.sleep(rest_s)
                await changes.wait(pause_s)

    def _decide(self, view: View, copies: list[Covered], stopped: set[tuple[str, str]]) -> ChangeSetBuilder:
        changes = ChangeSetBuilder()
        for volume in stopped_for(view, Work.BACKUP, stopped):
            changes.update(volume)
        groups = sorted(taken_together(copies), key=lambda group: all(covered.is_implied for covered in group))
        changed = (self._changed_series(view, group) for group in groups)
        for group in islice(filter(None, changed), _CHANGES_AT_ONCE):
            for series in group:
                changes.update(series)
            if changes.change_set.ByteSize() > _BYTES_AT_ONCE:
                break
        planned = {covered.series.id for covered in copies if covered.series and covered.policy}
        for series in view.backup_series.values():
            is_empty = not (series.records or series.expired or series.lost or series.HasField("run"))
            # Anyone who asked for a backup or restore that failed must have the time to read why.
            is_recent = is_restoring(series) or self.wall_s() <= max(series.last.ended_s, series.restore.ended_s) + 600
            if is_empty and series.id not in planned and not is_recent and changes.is_empty:
                changes.delete(series)
        return changes

    def _changed_series(self, view: View, group: list[Covered]) -> list[BackupSeries]:
        """Return those series of a group that are new, have moved, or begin a backup because one of them is due."""
        now_s = int(self.wall_s())
        known = (covered for covered in group if covered.policy or covered.series)
        pairs = [(covered, current_series(view, covered, new_id(), now_s)) for covered in known]
        is_due = any(_is_due(view, covered, series, now_s) for covered, series in pairs)
        if is_due and all(_can_begin(view, covered, series) for covered, series in pairs):
            for covered, series in pairs:
                if covered.policy:
                    begin(series, covered.policy, covered.service, new_id(), now_s)
            join_runs([series for _, series in pairs])
        return [series for covered, series in pairs if series != covered.series]


def _pauses_s(view: View, copies: list[Covered], now_s: float) -> Iterator[float]:
    """Yield the times after which there may be work without a commit."""
    yield until_next_minute_s(now_s)
    for covered in copies:
        if covered.series and covered.policy:
            left_s = next_backup_s(view, covered, covered.series, covered.policy, zone_of) - now_s
            yield left_s if left_s > 0 else _OVERDUE_INTERVAL_S


def _is_due(view: View, covered: Covered, series: BackupSeries, now_s: int) -> bool:
    return covered.policy is not None and next_backup_s(view, covered, series, covered.policy, zone_of) <= now_s


def _can_begin(view: View, covered: Covered, series: BackupSeries) -> bool:
    return not series.HasField("run") and not any(obstacles(view, covered)) and not lacks_dump(series)


def _has_backups(view: View) -> bool:
    return bool(view.backup_targets or view.backup_series)


def _watched(view: View) -> tuple[object, ...]:
    return backup_inputs(view) if _has_backups(view) else ()

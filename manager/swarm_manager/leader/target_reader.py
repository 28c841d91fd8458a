"""Has a restored cluster learn what its targets have got since its state was copied.

The latest copy of the state in a target knows all backups that were ever reported as good. A snapshot that is newer
still was stored while the cluster was being lost, and counts as doubtful. Nothing is written to the target.
"""

import asyncio
import io
import time
from dataclasses import dataclass, field
from functools import partial

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.files.machine_files import on_machine
from swarm_api.kinds import BACKUP_TARGET, name_of
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import Restic, Snapshot
from swarm_api.restic.targets import STATE_FILE, STATE_REPOSITORY, scheme_of
from swarm_api.security.backup_file import BackupFileError, read_backup

from swarm_manager.control.backup_repositories import opened
from swarm_manager.core.backups.restored_state import caught_up, set_records
from swarm_manager.core.backups.state_copies import RETRY_S, known_snapshots
from swarm_manager.core.state import codec
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.leader.jobs import Jobs, change_series, commit
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import cluster_of

_READ_AT_ONCE = 4
_MAX_FOUND = 5  # in each repository
_MAX_UNACCOUNTED = 100
#: Reading again would not help. After any other failure the target stays unread, so that no backup is missed.
_LASTING = (Cause.DAMAGED, Cause.NO_SNAPSHOT, Cause.WRONG_PASSWORD)
_UNRECORDED = "It was found in the target, and the lost cluster left no record of how it went."


async def read_targets(store: Store, term: int) -> None:
    """Read each target that is marked as unread, until cancelled."""
    async with store.subscribe(BACKUP_TARGET) as changes, asyncio.TaskGroup() as group:
        jobs: Jobs[str] = Jobs(group, changes.wake)
        while True:
            due = filter(_is_due, store.snapshot.backup_targets.values())
            jobs.keep({target.id: _Reading(store, term, target).run for target in due})
            await changes.wait(RETRY_S)


def _is_due(target: BackupTarget) -> bool:
    has_just_failed = bool(target.state.error) and 0 <= time.time() - target.state.failed_s < RETRY_S
    return target.is_unread and not has_just_failed


@dataclass
class _Reading:
    """One attempt to read a target. Each step may be repeated."""

    store: Store
    term: int
    target: BackupTarget
    unaccounted: list[str] = field(default_factory=list)
    obstacle: str = ""  # why a repository has to be read again

    async def run(self) -> None:
        try:
            latest = await self._latest_state()
        except ResticError as error:
            await commit(self.store, self.term, partial(self._fail, str(error)))
            return
        for series in latest.backup_series.values():
            await commit(self.store, self.term, partial(self._catch_up, series))
        turns = asyncio.Semaphore(_READ_AT_ONCE)
        async with asyncio.TaskGroup() as group:
            for series in self.store.snapshot.backup_series.values():
                group.create_task(self._find_newer(series, turns))
        if self.obstacle:
            await commit(self.store, self.term, partial(self._fail, self.obstacle))
            return
        await asyncio.to_thread(self._find_repositories)
        await commit(self.store, self.term, partial(self._finish, latest))

    async def _latest_state(self) -> View:
        """Return the target's latest state if it is later than the restored one, else the present one."""
        restic, cluster = opened(self.target, STATE_REPOSITORY), cluster_of(self.store.snapshot)
        copies = [snapshot for snapshot in await restic.snapshots() if cluster.id in snapshot.tags]
        for snapshot in copies[-1:]:
            try:
                content = io.BytesIO(await restic.load(snapshot.id, STATE_FILE))
                head, state = await asyncio.to_thread(read_backup, content, self.target.credentials.passphrase.encode())
                if head.taken_at.ToNanoseconds() > cluster.restoration.taken_at.ToNanoseconds():
                    return await asyncio.to_thread(codec.load, state)
            except (ResticError, BackupFileError, codec.SnapshotError) as error:
                if isinstance(error, ResticError) and error.cause not in _LASTING:
                    raise
                self._note_unread("The latest copy of the state", error)
        return self.store.snapshot

    def _catch_up(self, later: BackupSeries, view: View, changes: ChangeSetBuilder) -> None:
        own = view.backup_series.get(later.id)
        if (series := caught_up(own, later, self.target.id)) != own:
            changes.update(series)

    async def _find_newer(self, series: BackupSeries, turns: asyncio.Semaphore) -> None:
        restic = opened(self.target, series.spec.repository)
        try:
            async with turns:
                newer = _after_records(series, await restic.snapshots())
                found = [await self._record_of(series, restic, snapshot) for snapshot in newer[-_MAX_FOUND:]]
        except ResticError as error:
            if error.cause in _LASTING:
                self._note_unread(f"The repository of {name_of(series)}", error)
            elif error.cause is not Cause.NO_REPOSITORY:
                self.obstacle = f"The repository {series.spec.repository} could not be read. {error}"
            return

        def add(current: BackupSeries) -> None:
            if current.records == series.records:  # else they may be this cluster's
                set_records(current, [*current.records, *found])

        await change_series(self.store, self.term, [series.id], add)

    async def _record_of(self, series: BackupSeries, restic: Restic, snapshot: Snapshot) -> BackupRecord:
        sizes, taken_s = await restic.file_sizes(snapshot.id), int(snapshot.time.timestamp())
        return BackupRecord(
            snapshot_id=snapshot.id,
            target_id=self.target.id,
            taken_s=taken_s,
            ended_s=taken_s,
            size_bytes=sum(sizes.values()),
            is_dump="/dump" in sizes,
            node_name=series.spec.node_name,
            doubts=[_UNRECORDED],
        )

    def _find_repositories(self) -> None:
        """Name those that no copy of the state knows. restic cannot list them, so this takes a folder. Blocks."""
        url = self.target.spec.url
        if scheme_of(url) != "folder":
            return
        try:
            paths = {f"volumes/{file.parts[-3]}" for file in on_machine(url).glob("volumes/*/snapshots/*")}
        except OSError as error:
            self._note_unread("The list of repositories", error)
            return
        known = {series.spec.repository for series in self.store.snapshot.backup_series.values()}
        for path in sorted(paths - known):
            self.unaccounted.append(f"The cluster has no record of the backups in {url}/{path}; read them with restic.")

    def _note_unread(self, subject: str, error: Exception) -> None:
        self.unaccounted.append(
            f"{subject} in {name_of(self.target)} could not be read; look for newer backups with restic. {error}"
        )

    def _finish(self, latest: View, view: View, changes: ChangeSetBuilder) -> None:
        if self.target.id not in view.backup_targets:
            return
        target = copy_of(view.backup_targets[self.target.id])
        target.is_unread, target.state.error = False, ""
        target.unaccounted[:] = self.unaccounted[:_MAX_UNACCOUNTED]
        target.state.known_snapshot_ids[:] = known_snapshots(latest, target.id)
        del target.images[:]
        target.images.extend(latest.backup_targets.get(target.id, self.target).images)
        changes.update(target)

    def _fail(self, why: str, view: View, changes: ChangeSetBuilder) -> None:
        current = view.backup_targets.get(self.target.id)
        if current is not None and (current.spec, current.credentials) == (self.target.spec, self.target.credentials):
            target = copy_of(current)
            target.state.error, target.state.failed_s = why, int(time.time())
            changes.update(target)


def _after_records(series: BackupSeries, snapshots: list[Snapshot]) -> list[Snapshot]:
    known = {record.snapshot_id for record in (*series.records, *series.expired, *series.lost)}
    last = max((index for index, snapshot in enumerate(snapshots) if snapshot.id in known), default=-1)
    return snapshots[last + 1 :]

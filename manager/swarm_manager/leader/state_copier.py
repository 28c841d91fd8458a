"""Stores the cluster's state in every backup target, when `core/backups/state_copies.py` says so."""

import asyncio
import time
from functools import partial

import structlog
from swarm_api.backup_target_state_pb2 import BackupTarget, StateBackup
from swarm_api.kinds import BACKUP_SERIES, BACKUP_TARGET, CLUSTER, GROUP, USER, name_of
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import PATIENCE_S, Restic
from swarm_api.restic.targets import STATE_FILE, STATE_REPOSITORY
from swarm_api.security.backup_file import write_backup

from swarm_manager.control.backup import head_of
from swarm_manager.control.backup_repositories import opened, require_target
from swarm_manager.core.backups.checks import is_wanted
from swarm_manager.core.backups.state_copies import INTERVAL_S, known_snapshots, records_digest, wait_s
from swarm_manager.core.state import codec
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.leader.jobs import Jobs, commit
from swarm_manager.leader.state_upkeep import look_after_state, unlock_state
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import cluster_of

_log = structlog.get_logger("backups")
_WATCHED = (BACKUP_TARGET, BACKUP_SERIES, USER, GROUP, CLUSTER)
_BATCH_WINDOW_S = 0.5
_WORK_FACTOR = 15  # as restic's own, which guards the file; the usual one would take 256 MiB of the leader


class StateCopier:
    """Has one job for each target that is due, so that one which hangs holds up no other."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        copied: dict[str, BackupTarget] = {}  # each target with a job, as it was when that began
        async with self._store.subscribe(*_WATCHED) as changes, asyncio.TaskGroup() as group:
            jobs: Jobs[str] = Jobs(group, changes.wake)
            while True:
                busy = jobs.running
                copied = {key: old for key, old in copied.items() if key in busy and not self._is_outdated(old)}
                digest, pause_s = records_digest(self._store.snapshot), float(INTERVAL_S)
                for target in self._store.snapshot.backup_targets.values():
                    if target.read_only or target.is_unread:
                        continue
                    left_s = wait_s(target.state, digest, time.time())
                    if left_s and not is_wanted(target.check, target):
                        pause_s = min(pause_s, left_s)
                    elif target.id not in busy:
                        copied[target.id] = target
                jobs.keep({key: partial(self.copy_to, target, term) for key, target in copied.items()})
                await changes.wait(pause_s)
                await asyncio.sleep(_BATCH_WINDOW_S)

    async def copy_to(self, target: BackupTarget, term: int) -> None:
        """Store the state once, and record the outcome. The first copy of each hour checks and thins out the others."""
        restic = opened(target, STATE_REPOSITORY, PATIENCE_S)
        try:
            repository_id = await self._identify(target)
            outcome = await self._store_state(restic, target, term)
            outcome.repository_id = repository_id
        except ResticError as error:
            _log.warning("the cluster's state was not backed up", target=name_of(target), reason=str(error))
            outcome = StateBackup(error=str(error), failed_s=int(time.time()))
        await commit(self._store, term, partial(self._record, target, outcome))
        is_new_hour = 0 < target.state.taken_s // INTERVAL_S < outcome.taken_s // INTERVAL_S
        is_retry = target.check.is_incomplete and not outcome.error
        if is_new_hour or is_retry or is_wanted(target.check, target):
            await look_after_state(self._store, target.id, term, thin_out=is_new_hour)

    async def _identify(self, target: BackupTarget) -> str:
        """Prove that this is the right place, and return the id to remember it by."""
        found = await require_target(target)
        cluster = cluster_of(self._store.snapshot)
        if not target.state.repository_id:
            snapshots = await opened(target, STATE_REPOSITORY).snapshots()
            if any(cluster.id not in snapshot.tags for snapshot in snapshots):
                raise ResticError(Cause.OTHER_PLACE, f"{target.spec.url} has the backups of another cluster")
        return found

    async def _store_state(self, restic: Restic, target: BackupTarget, term: int) -> StateBackup:
        passphrase = target.credentials.passphrase
        view = await self._store.read()
        head = head_of(view, term)
        head.target_id = target.id
        content = await asyncio.to_thread(
            lambda: b"".join(write_backup(head, codec.dump(view), passphrase.encode(), work_factor=_WORK_FACTOR))
        )
        try:
            stored = await restic.store(STATE_FILE, content, [head.cluster_id])
        except ResticError as error:
            if error.cause is not Cause.LOCKED:
                raise
            await unlock_state(target)
            stored = await restic.store(STATE_FILE, content, [head.cluster_id])
        return StateBackup(
            snapshot_id=stored.id,
            taken_s=head.taken_at.seconds,
            index=view.index,
            records_digest=records_digest(view),
            known_snapshot_ids=known_snapshots(view, target.id),
        )

    def _record(self, target: BackupTarget, outcome: StateBackup, view: View, changes: ChangeSetBuilder) -> None:
        if not self._is_outdated(target):
            changed = copy_of(view.backup_targets[target.id])
            changed.state.error, changed.state.failed_s = "", 0
            if outcome.snapshot_id:
                del changed.state.known_snapshot_ids[:]
            changed.state.MergeFrom(outcome)
            changes.update(changed)

    def _is_outdated(self, target: BackupTarget) -> bool:
        current = self._store.snapshot.backup_targets.get(target.id)
        return current is None or (current.spec, current.credentials) != (target.spec, target.credentials)

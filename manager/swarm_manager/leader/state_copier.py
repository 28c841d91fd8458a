"""Stores the cluster's state in every backup target, when `core/backups/state_copies.py` says so."""

import asyncio
import time
from functools import partial

import structlog
from swarm_api.backup_target_state_pb2 import BackupTarget, StateBackup
from swarm_api.kinds import name_of
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import PATIENCE_S, Restic
from swarm_api.restic.targets import STATE_FILE, STATE_REPOSITORY
from swarm_api.security.backup_file import write_backup

from swarm_manager.control.backup import head_of
from swarm_manager.control.backup_repositories import opened
from swarm_manager.core.backups.state_copies import INTERVAL_S, records_digest, wait_s
from swarm_manager.core.state import codec
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.leader.jobs import Jobs, commit
from swarm_manager.leader.state_changes import StateChanges
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_log = structlog.get_logger("backups")
_BATCH_WINDOW_S = 0.5
_WORK_FACTOR = 15  # as restic's own, which guards the file; the usual one would take 256 MiB of the leader
_KEPT = ("--keep-last=10", "--keep-hourly=24", "--keep-daily=14")


class StateCopier:
    """Has one job for each target that is due, so that one which hangs holds up no other."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        changes = StateChanges(self._store, lambda view: (view.backup_targets, view.backup_series))
        copied: dict[str, BackupTarget] = {}  # each target with a job, as it was when that began
        async with asyncio.TaskGroup() as group:
            group.create_task(changes.follow())
            jobs: Jobs[str] = Jobs(group, changes.wake)
            while True:
                busy = jobs.running
                copied = {key: old for key, old in copied.items() if key in busy and not self._is_outdated(old)}
                digest, pause_s = records_digest(self._store.snapshot), float(INTERVAL_S)
                for target in self._store.snapshot.backup_targets.values():
                    if left_s := wait_s(target.state, digest, time.time()):
                        pause_s = min(pause_s, left_s)
                    elif target.id not in busy:
                        copied[target.id] = target
                jobs.keep({key: partial(self.copy_to, target, term) for key, target in copied.items()})
                await changes.wait(pause_s)
                await asyncio.sleep(_BATCH_WINDOW_S)

    async def copy_to(self, target: BackupTarget, term: int) -> None:
        """Store the state once, and record the outcome. The first copy of each hour thins out the older ones."""
        restic = opened(target, STATE_REPOSITORY, PATIENCE_S)
        try:
            outcome = await self._store_state(restic, target.credentials.passphrase, term)
        except ResticError as error:
            _log.warning("the cluster's state was not backed up", target=name_of(target), reason=str(error))
            outcome = StateBackup(error=str(error), failed_s=int(time.time()))
        await commit(self._store, term, partial(self._record, target, outcome))
        if 0 < target.state.taken_s // INTERVAL_S < outcome.taken_s // INTERVAL_S:
            try:
                await restic.unlock(remove_all=True)
                await restic.run("forget", "--prune", *_KEPT)
            except ResticError as error:
                _log.warning("old copies of the state were not deleted", target=name_of(target), reason=str(error))

    async def _store_state(self, restic: Restic, passphrase: str, term: int) -> StateBackup:
        view = await self._store.read()
        head = head_of(view, term)
        content = await asyncio.to_thread(
            lambda: b"".join(write_backup(head, codec.dump(view), passphrase.encode(), work_factor=_WORK_FACTOR))
        )
        try:
            stored = await restic.store(STATE_FILE, content, [head.cluster_id])
        except ResticError as error:
            if error.cause is not Cause.LOCKED:
                raise
            await restic.unlock(remove_all=True)  # only leaders write here, so an earlier one has left it
            stored = await restic.store(STATE_FILE, content, [head.cluster_id])
        return StateBackup(
            snapshot_id=stored.id, taken_s=head.taken_at.seconds, index=view.index, records_digest=records_digest(view)
        )

    def _record(self, target: BackupTarget, outcome: StateBackup, view: View, changes: ChangeSetBuilder) -> None:
        if not self._is_outdated(target):
            changed = copy_of(view.backup_targets[target.id])
            changed.state.error, changed.state.failed_s = "", 0
            changed.state.MergeFrom(outcome)
            changes.update(changed)

    def _is_outdated(self, target: BackupTarget) -> bool:
        current = self._store.snapshot.backup_targets.get(target.id)
        return current is None or (current.spec, current.credentials) != (target.spec, target.credentials)

"""Work on the repository with the cluster's state between its copies: checks it, and thins out the old copies."""

import socket
import time
from collections.abc import Callable
from functools import partial

import structlog
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.kinds import name_of
from swarm_api.restic.errors import ResticError
from swarm_api.restic.repository import PATIENCE_S
from swarm_api.restic.targets import STATE_REPOSITORY

from swarm_manager.control.backup_repositories import check_repository, opened, remove_locks_of
from swarm_manager.core.backups.checks import note_check, note_reading, state_plan
from swarm_manager.core.backups.state_copies import KEPT_DAYS
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.leader.jobs import commit
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_log = structlog.get_logger("backups")
_KEPT = ("--keep-last=10", "--keep-hourly=24", f"--keep-daily={KEPT_DAYS}")


async def look_after_state(store: Store, target_id: str, term: int, *, thin_out: bool) -> None:
    """Check the repository and record the result. Old copies are deleted only if it has passed."""
    view = store.snapshot
    if (target := view.backup_targets.get(target_id)) is None:
        return
    plan = state_plan(target, int(time.time()))
    found = await check_repository(target, STATE_REPOSITORY, plan)
    check = copy_of(target.check)
    note_check(check, view, {target_id: found}, int(time.time()), plan.snapshot_ids)
    note_reading(check, [plan])
    change = partial(_change, store, term, target_id)
    await change(lambda current: current.check.CopyFrom(check))
    if check.error or not thin_out:
        return
    await change(lambda current: setattr(current, "pruning_host", socket.gethostname()))
    try:
        await unlock_state(target)
        await opened(target, STATE_REPOSITORY, PATIENCE_S).run("forget", "--prune", *_KEPT)
    except ResticError as error:
        _log.warning("old copies of the state were not deleted", target=name_of(target), reason=str(error))
    await change(lambda current: current.ClearField("pruning_host"))


async def unlock_state(target: BackupTarget) -> None:
    """Remove the locks of dead processes, and that of a leader that ended while it deleted copies."""
    if target.pruning_host not in ("", socket.gethostname()):
        await remove_locks_of(target, STATE_REPOSITORY, target.pruning_host)
    await opened(target, STATE_REPOSITORY).unlock()


async def _change(store: Store, term: int, target_id: str, change: Callable[[BackupTarget], None]) -> None:
    def decide(view: View, changes: ChangeSetBuilder) -> None:
        if target_id in view.backup_targets:
            changed = copy_of(view.backup_targets[target_id])
            change(changed)
            changes.update(changed)

    await commit(store, term, decide)

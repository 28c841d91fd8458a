"""The repositories in a backup target, as managers keep them. Failures are ResticError.

The target's passphrase opens all of them. That of a volume has a second password, which is all that its node gets.

The repository with the cluster's state is made when the target is added, and is the proof that an address still leads
to that target. No other repository is made, and no backup counts as lost, without this proof.
"""

import asyncio
import hmac
import json
import os
from collections.abc import Collection

from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.files.machine_files import on_machine
from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import Restic
from swarm_api.restic.targets import STATE_REPOSITORY, repository_in, scheme_of
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.repository_damage import inspect
from swarm_manager.core.backups.checks import CheckPlan, Inspection
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.managers import cluster_of

_PATIENCE_S = 60.0  # for commands that move no data
_CHECK_PATIENCE_S = 6 * 3600.0  # restic is silent while it reads
_TEST_PATIENCE_S = 45.0  # an admin waits


def node_repository(target: BackupTarget, path: str) -> ResticRepository:
    """Return a repository with a password that opens no other, and tells nothing of the passphrase."""
    repository = _repository(target, path)
    key = target.credentials.seed + target.credentials.passphrase.encode()
    repository.password = hmac.new(key, path.encode(), "sha256").hexdigest()
    return repository


def opened(target: BackupTarget, path: str, patience_s: float = _PATIENCE_S) -> Restic:
    """Return a repository, opened by the passphrase."""
    return Restic(_repository(target, path), patience_s)


async def require_target(target: BackupTarget) -> str:
    """Prove that the address leads to the target that was added. Return the id of the repository with the state."""
    try:
        config = await opened(target, STATE_REPOSITORY).run("cat", "config", "--no-lock")
    except ResticError as error:
        if error.cause is not Cause.NO_REPOSITORY:
            raise
        raise _emptied(target) from error
    found: str = json.loads(config)["id"]
    if target.state.repository_id not in ("", found):
        raise ResticError(Cause.OTHER_PLACE, f"{target.spec.url} has other repositories")
    return found


async def ensure_repository(target: BackupTarget, path: str) -> None:
    """Get a repository ready for a backup, and make it if it is missing."""
    await _get_ready(target, path, may_be_new=True)


async def require_repository(target: BackupTarget, path: str) -> None:
    """Get a repository ready that has had backups. A new one in its place would hide their loss."""
    await _get_ready(target, path, may_be_new=False)


async def has_snapshot(target: BackupTarget, path: str, snapshot_id: str) -> bool:
    """Say whether this manager sees a snapshot."""
    return snapshot_id in (await _listed(target, path) or ())


async def check_repository(target: BackupTarget, path: str, plan: CheckPlan) -> Inspection:
    """Check a repository. A failure is part of the result."""
    try:
        listed = await _listed(target, path)
        if listed is None or not plan.snapshot_ids <= listed:
            await require_target(target)
            # The target may have been away for just that moment.
            if (again := await _listed(target, path)) is not None:
                listed = again.union(listed or ())
        if listed is None:
            return Inspection(plan.snapshot_ids, is_repaired=plan.repair)
        return await inspect(opened(target, path, _CHECK_PATIENCE_S), listed, plan)
    except ResticError as error:
        return Inspection(obstacle=str(error))


async def forget_snapshots(target: BackupTarget, path: str, snapshot_ids: Collection[str]) -> None:
    """Delete snapshots and their data."""
    restic = opened(target, path)
    await restic.unlock()
    await restic.forget(snapshot_ids)
    await restic.prune()


async def remove_locks_of(target: BackupTarget, path: str, hostname: str) -> None:
    """Remove the exclusive lock of a former leader, which restic would take for live for half an hour."""
    restic = opened(target, path)
    ids = (await restic.run("list", "locks", "--no-lock")).decode().split()
    locks = [json.loads(await restic.run("cat", "lock", "--no-lock", lock_id)) for lock_id in ids]
    if locks and all(lock["exclusive"] and lock["hostname"] == hostname for lock in locks):
        await restic.unlock(remove_all=True)


async def prepare_target(target: BackupTarget, view: View) -> None:
    """Prove that a target can be written and is this cluster's alone, and make the repository for the state."""
    url, restic = target.spec.url, opened(target, STATE_REPOSITORY, _TEST_PATIENCE_S)
    if scheme_of(url) == "folder" and not await asyncio.to_thread(lambda: os.path.isdir(on_machine(url))):  # noqa: PTH112 - this one raises nothing
        raise RefusedError(f"The leader has no folder {url}; mount the same shared storage there on every node.")
    try:
        snapshots = await restic.snapshots()
    except ResticError as error:
        if error.cause is not Cause.NO_REPOSITORY:
            raise
        await _refuse_wrong_place(target, view)
        await restic.init()
        return
    if any(cluster_of(view).id not in snapshot.tags for snapshot in snapshots):
        raise RefusedError(
            f"{url} has the backups of another cluster",
            Remedy(
                action="Choose another path, or restore that cluster from it.",
                cli="choose another path, or get that cluster back with 'swarm-cli cluster restore --from'",
            ),
        )
    if target.read_only:
        return
    try:
        await restic.run("list", "keys")  # it writes a lock
    except ResticError as error:
        if error.cause is not Cause.LOCKED:
            raise


def _repository(target: BackupTarget, path: str) -> ResticRepository:
    repository = repository_in(target.spec, target.credentials, path)
    repository.read_only = target.read_only
    return repository


async def _get_ready(target: BackupTarget, path: str, *, may_be_new: bool) -> None:
    """Remove stale locks, or finish making the repository. The node's password comes last, and shows that it is."""
    for_node = node_repository(target, path)
    try:
        await Restic(for_node, _PATIENCE_S).unlock()
    except ResticError as error:
        if error.cause not in (Cause.NO_REPOSITORY, Cause.WRONG_PASSWORD):
            raise
        await require_target(target)
        if error.cause is Cause.NO_REPOSITORY:
            if not may_be_new:
                raise ResticError(Cause.VANISHED, path) from error
            await opened(target, path).init()
        await opened(target, path).add_password(for_node.password)


async def _listed(target: BackupTarget, path: str) -> frozenset[str] | None:
    """Return the ids of a repository's snapshots, or None if there is no repository."""
    try:
        return frozenset(snapshot.id for snapshot in await opened(target, path).snapshots())
    except ResticError as error:
        if error.cause is not Cause.NO_REPOSITORY:
            raise
        return None


async def _refuse_wrong_place(target: BackupTarget, view: View) -> None:
    """Raise unless a repository for the state may be made at the target's address, which has none."""
    stored = view.backup_targets.get(target.id, target)
    latest = {
        series.spec.repository: record.snapshot_id
        for series in view.backup_series.values()
        for record in series.records
        if record.target_id == target.id
    }
    if stored.spec.url != target.spec.url:
        if latest:
            raise RefusedError(
                f"{target.spec.url} lacks this target's backups; copy them there, or add another target."
            )
        return
    if target.wanted_check.repair and target.wanted_check != stored.wanted_check:
        for path, snapshot_id in latest.items():
            if await has_snapshot(target, path, snapshot_id):
                return
    if latest or stored.state.snapshot_id:
        raise _emptied(target)


def _emptied(target: BackupTarget) -> ResticError:
    return ResticError(Cause.OTHER_PLACE, f"{target.spec.url} has no such repository as '{STATE_REPOSITORY}'")

"""The repositories in a backup target, as managers keep them. Failures are ResticError.

The target's passphrase opens all of them. That of a volume has a second password, which is all that its node gets.
"""

import asyncio
import hmac
import os
from collections.abc import Collection

from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.files.machine_files import on_machine
from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import Restic
from swarm_api.restic.targets import STATE_REPOSITORY, repository_in, scheme_of
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.managers import cluster_of

_PATIENCE_S = 60.0  # for commands that move no data
_TEST_PATIENCE_S = 45.0  # an admin waits


def node_repository(target: BackupTarget, path: str) -> ResticRepository:
    """Return a repository with a password that opens no other, and tells nothing of the passphrase."""
    repository = repository_in(target.spec, target.credentials, path)
    key = target.credentials.seed + target.credentials.passphrase.encode()
    repository.password = hmac.new(key, path.encode(), "sha256").hexdigest()
    return repository


def opened(target: BackupTarget, path: str, patience_s: float = _PATIENCE_S) -> Restic:
    """Return a repository, opened by the passphrase."""
    return Restic(repository_in(target.spec, target.credentials, path), patience_s)


async def ensure_repository(target: BackupTarget, path: str) -> None:
    """Make a volume's repository, or finish making it. The node's password comes last, so it shows that all is done."""
    for_node = node_repository(target, path)
    try:
        if await Restic(for_node, _PATIENCE_S).exists():
            return
        await opened(target, path).init()
    except ResticError as error:
        if error.cause not in (Cause.WRONG_PASSWORD, Cause.EXISTS):
            raise
    await opened(target, path).add_password(for_node.password)


async def forget_snapshots(target: BackupTarget, path: str, snapshot_ids: Collection[str]) -> None:
    """Delete snapshots and their data. No backup or restore may use the repository: every lock counts as stale."""
    restic = opened(target, path)
    await restic.unlock(remove_all=True)
    await restic.forget(snapshot_ids)
    await restic.prune()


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
        if _leaves_records(target, view):
            raise RefusedError(f"{url} lacks this target's backups; copy them there, or add another target.") from error
        await restic.init()
        return
    if any(cluster_of(view).id not in snapshot.tags for snapshot in snapshots):
        raise RefusedError(
            f"{url} has the backups of another cluster",
            Remedy(
                action="Choose another path, or restore that cluster from it.",
                cli="choose another path, or get that cluster back with 'swarm-cli restore --from'",
            ),
        )
    try:
        await restic.run("list", "keys")  # it writes a lock
    except ResticError as error:
        if error.cause is not Cause.LOCKED:
            raise


def _leaves_records(target: BackupTarget, view: View) -> bool:
    """Say whether the target has a new address, and backups at its old one."""
    is_moved = view.backup_targets.get(target.id, target).spec.url != target.spec.url
    records = (record for series in view.backup_series.values() for record in series.records)
    return is_moved and any(record.target_id == target.id for record in records)

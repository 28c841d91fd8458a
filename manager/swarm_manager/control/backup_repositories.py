"""The repositories in a backup target, as managers keep them. Failures are ResticError.

The target's passphrase opens all of them. That of a volume has a second password, which is all that its node gets.
"""

import hmac
from collections.abc import Collection

from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import Restic
from swarm_api.restic.targets import repository_in

_PATIENCE_S = 60.0  # for commands that move no data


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

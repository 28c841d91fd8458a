"""Fetches the cluster's state from a backup target, on a machine that has no cluster to ask."""

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC
from pathlib import Path
from tempfile import TemporaryDirectory

from swarm_api.backup_target_state_pb2 import BackupCredentials, BackupTargetSpec
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import Restic, Snapshot
from swarm_api.restic.targets import STATE_FILE, STATE_REPOSITORY, TargetError, repository_in

from swarm_cli.errors import CliError, InputError

_PATIENCE_S = 60.0
_SHOWN = 5


@contextmanager
def fetched_state(
    spec: BackupTargetSpec, credentials: BackupCredentials, snapshot_id: str, folder: Path
) -> Iterator[str]:
    """Give the path of a temporary backup file in the folder, with this snapshot or else the latest."""
    with ExitStack() as files:
        try:
            restic = Restic(repository_in(spec, credentials, STATE_REPOSITORY), _PATIENCE_S)
            content = asyncio.run(_load(restic, snapshot_id))
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            path = Path(files.enter_context(TemporaryDirectory(dir=folder)), STATE_FILE)
            path.write_bytes(content)
        except TargetError as error:
            raise InputError(str(error)) from error
        except ResticError as error:
            raise CliError(str(error)) from error
        except OSError as error:
            raise CliError(f"The backup cannot be written to {folder}: {error.strerror}.") from error
        yield str(path)


async def _load(restic: Restic, snapshot_id: str) -> bytes:
    snapshots = await restic.snapshots()
    if not snapshots:
        raise CliError("The target has no copy of a cluster's state; check its address.")
    fitting = [snapshot for snapshot in snapshots if not snapshot_id or snapshot_id.startswith(snapshot.id)]
    if not fitting:
        raise InputError(f"The target has no snapshot {snapshot_id!r} of the state. {_choices(snapshots)}")
    if len({snapshot.tags for snapshot in fitting}) > 1:
        raise InputError(f"The target has the states of several clusters. {_choices(snapshots)}")
    try:
        return await restic.load(fitting[-1].id, STATE_FILE)
    except ResticError as error:
        if error.cause is not Cause.DAMAGED:
            raise
        raise CliError(f"{fitting[-1].id}: {error} {_choices(snapshots)}") from error


def _choices(snapshots: list[Snapshot]) -> str:
    latest = (f"{snapshot.id} ({snapshot.time.astimezone(UTC):%F %T} UTC)" for snapshot in snapshots[-_SHOWN:])
    return f"The latest for --snapshot are {', '.join(latest)}."

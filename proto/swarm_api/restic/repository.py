"""The commands of restic, 0.14 or later.  Each fails with ResticError, and ends restic when it is cancelled."""

import json
from collections.abc import Collection, Iterable
from contextlib import AbstractAsyncContextManager, ExitStack
from datetime import datetime
from typing import NamedTuple

from swarm_api.node_backups_pb2 import ResticRepository, StoredSnapshot
from swarm_api.restic.access import memory_file
from swarm_api.restic.errors import Cause, ResticError, require_complete
from swarm_api.restic.process import Process, running

PATIENCE_S = 300.0
_PRUNE_PATIENCE_S = 6 * 3600.0
_ID_DIGITS = 8  # all that 0.14 tells of a new snapshot


class Snapshot(NamedTuple):
    """A snapshot as restic lists it, which does not show that it is whole."""

    id: str
    time: datetime
    tags: tuple[str, ...]


class Restic:
    """One repository.  A command fails when nothing has passed for `patience_s`."""

    def __init__(self, repository: ResticRepository, patience_s: float = PATIENCE_S) -> None:
        self._repository = repository
        self._patience_s = patience_s

    async def run(self, *arguments: str) -> bytes:
        """Return the output of any command.  One that has passed over what it could not read has failed."""
        async with self._running(*arguments) as process:
            output = await process.finish()
            require_complete(process.printed())
            return output

    async def exists(self) -> bool:
        """Say whether the repository is there; ResticError if the password does not open it."""
        try:
            await self.run("cat", "config", "--no-lock")
        except ResticError as error:
            if error.cause is not Cause.NO_REPOSITORY:
                raise
            return False
        return True

    async def init(self) -> None:
        """Make the repository."""
        await self.run("init")

    async def add_password(self, password: str) -> None:
        """Let another password open the repository, too."""
        with ExitStack() as files:
            await self.run("key", "add", "--new-password-file", memory_file(password, files))

    async def snapshots(self) -> list[Snapshot]:
        """List the snapshots, the oldest first."""
        snapshots = (
            Snapshot(found["id"][:_ID_DIGITS], datetime.fromisoformat(found["time"]), tuple(found.get("tags") or ()))
            for found in json.loads(await self.run("snapshots", "--json", "--no-lock")) or ()
        )
        return sorted(snapshots, key=lambda snapshot: snapshot.time)

    async def file_sizes(self, snapshot_id: str) -> dict[str, int]:
        """Return the size in bytes of each file of a snapshot, by its path."""
        entries = map(json.loads, (await self.run("ls", "--json", "--no-lock", "--", snapshot_id)).splitlines())
        return {entry["path"]: entry.get("size", 0) for entry in entries if entry.get("type") == "file"}

    async def forget(self, snapshot_ids: Collection[str]) -> None:
        """Delete snapshots; those that are gone already are fine."""
        if not snapshot_ids:
            return
        await self.run("forget", "--", *snapshot_ids)
        # restic 0.17 and 0.18 exit with 0 when they may not delete.
        present = {snapshot.id for snapshot in await self.snapshots()}
        if left := present.intersection(snapshot_ids):
            raise ResticError(Cause.DENIED, f"snapshot {min(left)} was not deleted")

    async def prune(self) -> None:
        """Delete the data that no snapshot needs."""
        await Restic(self._repository, _PRUNE_PATIENCE_S).run("prune", "--quiet")

    async def unlock(self, *, remove_all: bool = False) -> None:
        """Remove the locks of this machine's dead processes and those older than 30 minutes, or all."""
        await self.run("unlock", *(["--remove-all"] if remove_all else []))

    def storing(self, filename: str, tags: Iterable[str] = ()) -> AbstractAsyncContextManager[Process]:
        """Take one file as a stream.  It becomes a snapshot only by `commit` within the block."""
        options = [f"--stdin-filename={filename}", "--host=raftswarm", *(f"--tag={tag}" for tag in tags)]
        return self._running("backup", "--json", "--quiet", "--stdin", *options)

    def loading(self, snapshot_id: str, filename: str) -> AbstractAsyncContextManager[Process]:
        """Give a snapshot's file as a stream.  It takes no lock, so a full or locked target can be read."""
        return self._running("dump", "--no-lock", "--", snapshot_id, f"/{filename}")

    async def store(self, filename: str, content: bytes, tags: Iterable[str] = ()) -> StoredSnapshot:
        """Make a snapshot of one file."""
        async with self.storing(filename, tags) as process:
            await process.on_thread(process.write, content)
            return await commit(process)

    async def load(self, snapshot_id: str, filename: str) -> bytes:
        """Return a snapshot's file."""
        async with self.loading(snapshot_id, filename) as process:
            return await process.finish()

    async def read_through(self, snapshot_id: str) -> None:
        """Read all of a snapshot, and keep nothing."""
        async with self.loading(snapshot_id, "") as process:
            while await process.on_thread(process.read):
                pass

    def _running(self, *arguments: str) -> AbstractAsyncContextManager[Process]:
        return running(self._repository, *arguments, patience_s=self._patience_s)


async def commit(process: Process) -> StoredSnapshot:
    """Make a snapshot of what was written to a process of `Restic.storing`."""
    size_bytes = process.passed_bytes
    for line in (await process.finish()).splitlines():
        if b'"snapshot_id"' in line:
            summary = json.loads(line[line.index(b"{") :])
            if summary["total_bytes_processed"] == size_bytes:
                snapshot_id = summary["snapshot_id"][:_ID_DIGITS]
                return StoredSnapshot(id=snapshot_id, size_bytes=size_bytes, added_bytes=summary["data_added"])
    raise ResticError(Cause.OTHER, f"it did not confirm a snapshot of {size_bytes} bytes")

"""Reads large snapshots faster than `restic dump` does before 0.17.

That asks the target for one chunk of about 1 MB after the other, on one core.  `restic restore` fetches several packs
at a time, but only into a file, so it is used where the disk has room to spare.
"""

import asyncio
import json
import re
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from swarm_api.defaults import MIN_FREE_DISK_BYTES
from swarm_api.ids import new_id
from swarm_api.node_backups_pb2 import RestoreSnapshotRequest, StoredSnapshot
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.process import Process, running
from swarm_api.restic.repository import PATIENCE_S, Restic
from swarm_api.runtime.uninterrupted import uninterrupted

from swarm_worker.volumes.snapshots import filename
from swarm_worker.volumes.staging import Staging, clear_noted

MIN_BYTES = 16 * 1024 * 1024  # one pack
_ROOM_FACTOR = 4  # the snapshot's file, what is made of it, and as much again for other restores
_SERIAL_VERSION = re.compile(rb"restic 0\.1[4-6]\.")


@asynccontextmanager
async def fetching(request: RestoreSnapshotRequest, neighbour: Path, notes: Path) -> AsyncIterator[Process]:
    """Give the snapshot's file as `Restic.loading` does.  It may pass through a folder next to `neighbour`."""
    restic, snapshot = Restic(request.repository), request.snapshot
    name = filename(is_dump=snapshot.is_dump)
    if not await _is_worthwhile(restic, snapshot.size_bytes, neighbour.parent):
        async with restic.loading(snapshot.id, name) as process:
            yield process
        return
    full_id = await _checked_id(restic, snapshot, name)
    async with _private_folder(neighbour, notes) as folder:
        arguments = ("restore", "--no-lock", "--quiet", f"--target={folder}", "--", full_id)
        async with running(request.repository, *arguments, patience_s=PATIENCE_S) as process:
            await process.finish()
            with (folder / name).open("rb") as file:  # closing it ends a reader that was cancelled
                process.read_from(file)
                yield process


@asynccontextmanager
async def _private_folder(neighbour: Path, notes: Path) -> AsyncIterator[Path]:
    """Yield a new folder, which the next worker deletes if this one dies."""
    note = notes / f"fetching.{new_id()}"
    folder = neighbour.with_name(note.name)
    try:
        await uninterrupted(asyncio.to_thread(Staging(neighbour, note.name).note_as, note))
        folder.mkdir(0o700)
        yield folder
    finally:
        await uninterrupted(asyncio.to_thread(clear_noted, note))


async def _checked_id(restic: Restic, snapshot: StoredSnapshot, name: str) -> str:
    """Return the whole id of a snapshot that has just its file.  Another node made it, and restic writes as root."""
    listing = await restic.run("ls", "--no-lock", "--json", "--", snapshot.id, "/")
    if not listing:
        raise ResticError(Cause.NO_SNAPSHOT, snapshot.id)
    header, *entries = map(json.loads, listing.splitlines())
    found = [(entry["name"], entry["type"], entry.get("size")) for entry in entries]
    if found != [(name, "file", snapshot.size_bytes)]:
        raise ResticError(Cause.DAMAGED, f"it is not the file of {snapshot.size_bytes} bytes that was stored")
    return str(header["id"])


async def _is_worthwhile(restic: Restic, size_bytes: int, disk: Path) -> bool:
    if size_bytes < MIN_BYTES or shutil.disk_usage(disk).free < _ROOM_FACTOR * size_bytes + MIN_FREE_DISK_BYTES:
        return False
    return bool(_SERIAL_VERSION.match(await restic.run("version")))

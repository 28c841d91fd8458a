"""The one file of a snapshot, to and from restic: a volume as an uncompressed tar archive, or a dump."""

import stat
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import IO, cast

from swarm_api.node_backups_pb2 import StoredSnapshot
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.process import Process
from swarm_api.streams.volume_chunks import chunks_of, parts_of
from swarm_api.streams.volume_file import READ_ERRORS, tar_blocks, tar_members, tar_parts
from swarm_api.volumes_pb2 import FilePart, VolumeChunk

from swarm_worker.transfers.disk import require_room
from swarm_worker.volumes.reader import Changes, read_folder


def filename(*, is_dump: bool) -> str:
    """Return the file's name in the snapshot."""
    return "dump" if is_dump else "volume.tar"


def dump_file(size_bytes: int) -> FilePart:
    """Describe a dump as the only file of its snapshot."""
    return FilePart(path=b"dump", mode=stat.S_IFREG | 0o644, size_bytes=size_bytes, modified_ns=time.time_ns())


def send_folder(folder: Path, restic: Process, *, live: bool) -> Changes:
    """Give restic the folder's files, and return how they changed meanwhile."""
    changes = Changes()
    with closing(read_folder(folder, live=live, changes=changes if live else None)) as chunks:
        for block in tar_blocks(chunks):
            restic.write(block)
    return changes


def send_parts(parts: Iterable[FilePart], restic: Process) -> None:
    """Give restic some of the archive's files."""
    batches = chunks_of(parts)  # small files go faster if many are read, and then many are packed
    for block in tar_members(part for batch in batches for part in batch.parts):
        restic.write(block)


def received_chunks(
    restic: Process, snapshot: StoredSnapshot, on_comment: Callable[[str], object] = lambda _: None
) -> Iterator[VolumeChunk]:
    """Yield the snapshot's files; ResticError in place of the last chunk unless they are whole."""
    return chunks_of(received_parts(restic, snapshot, on_comment))


def receive_dump(restic: Process, snapshot: StoredSnapshot, file: IO[bytes], disk: Path) -> None:
    """Copy a whole dump into a file on that disk, and rewind it."""
    require_room(disk, snapshot.size_bytes)
    file.writelines(part.data for part in received_parts(restic, snapshot))
    file.seek(0)


def received_parts(
    restic: Process, snapshot: StoredSnapshot, on_comment: Callable[[str], object] = lambda _: None
) -> Iterator[FilePart]:
    """Yield the snapshot's files; ResticError in place of the end unless they are whole."""
    size = snapshot.size_bytes
    try:
        if snapshot.is_dump:
            yield from parts_of(dump_file(size), [(0, size)], lambda _, length: restic.read(length))
        else:
            yield from tar_parts(cast("IO[bytes]", restic), on_comment)
    except READ_ERRORS as error:
        raise ResticError(Cause.DAMAGED, str(error)) from error
    if restic.read() or restic.passed_bytes != size:  # an archive that is cut between two files looks whole
        raise ResticError(Cause.DAMAGED, f"it does not have the {size} bytes that were stored")

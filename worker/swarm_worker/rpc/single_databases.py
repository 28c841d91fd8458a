"""Picks one database out of a snapshot's dump. The first reading finds it and its size, and the second hands it out."""

import io
from collections.abc import Iterable, Iterator
from typing import Any

from swarm_api.node_backups_pb2 import ReadSnapshotRequest
from swarm_api.restic.repository import Restic
from swarm_api.streams.volume_chunks import PART_BYTES, parts_of
from swarm_api.volumes_pb2 import FilePart

from swarm_worker.core.sql_dumps.choice import Choice, ChoiceError, choose
from swarm_worker.tasks.runtime import RefusedError
from swarm_worker.volumes.snapshots import dump_file, filename, received_parts


async def find_database(request: ReadSnapshotRequest) -> Choice | None:
    """Return what to hand out; None for the stored bytes. Raises RefusedError."""
    if not request.HasField("database"):
        return None
    async with Restic(request.repository).loading(request.snapshot.id, filename(is_dump=True)) as restic:
        dump = as_file(part.data for part in received_parts(restic, request.snapshot))
        try:
            return await restic.on_thread(choose, dump, request.database.encode())
        except ChoiceError as error:
            raise RefusedError(str(error)) from error


def database_parts(choice: Choice, stored: Iterable[FilePart]) -> Iterator[FilePart]:
    """Yield the file that has only the chosen database."""
    text = as_file(choice.text(as_file(part.data for part in stored)))
    yield from parts_of(dump_file(choice.size_bytes), [(0, choice.size_bytes)], lambda _, length: text.read(length))
    text.read()  # only its end shows that the dump is whole


def as_file(blocks: Iterable[bytes]) -> io.BufferedReader:
    """Return blocks of bytes as a file that can be read once."""
    return io.BufferedReader(_Blocks(blocks), PART_BYTES)


class _Blocks(io.RawIOBase):
    """Blocks of bytes, as a file that is read once."""

    def __init__(self, blocks: Iterable[bytes]) -> None:
        self._blocks = filter(None, blocks)
        self._rest = b""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        filled = bytearray(self._rest)
        while len(filled) < len(buffer) and (block := next(self._blocks, None)):
            filled += block
        size_bytes = min(len(filled), len(buffer))
        buffer[:size_bytes], self._rest = filled[:size_bytes], bytes(filled[size_bytes:])
        return size_bytes

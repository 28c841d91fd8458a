"""Picks one path out of a snapshot.  Its archive has no index, so it is read from the start."""

import stat
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from contextlib import aclosing

from swarm_api.node_backups_pb2 import ReadSnapshotRequest
from swarm_api.restic.repository import Restic
from swarm_api.streams.volume_chunks import chunks_of
from swarm_api.volumes_pb2 import FilePart, VolumeChunk

from swarm_worker.core.sql_dumps.choice import Choice
from swarm_worker.rpc.single_databases import database_parts, find_database
from swarm_worker.tasks.runtime import NotFoundError
from swarm_worker.volumes.snapshots import filename, received_parts

_Pick = Callable[[Iterable[FilePart]], Iterator[FilePart]]


async def read_path(request: ReadSnapshotRequest) -> AsyncGenerator[VolumeChunk]:
    """Yield the file, or the folder with all in it; NotFoundError if the snapshot lacks it."""
    selection = _Selection(request)
    database = await find_database(request) if selection.contains(filename(is_dump=True).encode()) else None
    for pick in selection.passes():
        async with aclosing(_picked(request, database, pick)) as chunks:
            async for chunk in chunks:
                chunk.is_last = False
                yield chunk
    if not selection.is_found:
        name = request.path[:200].decode(errors="replace")
        hint = "its only file is 'dump'" if request.snapshot.is_dump else "give a path from the top of the volume"
        raise NotFoundError(f"The backup has no {name!r}; {hint}, or choose another backup.")
    yield VolumeChunk(is_last=True)


async def _picked(request: ReadSnapshotRequest, database: Choice | None, pick: _Pick) -> AsyncGenerator[VolumeChunk]:
    snapshot = request.snapshot
    async with Restic(request.repository).loading(snapshot.id, filename(is_dump=snapshot.is_dump)) as restic:
        stored = received_parts(restic, snapshot)
        chunks = chunks_of(pick(database_parts(database, stored) if database else stored))
        while chunk := await restic.on_thread(lambda: next(chunks, None)):
            yield chunk


class _Selection:
    """The parts at or below a path.  A hard link to a file elsewhere gets that file's data in a second pass."""

    def __init__(self, request: ReadSnapshotRequest) -> None:
        self._request = request
        self._links: dict[bytes, list[FilePart]] = {}  # by the path that has their data
        self.is_found = False

    def passes(self) -> Iterator[_Pick]:
        """Yield a filter for each time that the snapshot has to be read."""
        yield self._inside
        if self._links:
            yield self._linked

    def _inside(self, parts: Iterable[FilePart]) -> Iterator[FilePart]:
        request = self._request
        for part in parts:
            if not self.contains(part.path):
                continue
            self.is_found = True
            if request.snapshot.is_dump:
                part.mode = stat.S_IFREG | 0o600
                part.modified_ns = request.taken_s * 10**9
            if request.without_data:
                if not part.has_more:
                    part.ClearField("data")
                    part.ClearField("offset")
                    yield part
            elif part.same_as and not self.contains(part.same_as):
                self._links.setdefault(part.same_as, []).append(part)
            else:
                yield part
            if part.path == request.path and not part.has_more and not request.snapshot.is_dump:
                return  # a folder comes after what is in it; only its end shows that a dump is whole

    def _linked(self, parts: Iterable[FilePart]) -> Iterator[FilePart]:
        for part in parts:
            if (origin := part.path) not in self._links:
                continue
            part.path = self._links[origin][0].path
            yield part
            if part.has_more:
                continue
            for link in self._links.pop(origin)[1:]:
                link.same_as = part.path
                yield link
            if not self._links:
                return
        raise NotFoundError("The backup lacks the data of a hard link; choose another backup.")

    def contains(self, path: bytes) -> bool:
        """Say whether the request asks for this path."""
        wanted = self._request.path
        return wanted in (b"", path) or path.startswith(wanted + b"/")

"""Gives BuildKit the context of a build, through the session.

As the body of the request, a context could be read only once, which fails with a `# syntax` line. So it is kept in a
file without a name. BuildKit downloads that file whole and unpacks it by its own rules, as it would a body.

But then `COPY .` would put an ignored or inline Dockerfile into the image. If the client added one, BuildKit asks for
the context and the Dockerfile apart: it gets a list of entries, and then requests the files by their positions.
"""

import asyncio
import contextlib
import hashlib
import os
import shutil
import stat
import tarfile
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path, PurePosixPath
from typing import IO, Any

from swarm_api.buildkit_pb2 import Data, FilePacket
from swarm_api.defaults import ADDED_DOCKERFILE, BUILD_DISK_RESERVE_BYTES

from swarm_worker.tasks.runtime import RefusedError

_MAX_ENTRIES = 1_000_000
_PART_BYTES = 256 * 1024
_GO_TYPES = {tarfile.REGTYPE: 0, tarfile.DIRTYPE: 1 << 31, tarfile.SYMTYPE: 1 << 27}
_GO_BITS = {stat.S_ISUID: 1 << 23, stat.S_ISGID: 1 << 22, stat.S_ISVTX: 1 << 20}


class BuildUpload:
    """A context as it arrived: an archive, compressed or not, or only a Dockerfile."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file

    async def send(self, *_: object) -> AsyncIterator[bytes]:
        """Answer BuildKit's call Pull. Several may run at once."""
        offset = 0
        while data := await asyncio.to_thread(os.pread, self._file.fileno(), _PART_BYTES, offset):
            yield Data(data=data).SerializeToString()
            offset += len(data)


class BuildFiles:
    """The entries of an archive, which is never unpacked."""

    def __init__(self, archive: IO[bytes]) -> None:
        self._archive = archive
        self.digest = hashlib.file_digest(archive, "sha256").hexdigest()  # type: ignore[call-overload]  # it has readinto
        archive.seek(0)
        self._entries = _sorted_entries(archive)

    async def send(self, requests: AsyncIterator[FilePacket], context: Any) -> AsyncIterator[bytes]:
        """Answer BuildKit's call DiffCopy."""
        entries = self._selected(tuple(context.invocation_metadata()))
        for entry in entries:
            yield FilePacket(stat=_stat(entry)).SerializeToString()
        yield FilePacket().SerializeToString()
        async for request in requests:
            if request.type != FilePacket.TYPE_REQUEST:
                break
            entry = entries[request.file]
            for offset in range(0, entry.size, _PART_BYTES):
                size = min(_PART_BYTES, entry.size - offset)
                data = await asyncio.to_thread(os.pread, self._archive.fileno(), size, entry.offset_data + offset)
                yield FilePacket(type=FilePacket.TYPE_DATA, file=request.file, data=data).SerializeToString()
            yield FilePacket(type=FilePacket.TYPE_DATA, file=request.file).SerializeToString()
        yield FilePacket(type=FilePacket.TYPE_END).SerializeToString()

    def _selected(self, metadata: tuple[tuple[str, str], ...]) -> list[tarfile.TarInfo]:
        if dict(metadata).get("dir-name") == "dockerfile":
            return [entry for entry in self._entries if entry.name == ADDED_DOCKERFILE]
        if [value for key, value in metadata if key == "followpaths"] == [".dockerignore"]:
            return [entry for entry in self._entries if entry.name == ".dockerignore"]
        return [entry for entry in self._entries if entry.name != ADDED_DOCKERFILE]


@contextlib.asynccontextmanager
async def received_files(
    parts: AsyncIterator[bytes], dockerfile: str, folder: Path
) -> AsyncIterator[BuildUpload | BuildFiles]:
    """Keep a context on the folder's disk meanwhile. Raise RefusedError if it does not fit, or is damaged."""
    with tempfile.TemporaryFile(dir=folder) as archive:
        async for part in parts:
            if shutil.disk_usage(folder).free < BUILD_DISK_RESERVE_BYTES:
                raise RefusedError(
                    f"the node's disk has less than {BUILD_DISK_RESERVE_BYTES >> 20} MiB free; make room in {folder}"
                )
            await asyncio.to_thread(archive.write, part)
        archive.seek(0)  # which also flushes it
        if dockerfile != ADDED_DOCKERFILE:
            yield BuildUpload(archive)
            return
        try:
            files = await asyncio.to_thread(BuildFiles, archive)
        except tarfile.TarError as error:
            raise RefusedError(f"its context is not a whole tar archive ({error})") from error
        yield files


def _sorted_entries(archive: IO[bytes]) -> list[tarfile.TarInfo]:
    """Return the entries as BuildKit needs them: in the order of a walk, with every folder above a file."""
    entries: dict[tuple[bytes, ...], tarfile.TarInfo] = {}
    with tarfile.open(fileobj=archive, mode="r:") as tar:
        for count, entry in enumerate(tar):
            path = PurePosixPath(entry.name)
            if count + len(entries) > 2 * _MAX_ENTRIES:
                raise RefusedError(f"its context has more than {_MAX_ENTRIES} files; add some to .dockerignore")
            if path.is_absolute() or ".." in path.parts or entry.type not in _GO_TYPES:
                raise RefusedError(f"{entry.name!r} is not a file, folder or symbolic link inside its context")
            entry.name, names = str(path), tuple(map(os.fsencode, path.parts))
            entries[names] = entry
            for depth in range(1, len(names)):
                if names[:depth] not in entries:
                    folder = entries[names[:depth]] = tarfile.TarInfo("/".join(path.parts[:depth]))
                    folder.type, folder.mode = tarfile.DIRTYPE, 0o755
    return [entries[names] for names in sorted(entries) if names]


def _stat(entry: tarfile.TarInfo) -> FilePacket.Stat:
    special_bits = sum(go_bit for bit, go_bit in _GO_BITS.items() if entry.mode & bit)
    return FilePacket.Stat(
        path=os.fsencode(entry.name),
        mode=_GO_TYPES[entry.type] | special_bits | entry.mode & 0o777,
        size_bytes=entry.size,
        modified_ns=int(entry.mtime) * 10**9,
        link_target=os.fsencode(entry.linkname),
    )

"""Gives BuildKit the context of a build, through the session.

As the body of the request, a context could be read only once, which fails with a `# syntax` line, and `COPY .` would
put an ignored or inline Dockerfile into the image. So the archive is kept in a file without a name, and BuildKit asks
for the context and the Dockerfile apart: it gets a list of entries, and then requests the files by their positions.
"""

import asyncio
import contextlib
import hashlib
import lzma
import os
import shutil
import stat
import tarfile
import tempfile
import zlib
from collections.abc import AsyncIterator
from pathlib import Path, PurePosixPath
from typing import IO, Any

from swarm_api.buildkit_pb2 import FilePacket
from swarm_api.defaults import ADDED_DOCKERFILE, BUILD_DISK_RESERVE_BYTES

from swarm_worker.tasks.runtime import RefusedError

_MAX_ENTRIES = 1_000_000
_PART_BYTES = 256 * 1024
_GO_TYPES = {tarfile.DIRTYPE: 1 << 31, tarfile.SYMTYPE: 1 << 27}
_GO_BITS = {stat.S_ISUID: 1 << 23, stat.S_ISGID: 1 << 22, stat.S_ISVTX: 1 << 20}


class BuildFiles:
    """The entries of an archive, which is never unpacked."""

    def __init__(self, archive: IO[bytes], dockerfile: str) -> None:
        self._archive = archive
        self._dockerfile = PurePosixPath(dockerfile or "Dockerfile")
        archive.seek(0)
        self.digest = hashlib.file_digest(archive, "sha256").hexdigest()  # type: ignore[call-overload]  # it has readinto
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
            names = {str(path) for path in (self._dockerfile, *self._dockerfile.parents)}
            found = [entry for entry in self._entries if entry.name in names]
            if any(entry.isreg() and entry.name == str(self._dockerfile) for entry in found):
                return found
            return self._entries  # BuildKit follows links, and tries the name in lower case
        if [value for key, value in metadata if key == "followpaths"] == [".dockerignore"]:
            return [entry for entry in self._entries if entry.name == ".dockerignore"]
        return [entry for entry in self._entries if entry.name != ADDED_DOCKERFILE]


@contextlib.asynccontextmanager
async def received_files(parts: AsyncIterator[bytes], dockerfile: str, folder: Path) -> AsyncIterator[BuildFiles]:
    """Keep an archive on the folder's disk meanwhile. Raise RefusedError if it does not fit, or is damaged."""
    with tempfile.TemporaryFile(dir=folder) as received, tempfile.TemporaryFile(dir=folder) as decompressed:
        await _write(parts, received, folder)
        received.seek(0)
        try:
            with await asyncio.to_thread(tarfile.open, fileobj=received) as tar:
                is_plain = tar.fileobj is received
                if not is_plain:  # BuildKit requests files in any order
                    await _write(_parts_of(tar.fileobj), decompressed, folder)
                    received.truncate(0)
            files = await asyncio.to_thread(BuildFiles, received if is_plain else decompressed, dockerfile)
        except (tarfile.TarError, EOFError, OSError, zlib.error, lzma.LZMAError) as error:
            raise RefusedError("its context is not a whole tar archive, plain or in gzip, bzip2 or xz") from error
        yield files


async def _write(parts: AsyncIterator[bytes], file: IO[bytes], folder: Path) -> None:
    async for part in parts:
        if shutil.disk_usage(folder).free < BUILD_DISK_RESERVE_BYTES:
            raise RefusedError(
                f"the node's disk has less than {BUILD_DISK_RESERVE_BYTES >> 20} MiB free; make room in {folder}"
            )
        await asyncio.to_thread(file.write, part)


async def _parts_of(file: Any) -> AsyncIterator[bytes]:
    await asyncio.to_thread(file.seek, 0)
    while part := await asyncio.to_thread(file.read, _PART_BYTES):
        yield part


def _sorted_entries(archive: IO[bytes]) -> list[tarfile.TarInfo]:
    """Return the entries as BuildKit needs them: in the order of a walk, with every folder above a file."""
    entries: dict[tuple[bytes, ...], tarfile.TarInfo] = {}
    archive.seek(0)
    with tarfile.open(fileobj=archive, mode="r:") as tar:
        for count, entry in enumerate(tar):
            names = _names(entry.name)
            if count + len(entries) > 2 * _MAX_ENTRIES:
                raise RefusedError(f"its context has more than {_MAX_ENTRIES} files; add some to .dockerignore")
            if entry.issparse():
                raise RefusedError(f"its context has {entry.name!r} as a sparse file; make the archive without those")
            if entry.isdev():  # or a pipe
                continue
            if entry.islnk():  # a hard link becomes a copy
                if (target := entries.get(_names(entry.linkname))) is None:
                    raise RefusedError(f"its context lacks {entry.linkname!r}, to which {entry.name!r} is a hard link")
                entry.type, entry.linkname = target.type, target.linkname
                entry.offset_data, entry.size = target.offset_data, target.size
            entry.name = os.fsdecode(b"/".join(names))
            entries[names] = entry
            for depth in range(1, len(names)):
                if names[:depth] not in entries:
                    folder = entries[names[:depth]] = tarfile.TarInfo(os.fsdecode(b"/".join(names[:depth])))
                    folder.type, folder.mode = tarfile.DIRTYPE, 0o755
    return [entries[names] for names in sorted(entries) if names]


def _names(path: str) -> tuple[bytes, ...]:
    """Return the parts of a path in an archive, whose root is the context."""
    parts = PurePosixPath(path.lstrip("/")).parts
    if ".." in parts:
        raise RefusedError(f"{path!r} is outside its context")
    return tuple(map(os.fsencode, parts))


def _stat(entry: tarfile.TarInfo) -> FilePacket.Stat:
    special_bits = sum(go_bit for bit, go_bit in _GO_BITS.items() if entry.mode & bit)
    return FilePacket.Stat(
        path=os.fsencode(entry.name),
        mode=_GO_TYPES.get(entry.type, 0) | special_bits | entry.mode & 0o777,
        size_bytes=entry.size,
        modified_ns=int(entry.mtime) * 10**9,
        link_target=os.fsencode(entry.linkname),
    )

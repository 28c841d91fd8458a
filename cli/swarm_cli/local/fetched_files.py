"""Puts a file or folder of a backup on this machine, whole or not at all.  It is trusted as little as a container's."""

import os
import stat
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO

from swarm_api.streams.volume_chunks import PART_BYTES, chunks_of
from swarm_api.streams.volume_file import tar_blocks
from swarm_api.volumes_pb2 import FilePart

from swarm_cli.errors import CliError
from swarm_cli.local.archives import unpack


def save(parts: Iterable[FilePart], path: bytes, target: Path, *, force: bool) -> None:
    """Make `target` what the backup has at `path`."""
    try:
        _refuse_taken(target, force=force)
        with tempfile.TemporaryDirectory(prefix=".fetching.", dir=target.parent) as private:
            archive = tar_blocks(chunks_of(_renamed(parts, path, os.fsencode(target.name))))
            unpack(archive, private, target.name, "", keep_owner=False)
            _refuse_taken(target, force=force)  # fetching takes a while
            Path(private, target.name).rename(target)
    except OSError as error:
        raise CliError(f"{target} cannot be written: {error.strerror or error}; nothing was changed.") from error


def write_content(parts: Iterable[FilePart], path: bytes, output: IO[bytes]) -> None:
    """Write the bytes of the regular file at `path`, with zeros for its holes."""
    position = 0
    for part in parts:
        if part.path != path or not stat.S_ISREG(part.mode):
            raise CliError("Only a regular file can go to standard output; name a destination.")
        start = part.offset if part.data else part.size_bytes
        output.writelines(bytes(min(PART_BYTES, start - hole)) for hole in range(position, start, PART_BYTES))
        position = start + output.write(part.data)


def _refuse_taken(target: Path, *, force: bool) -> None:
    if target.is_dir():
        raise CliError(f"The folder {target} exists already; name another destination.")
    if os.path.lexists(target) and not force:
        raise CliError(f"{target} exists already; name another destination, or replace it with --force.")
    if target.exists() and not target.is_file():
        raise CliError(f"{target} is not a regular file; name another destination, or - for standard output.")


def _renamed(parts: Iterable[FilePart], path: bytes, name: bytes) -> Iterator[FilePart]:
    def moved(old: bytes) -> bytes:
        return name if old == path else name + b"/" + old.removeprefix(path + b"/")

    for part in parts:
        if part.path == path and stat.S_IFMT(part.mode) not in (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK):
            raise CliError("That path is a device or a pipe, which has no content; choose a file or a folder.")
        if part.path == path and stat.S_ISDIR(part.mode):
            part.mode |= stat.S_IRWXU  # else it could not be moved into place
        part.path = moved(part.path)
        if part.same_as:
            part.same_as = moved(part.same_as)
        yield part

"""Checks that an image which only a worker vouches for cannot unpack to much more than was sent.

The module tarfile does not walk these files: a hostile one can keep it busy forever, or show it other entries than the
engine sees.  So this accepts only the forms that have one meaning; an unusual image comes from its registry instead.
"""

import io
import re
import tarfile
from collections import Counter
from collections.abc import Iterator
from itertools import takewhile
from operator import eq
from pathlib import Path
from tarfile import BLOCKSIZE
from typing import IO

from swarm_api.ids import short_digest
from swarm_api.images.image_archive import BadImageError, layers_of
from swarm_api.images.image_names import digest_of

#: How engines recognize gzip, bzip2, xz and zstd, whose skippable frames begin in 16 ways.
_COMPRESSED = re.compile(rb"\x1f\x8b|BZh|\xfd7zXZ|\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18")
_EMPTY_LAYER = digest_of(bytes(2 * BLOCKSIZE))  # builders add it for steps that change no file
_EXTENSIONS = (tarfile.XHDTYPE, tarfile.GNUTYPE_LONGNAME, tarfile.GNUTYPE_LONGLINK)
_MAX_EXTENSION_BYTES = 2**20  # as in Go's archive/tar
_SIZE_FIELD, _OCTAL = slice(124, 136), re.compile(rb" *[0-7]*[ \0]*")
_RECORD = re.compile(rb"([0-9]{1,7}) ([^=]+)=")


def require_distinct_layers(config: bytes) -> None:
    """Raise BadImageError if an image repeats a layer: that is sent once, and unpacked each time."""
    for digest, count in Counter(layers_of(config)).items():
        if count > 1 and digest != _EMPTY_LAYER:
            raise BadImageError(f"the image has layer {short_digest(digest)} {count} times")


def require_plain_layer(path: Path) -> None:
    """Raise BadImageError if a layer is compressed, has sparse files, or makes more files than it has blocks."""
    try:
        with path.open("rb") as file:
            if _COMPRESSED.match(file.peek()):
                raise tarfile.TarError("it is compressed")
            room, before = path.stat().st_size // BLOCKSIZE, [b""]
            for parts in (name.split(b"/") for name in _names(file)):
                room -= len(parts) - sum(takewhile(bool, map(eq, parts, before)))  # the engine makes missing folders
                if room < 0:
                    raise tarfile.TarError("its names have too many folders")
                before = parts
    except (tarfile.TarError, ValueError) as error:
        raise BadImageError(f"layer {short_digest(path.name)} is not a plain tar file ({error})") from error


def _names(file: IO[bytes]) -> Iterator[bytes]:
    """The name of each entry; TarError for one that is not plain."""
    extensions: dict[bytes, bytes] = {}  # of the next entry, by type
    while len(block := file.read(BLOCKSIZE)) == BLOCKSIZE:
        if not any(block):
            continue
        header = tarfile.TarInfo.frombuf(block, "latin-1", "strict")
        if not _OCTAL.fullmatch(block[_SIZE_FIELD]):
            raise tarfile.TarError("a size is not an octal number")
        if header.type in _EXTENSIONS:
            if header.size > _MAX_EXTENSION_BYTES or header.type in extensions:
                raise tarfile.TarError("a header is too long, or is repeated")
            extensions[header.type] = file.read(header.size)
        elif header.type in (tarfile.GNUTYPE_SPARSE, tarfile.XGLTYPE):
            raise tarfile.TarError("it has a sparse file or a global header")
        elif header.size and header.type != tarfile.REGTYPE:
            raise tarfile.TarError("an entry that is not a file has contents")
        else:
            path = _path_in(extensions.get(tarfile.XHDTYPE, b""))
            long_name = extensions.get(tarfile.GNUTYPE_LONGNAME, b"").partition(b"\0")[0]
            yield (long_name or path or header.name.encode("latin-1")).rstrip(b"/")
            extensions.clear()
            file.seek(header.size, io.SEEK_CUR)
        file.seek(-header.size % BLOCKSIZE, io.SEEK_CUR)


def _path_in(records: bytes) -> bytes:
    """The name in a PAX header, whose records are `LENGTH KEY=VALUE` and a newline; empty: it has none."""
    path, start = b"", 0
    while start < len(records):
        record = _RECORD.match(records, start)
        if record is None or (end := start + int(record[1])) <= record.end():
            raise tarfile.TarError("a header cannot be read")
        if record[2] == b"size" or record[2].startswith(b"GNU.sparse."):
            raise tarfile.TarError("it has a sparse or a huge file")
        if record[2] == b"path":
            path = records[record.end() : end - 1]
        start = end
    return path

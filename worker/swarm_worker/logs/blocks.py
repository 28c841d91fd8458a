"""The file of a kept log: Docker's frames, with their times, in blocks that are compressed one by one.

Each block is a member of a gzip file, so `zcat` reads the whole.  The extra field of its header has the block's size
and times, so that a reader skips what it does not need.
"""

import struct
import zlib
from collections.abc import Iterator, Sequence
from typing import BinaryIO, NamedTuple

from swarm_worker.engine.log_frames import TIME

_EXTRA = struct.Struct("<II30s30s")
_START = b"\x1f\x8b\x08\x04\0\0\0\0\0\xff" + struct.pack("<H2sH", _EXTRA.size + 4, b"RS", _EXTRA.size)
_HEADER_BYTES = len(_START) + _EXTRA.size
_PLAIN_HEADER_BYTES = 10
_GZIP = 16 + zlib.MAX_WBITS
LEVEL = 3  # a fast one: a removal waits


class DamagedLogError(OSError):
    """The file is not as it was written."""

    def __init__(self) -> None:
        super().__init__("its file is damaged")


class Block(NamedTuple):
    """The place of a block in its file, and what it holds."""

    offset: int
    size: int
    entries: int
    earliest: bytes
    latest: bytes


def packed(frames: Sequence[bytes]) -> bytes:
    """Return a block of these frames."""
    return block_of(b"".join(frames), len(frames), [frame[TIME] for frame in frames], LEVEL)


def block_of(content: bytes, entries: int, times: Sequence[bytes], level: int) -> bytes:
    """Return a block with any content. Its times have 30 characters, and sort as text."""
    body = zlib.compress(content, level, _GZIP)[_PLAIN_HEADER_BYTES:]
    return _START + _EXTRA.pack(_HEADER_BYTES + len(body), entries, min(times), max(times)) + body


def blocks_of(file: BinaryIO) -> Iterator[Block]:
    """Yield the blocks of a file, from their headers alone."""
    offset = 0
    while header := _read(file, offset, _HEADER_BYTES):
        if len(header) < _HEADER_BYTES or not header.startswith(_START):
            raise DamagedLogError
        block = Block(offset, *_EXTRA.unpack_from(header, len(_START)))
        if block.size <= _HEADER_BYTES:
            raise DamagedLogError
        yield block
        offset += block.size


def unpacked(file: BinaryIO, block: Block) -> bytes:
    """Return the frames of a block."""
    try:
        return zlib.decompress(_read(file, block.offset, block.size), _GZIP)
    except zlib.error as error:
        raise DamagedLogError from error


def _read(file: BinaryIO, offset: int, size: int) -> bytes:
    file.seek(offset)
    return file.read(size)

"""Docker's streams of a process without a terminal: standard output and standard error in frames."""

import struct
from collections.abc import AsyncIterator
from typing import Protocol

STDOUT, STDERR = 1, 2
_HEADER = struct.Struct(">BxxxI")  # which stream, and how many bytes follow
_CHUNK_BYTES = 256 * 1024


class Reader(Protocol):
    """A stream from the engine."""

    async def read(self, n: int, /) -> bytes:
        """Return about so many bytes, or what has arrived; nothing at the end."""


async def demultiplexed(reader: Reader) -> AsyncIterator[tuple[int, bytes]]:
    """Which stream (1 or 2) and what came on it, in order; what comes in one frame may be in several parts."""
    unread = b""
    stream, left = 0, 0  # of the frame that has begun
    while data := await reader.read(_CHUNK_BYTES):
        found: list[tuple[int, list[bytes]]] = []
        view = memoryview(unread + data)
        while len(view) >= (1 if left else _HEADER.size):
            if not left:
                stream, left = _HEADER.unpack_from(view)
                view = view[_HEADER.size :]
                continue
            if not found or found[-1][0] != stream:
                found.append((stream, []))
            found[-1][1].append(bytes(view[:left]))
            taken = min(left, len(view))
            view, left = view[taken:], left - taken
        unread = bytes(view)
        for one, parts in found:
            yield one, b"".join(parts)


async def unframed(reader: Reader) -> AsyncIterator[tuple[int, bytes]]:
    """The output of a process with a terminal, which has one stream."""
    while data := await reader.read(_CHUNK_BYTES):
        yield STDOUT, data


def frame(data: bytes) -> bytes:
    """A frame of standard output."""
    return _HEADER.pack(STDOUT, len(data)) + data


def split_frames(data: bytes) -> tuple[list[bytes], bytes]:
    """Return the complete frames, with their headers, and the rest."""
    frames, start = [], 0
    while start + _HEADER.size <= len(data):
        end = start + _HEADER.size + _HEADER.unpack_from(data, start)[1]
        if end > len(data):
            break
        frames.append(data[start:end])
        start = end
    return frames, data[start:]

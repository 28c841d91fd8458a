"""Describes the data of a deploy's configs by digests, so that only what the managers lack is sent.

A *piece* is a stretch of one file.  Pieces begin where their file does, so a file has the same ones wherever it lies in
an archive, and whatever the manager has added to that archive.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from hashlib import sha256

from swarm_api.control_pb2 import DataOutline
from swarm_api.spec.archives import PART_BYTES, join
from swarm_api.specs_pb2 import ConfigSpec

PIECE_BYTES = 64 * 1024
_MIN_PIECE_BYTES = 32  # a digest would save nothing

Pieces = Mapping[bytes, bytes]  #: by their digests


def digest_of(piece: bytes) -> bytes:
    """Return the name of a piece."""
    return sha256(piece).digest()


def pieces_of(configs: Sequence[ConfigSpec], *, is_archive: bool) -> Iterator[bytes]:
    """Yield the pieces of one config, or of the parts of an archive.  Raises ValueError for a damaged archive."""
    contents = [config.data for config in configs]
    if is_archive:
        contents = [entry.data for entry in join(contents).entries]
    for content in contents:
        starts = range(0, len(content) - _MIN_PIECE_BYTES, PIECE_BYTES)
        yield from (content[start : start + PIECE_BYTES] for start in starts)


def outline_of(configs: Sequence[ConfigSpec], pieces: Iterable[bytes]) -> DataOutline:
    """Describe the data of these configs, in which the pieces occur in this order."""
    outline = DataOutline(configs=[config.annotations.name for config in configs])
    data = b"".join(config.data for config in configs)
    position = 0
    for piece in pieces:
        start = data.index(piece, position)
        outline.spans.add(literal=data[position:start], digest=digest_of(piece))
        position = start + len(piece)
    outline.spans.add(literal=data[position:])
    return outline


def digests_in(outlines: Iterable[DataOutline]) -> list[bytes]:
    """Return the digest of each piece, as often as it occurs."""
    return [span.digest for outline in outlines for span in outline.spans if span.digest]


def data_of(outline: DataOutline, pieces: Pieces) -> dict[str, bytes]:
    """Return the data of the outline's configs, by their names."""
    data = b"".join(span.literal + pieces.get(span.digest, b"") for span in outline.spans)
    found = {}
    for number, name in enumerate(outline.configs):
        is_last = number == len(outline.configs) - 1
        found[name] = data[number * PART_BYTES : None if is_last else (number + 1) * PART_BYTES]
    return found

"""Cuts the files of a volume into messages of bounded size (volumes.proto)."""

from collections.abc import Callable, Iterable, Iterator

from swarm_api.volumes_pb2 import FilePart, VolumeChunk

PART_BYTES = 512 * 1024


def parts_of(
    file: FilePart, extents: Iterable[tuple[int, int]], read: Callable[[int, int], bytes]
) -> Iterator[FilePart]:
    """The parts of a regular file.  `extents` are offsets and lengths of its data, and `read` takes such a pair."""
    for start, length in extents:
        for offset in range(start, start + length, PART_BYTES):
            end = min(offset + PART_BYTES, start + length)
            part = FilePart(offset=offset, data=read(offset, end - offset), has_more=end < file.size_bytes)
            part.MergeFrom(file)
            yield part
            if not part.has_more:
                return
    yield file  # it is empty, or ends with a hole


def chunks_of(parts: Iterable[FilePart]) -> Iterator[VolumeChunk]:
    """The parts in chunks; the last one says that it is."""
    chunk, size_bytes = VolumeChunk(), 0
    for part in parts:
        more_bytes = part.ByteSize()
        if size_bytes and size_bytes + more_bytes > PART_BYTES:
            yield chunk
            chunk, size_bytes = VolumeChunk(), 0
        chunk.parts.add().CopyFrom(part)  # `append` would serialize and parse it
        size_bytes += more_bytes
    chunk.is_last = True
    yield chunk

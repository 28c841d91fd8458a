"""The snapshot file: its format, and reading it.

A snapshot is the state machine's image after the log entry `last`, with the entry before it (PySyncObj needs both), and
the membership as of then.  One crc32 covers the whole file: a snapshot is valid or it is refused, and a member never
continues with an empty state instead.
"""

import itertools
import struct
import zlib
from collections.abc import Iterator
from dataclasses import dataclass

from swarm_manager.raft.codec import Entry, Reader, decode_membership, encode_membership
from swarm_manager.raft.config import Membership
from swarm_manager.raft.errors import REMEDY, CorruptData, UnknownFormat, WireError
from swarm_manager.raft.storage.disk import Disk
from swarm_manager.raft.storage.journal import Journal

FILE_NAME = "snapshot"
_KIND = b"RSWS"
_MAGIC = _KIND + b"0001"
_LENGTH = struct.Struct("<I")
_CRC = struct.Struct("<I")
_ENTRY = struct.Struct("<IQQ")


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A snapshot that was read and is valid."""

    last: Entry
    previous: Entry
    membership: Membership
    body: memoryview


def encode_head(last: Entry, previous: Entry, membership: Membership) -> bytes:
    """The head of a snapshot file: magic, length of what follows, the two entries, the membership."""
    parts = [_pack_entry(last), _pack_entry(previous), encode_membership(membership)]
    meta = b"".join(_LENGTH.pack(len(part)) + part for part in parts)
    return _MAGIC + _LENGTH.pack(len(meta)) + meta


def file_chunks(head: bytes, body: Iterator[bytes]) -> Iterator[bytes]:
    """The whole file: head, body, crc32."""
    crc = 0
    for chunk in itertools.chain((head,), body):
        crc = zlib.crc32(chunk, crc)
        yield chunk
    yield _CRC.pack(crc)


def parse(data: bytes) -> Snapshot:
    """The snapshot in these bytes; CorruptData when any bit is wrong."""
    view = memoryview(data)
    if len(data) < len(_MAGIC) + _LENGTH.size + _CRC.size or data[: len(_KIND)] != _KIND:
        raise CorruptData("it is not a snapshot")
    if zlib.crc32(view[: -_CRC.size]) != _CRC.unpack(view[-_CRC.size :])[0]:
        raise CorruptData("its checksum is wrong")
    if (magic := bytes(view[: len(_MAGIC)])) != _MAGIC:
        raise UnknownFormat("the snapshot", magic, _MAGIC)
    (meta_bytes,) = _LENGTH.unpack_from(data, len(_MAGIC))
    start = len(_MAGIC) + _LENGTH.size
    try:
        reader = Reader(data[start : start + meta_bytes])
        last, previous = _unpack_entry(reader.blob()), _unpack_entry(reader.blob())
        membership = decode_membership(reader.blob())
        reader.finish()
    except (WireError, struct.error) as error:
        raise CorruptData(f"its head cannot be read: {error}") from error
    return Snapshot(last, previous, membership, view[start + meta_bytes : -_CRC.size])


def read_snapshot(disk: Disk) -> Snapshot | None:
    """The snapshot on this disk, None when there is none; CorruptData says what to do."""
    if FILE_NAME not in disk.names():
        return None
    try:
        return parse(disk.read(FILE_NAME))
    except UnknownFormat:
        raise
    except CorruptData as error:
        raise CorruptData(f"the snapshot in {disk.describe()} is damaged ({error}): {REMEDY}") from error


def check_covered(journal: Journal, snapshot: Snapshot | None, disk: Disk) -> None:
    """CorruptData when compaction removed the head of the journal, and the snapshot that covers it is missing."""
    if snapshot is None and len(journal) and journal.first_index > 1:
        raise CorruptData(
            f"the snapshot in {disk.describe()} is missing, and the journal begins at entry "
            f"{journal.first_index}: {REMEDY}"
        )


def _pack_entry(entry: Entry) -> bytes:
    command, index, term = entry
    return _ENTRY.pack(len(command), index, term) + command


def _unpack_entry(data: bytes) -> Entry:
    size_bytes, index, term = _ENTRY.unpack_from(data)
    command = data[_ENTRY.size :]
    if len(command) != size_bytes or not command:
        raise WireError("a log entry is cut off")
    return command, index, term

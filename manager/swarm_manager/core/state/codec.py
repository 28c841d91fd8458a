"""Snapshots as bytes.

Each frame is a length and a CRC-32 (4 bytes each, big-endian) and a protobuf message: a `SnapshotHeader`, then the
objects, then the remembered requests, the lines of the audit log and the events, oldest first.  Objects are sorted by
kind and id: managers at the same index write the same bytes.

Writing and reading run next to the Raft thread, which waits while a single call into C holds the interpreter.  So the
work is cut into pieces of bounded size.
"""

import heapq
import struct
import zlib
from collections.abc import Iterator
from itertools import islice
from operator import attrgetter
from typing import TypeVar

from google.protobuf.message import DecodeError, Message
from swarm_api.kinds import KINDS, Stored, unwrap, wrap
from swarm_api.objects_pb2 import Cluster, Object, Task
from swarm_api.releases import Release, cluster_version
from swarm_api.store_pb2 import LogPage, RememberedRequest, SnapshotHeader

from swarm_manager.core.state.audit_log import AuditLog
from swarm_manager.core.state.bounded_log import BoundedLog
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import ns, timestamp
from swarm_manager.core.state.transaction import Transaction

#: The version of entries, snapshots and backups, by the cluster's version. Each release has its own: that is what stops
#: a manager of the previous release once an upgrade is finalized.
SCHEMAS = {
    Release(0, 1): 2,
    Release(0, 2): 3,
    Release(0, 3): 4,
    Release(0, 4): 5,
    Release(0, 5): 6,
    Release(0, 6): 7,
    Release(0, 7): 8,
    Release(0, 8): 9,
}
#: This build reads all versions up to this one.
SCHEMA_VERSION = max(SCHEMAS.values())

CHUNK_SIZE_BYTES = 64 * 1024
TASKS_AT_ONCE = 1024  # added in one call
SORTED_AT_ONCE = 512  # objects sorted in one call
LINES_AT_ONCE = 128  # of a log, in one frame

M = TypeVar("M", bound=Message)
_FRAME = struct.Struct(">II")
_ID = attrgetter("id")


class SnapshotError(ValueError):
    """The bytes are not a complete, intact snapshot that this version can read. The message says what is wrong."""


def schema_of(cluster: Cluster | None) -> int:
    """The version in which this cluster's state is written: all its managers can read it."""
    return SCHEMAS.get(cluster_version(cluster), SCHEMA_VERSION)


def dump(snapshot: Snapshot) -> Iterator[bytes]:
    """The snapshot's bytes, in chunks of about 64 kB."""
    chunk = bytearray()
    for message in _messages(snapshot):
        payload = message.SerializeToString(deterministic=True)
        chunk += _FRAME.pack(len(payload), zlib.crc32(payload)) + payload
        if len(chunk) >= CHUNK_SIZE_BYTES:
            yield bytes(chunk)
            chunk.clear()
    if chunk:
        yield bytes(chunk)


def load(data: bytes | memoryview) -> Snapshot:
    """The snapshot that `dump` wrote. Raises SnapshotError for anything else."""
    frames = _frames(data)
    header = _parse(SnapshotHeader(), next(frames, None), "header")
    if not 1 <= header.schema_version <= SCHEMA_VERSION:
        raise SnapshotError(
            f"The snapshot has schema version {header.schema_version}, and this manager reads versions 1 to "
            f"{SCHEMA_VERSION}: upgrade it."
        )
    txn = Transaction(Snapshot())
    _load_objects(txn, frames, header.objects)
    for _ in range(header.requests):
        txn.remember(_parse(RememberedRequest(), next(frames, None), "requests"))
    if header.audit_pages:
        txn.audit = AuditLog.restored(header.first_audit_line, _lines(frames, header.audit_pages, "audit log"))
    if header.event_pages:
        txn.events = BoundedLog.restored(header.first_event, _lines(frames, header.event_pages, "events"))
    if next(frames, None) is not None:
        raise SnapshotError("The snapshot continues after its end.")
    txn.clock_ns = ns(header.clock) or _last_change_ns(txn)
    txn.wall_ahead_ns = header.wall_ahead_ns
    return txn.snapshot(header.index)


def _last_change_ns(view: View) -> int:
    """The cluster clock of a snapshot from before there was one: its times were those of the leaders' wall clocks."""
    return max((ns(obj.meta.updated_at) for kind in KINDS for obj in view.all_of(kind)), default=0)


def in_order(snapshot: Snapshot) -> Iterator[Stored]:
    """All objects, in the order in which they are written."""
    for number in KINDS:
        yield from _by_id(snapshot.all_of(number))


def _messages(snapshot: Snapshot) -> Iterator[Message]:
    yield SnapshotHeader(
        schema_version=schema_of(snapshot.cluster),
        index=snapshot.index,
        objects=sum(1 for kind in KINDS for _ in snapshot.all_of(kind)),
        requests=len(snapshot.requests),
        audit_pages=_pages_of(snapshot.audit),
        first_audit_line=snapshot.audit.first if snapshot.audit.last else 0,
        event_pages=_pages_of(snapshot.events),
        first_event=snapshot.events.first if snapshot.events.last else 0,
        clock=timestamp(snapshot.clock_ns),
        wall_ahead_ns=snapshot.wall_ahead_ns,
    )
    for number, kind in KINDS.items():
        for obj in _by_id(snapshot.all_of(number)):
            yield wrap(kind, obj)
    for number in range(snapshot.first_request, snapshot.next_request):
        yield snapshot.requests[snapshot.request_order[number]]
    for log in (snapshot.audit, snapshot.events):
        lines = (line for _, line in log.after(0))
        while page := list(islice(lines, LINES_AT_ONCE)):
            yield LogPage(lines=page)


def _pages_of(log: BoundedLog) -> int:
    return -(-(log.end - log.first) // LINES_AT_ONCE)


def _lines(frames: Iterator[bytes], pages: int, what: str) -> Iterator[bytes]:
    for _ in range(pages):
        yield from _parse(LogPage(), next(frames, None), what).lines


def _by_id(objects: Iterator[Stored]) -> Iterator[Stored]:
    """Sorted by id, as runs that are merged."""
    runs = []
    while run := list(islice(objects, SORTED_AT_ONCE)):
        run.sort(key=_ID)
        runs.append(run)
    return heapq.merge(*runs, key=_ID)


def _frames(data: bytes | memoryview) -> Iterator[bytes]:
    offset = 0
    while offset < len(data):
        if offset + _FRAME.size > len(data):
            raise SnapshotError("The snapshot is cut off.")
        size, checksum = _FRAME.unpack_from(data, offset)
        offset += _FRAME.size
        payload = bytes(data[offset : offset + size])
        if len(payload) != size:
            raise SnapshotError("The snapshot is cut off.")
        if zlib.crc32(payload) != checksum:
            raise SnapshotError(f"The snapshot is damaged at byte {offset}.")
        yield payload
        offset += size


def _parse(message: M, payload: bytes | None, what: str) -> M:
    if payload is None:
        raise SnapshotError(f"The snapshot ends in the middle of its {what}.")
    try:
        message.ParseFromString(payload)
    except DecodeError as error:
        raise SnapshotError(f"The snapshot's {what} cannot be read.") from error
    return message


def _load_objects(txn: Transaction, frames: Iterator[bytes], count: int) -> None:
    tasks: dict[str, Task] = {}
    for _ in range(count):
        found = unwrap(_parse(Object(), next(frames, None), "objects"))
        if found is None:
            raise SnapshotError("The snapshot holds an object of a kind this version does not know.")
        kind, obj = found
        object_id: str = obj.id
        if not object_id or object_id in tasks or txn.get(kind.number, object_id) is not None:
            raise SnapshotError(f"The snapshot holds the {kind.noun} {object_id} twice, or one without an id.")
        if isinstance(obj, Task):
            tasks[object_id] = obj  # nearly all of the state: added in bulk
        else:
            txn.put(kind.number, obj)
        if len(tasks) == TASKS_AT_ONCE:
            txn.add_tasks(tasks)
            tasks = {}
    txn.add_tasks(tasks)

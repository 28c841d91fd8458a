"""Making change sets: entries with the time and the limits that the proposer decides."""

import time
from collections.abc import Iterable, Iterator
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.defaults import MAX_OBJECT_SIZE_BYTES, SERVICE_HISTORY_LIMIT
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.kinds import BACKUP_SERIES, SERVICE, TASK, USER, kind_of, wrap
from swarm_api.store_pb2 import Change, ChangeSet

from swarm_manager.core.mounts.findings import MountTerms
from swarm_manager.core.state.codec import SCHEMAS
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import timestamp
from swarm_manager.errors import BadRequestError

#: How many requests are remembered: minutes of a busy cluster, against retries that come within seconds.
REMEMBERED_REQUESTS = 4096

#: How much of the audit log the state keeps; it is part of every snapshot and backup.
AUDIT_LINES, AUDIT_SIZE_BYTES = 10_000, 8 * 1024 * 1024


#: How many events the state keeps: weeks of a quiet cluster, and the latest minutes of 30,000 tasks that start.
EVENTS, EVENTS_SIZE_BYTES = 20_000, 4 * 1024 * 1024

_ENTRY_SIZE_BYTES = 256 * 1024  # plans and reports that change more take several entries
_ENVELOPE_BYTES = 16 * 1024  # what an entry holds in addition to its largest object


def now_timestamp() -> Timestamp:
    """The time on this manager's clock."""
    return timestamp(time.time_ns())


def change_set(changes: Iterable[Change] = (), request_id: str = "", at: Timestamp | None = None) -> ChangeSet:
    """The changes as one entry, proposed now unless `at` is given."""
    return ChangeSet(
        schema_version=min(SCHEMAS.values()),  # the store raises it to the cluster's
        request_id=request_id,
        proposed_at=at or now_timestamp(),
        changes=changes,
        max_requests=REMEMBERED_REQUESTS,
        max_revisions=SERVICE_HISTORY_LIMIT,
    )


def record_events(change_set: ChangeSet, events: Iterable[ClusterEvent]) -> None:
    """Have the cluster's history say this of the changes, if they are committed."""
    change_set.events.extend(event.SerializeToString() for event in events)
    change_set.max_events = EVENTS
    change_set.max_events_size_bytes = EVENTS_SIZE_BYTES


def payload_of(change_set: ChangeSet, view: View) -> bytes:
    """The entry as the log keeps it; BadRequestError when it adds too much to the state `view`.

    It clears the earlier specs of services in `change_set`, because the state machine takes them from the state. Tasks
    and services whose specs are stored already count only for Raft's own, higher limit: one that just fitted must not
    hold up the reports and plans that it shares entries with.
    """
    for change in change_set.changes:
        if change.kind == SERVICE.number and not change.delete:
            change.object.service.ClearField("previous_spec")
            change.object.service.ClearField("history")
    payload = change_set.SerializeToString()
    limit = MAX_OBJECT_SIZE_BYTES + _ENVELOPE_BYTES
    known_sizes = (change.ByteSize() for change in change_set.changes if _is_known(change, view))
    if len(payload) > limit and len(payload) - sum(known_sizes) > limit:
        raise BadRequestError(
            f"The change is {len(payload) // 1024} KiB large; at most {limit // 1024} KiB fit in one commit; split "
            "it, for example into fewer services or smaller configs a request."
        )
    return payload


def _is_known(change: Change, view: View) -> bool:
    """Whether the change is of a task or a service that the state has, with the same spec.

    Users of single sign-on count too: a change of its settings rewrites all of them in one entry. So do series
    of backups, which bring all their records into each entry that begins or ends work on them.
    """
    if change.kind == BACKUP_SERIES.number:
        return change.id in view.backup_series
    if change.kind == USER.number and (user := view.users.get(change.id)) is not None:
        return user.HasField("oidc") and user.spec.annotations == change.object.user.spec.annotations
    if change.kind == SERVICE.number and (old := view.services.get(change.id)) is not None:
        return old.spec == change.object.service.spec
    return change.kind == TASK.number and change.id in view.tasks


def split_changes(changes: Iterable[Change], max_size_bytes: int = _ENTRY_SIZE_BYTES) -> Iterator[list[Change]]:
    """The changes in order, in lists for one entry each; a single change larger than the limit has its own."""
    part: list[Change] = []
    size_bytes = 0
    for change in changes:
        change_size_bytes = change.ByteSize()
        if part and size_bytes + change_size_bytes > max_size_bytes:
            yield part
            part, size_bytes = [], 0
        part.append(change)
        size_bytes += change_size_bytes
    if part:
        yield part


class ChangeSetBuilder:
    """Collects the changes of one request."""

    def __init__(self, request_id: str = "", fingerprint: bytes = b"", now: Timestamp | None = None) -> None:
        self.wall_ns = time.time_ns()  # on the wall clock: for certificates and tokens
        self.now = now or timestamp(self.wall_ns)  # on the cluster clock: for what waits, and the times in objects
        self.change_set = change_set((), request_id, self.now)
        self.change_set.request_fingerprint = fingerprint
        self.followers: set[str] = set()  # ids of the objects that need no permission (`follow`)
        self.notes: set[str] = set()  # ids of the notes of images that the manager has checked
        self.mounts = MountTerms()  # for `control/admission.py`
        self.ignores_budgets = False  # nodes change whatever the disruption budgets say
        self.is_rollback = False  # it passes whatever the quotas say
        self.deployed_stack = ""  # its name, if the services that the write removes are pruned by a deploy
        self.stopped_stacks: set[str] = set()  # those in which a person stops services, even ones that do not run
        self.share_of_room = 0.0  # how much it takes of what its tightest limit leaves, from 0 to 1

    def create(self, obj: Any) -> None:
        """Store a new object."""
        self._put(obj, 0)

    def update(self, obj: Any) -> None:
        """Store a changed copy of an object, on condition that no one else changed it since it was read."""
        self._put(obj, obj.meta.version.index)

    def follow(self, obj: Any) -> None:
        """Update an object without a permission for it: it follows another change, or is the caller's own."""
        self.followers.add(obj.id)
        self.update(obj)

    def amend(self, obj: Any) -> None:
        """Update an object, in place of any change of it so far."""
        for change in self.change_set.changes:
            if change.id == obj.id:
                change.object.CopyFrom(wrap(kind_of(obj), obj))
                return
        self.update(obj)

    def delete(self, obj: Any) -> None:
        """Remove an object, on the same condition."""
        change = self.change_set.changes.add(id=obj.id, delete=True, expected_version=obj.meta.version.index)
        change.kind = kind_of(obj).number

    def audit(self, *records: bytes) -> None:
        """Have the audit log say this of the changes, if they are committed (`audit/records.py`)."""
        self.change_set.audit.extend(records)
        self.change_set.max_audit_lines = AUDIT_LINES
        self.change_set.max_audit_size_bytes = AUDIT_SIZE_BYTES

    def _put(self, obj: Any, expected_version: int) -> None:
        kind = kind_of(obj)
        change = self.change_set.changes.add(id=obj.id, expected_version=expected_version)
        change.kind = kind.number
        change.object.CopyFrom(wrap(kind, obj))

    @property
    def is_empty(self) -> bool:
        """Whether there are no changes."""
        return not self.change_set.changes

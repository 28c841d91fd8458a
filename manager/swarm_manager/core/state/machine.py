"""The replicated state machine: one committed `ChangeSet` makes the next snapshot.

Theory of operation
    `apply` is a function of the snapshot, the Raft index and the entry, the same on every manager: it reads no clock,
    draws no random number and never raises.  An entry takes effect as a whole or not at all; its proposer gets the
    `Conflict` that says what was wrong.  An entry without effect still moves the snapshot's index.

    `apply` decides nothing, because managers of two releases must make the same state from the same log.  Policy is the
    proposer's: its decisions are in the objects that the entry carries, and its limits in the entry.  What remains here
    is how the store works, and part of its format:

    - An object's version is the index of the entry that wrote it, and its times are the entry's.
    - The cluster clock is the latest time of all entries.
    - A service's `spec_version`, `previous_spec` and `history` change when, and only when, its spec does, unless
      that is by autoscaling.
    - A task's `status.states` has each state once.
    - Expected versions hold.  Names are unique among the objects of a kind, published ports among services.  A task's
      states only move forward; its service and slot never change, nor does its spec unless it is standalone.

    Entries of schema version 1 left more open; `schema1` has the rules they are completed by.
"""

from dataclasses import dataclass
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.kinds import KINDS, Kind, Stored, is_leaving, name_of, unwrap
from swarm_api.objects_pb2 import (
    OBJECT_KIND_CLUSTER,
    OBJECT_KIND_SERVICE,
    OBJECT_KIND_TASK,
    Service,
    SpecRevision,
    Task,
    TaskStatus,
)
from swarm_api.states import is_standalone, may_advance, state_name, without_inherited
from swarm_api.store_pb2 import Change, ChangeSet, RememberedRequest
from swarm_api.types_pb2 import Meta

from swarm_manager.core.state import schema1
from swarm_manager.core.state.codec import SCHEMA_VERSION
from swarm_manager.core.state.objects import port_text, published_ports
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import ns, readable_ns, timestamp
from swarm_manager.core.state.transaction import Transaction

#: From this schema on, the specs that slots still have stay in a service's history beyond its limit.
_KEEPS_HELD_SPECS = 5


@dataclass(frozen=True, slots=True)
class Committed:
    """The entry took effect at `index`; `reply` is what the API answers. `repeated`: an earlier entry did the same."""

    index: int
    reply: bytes
    repeated: bool = False


@dataclass(frozen=True, slots=True)
class Conflict:
    """The entry had no effect; `reason` is a sentence for people. `kind` 0: the entry as a whole was wrong.

    `stale`: the proposer decided on an old state; deciding again may succeed.
    """

    kind: int
    id: str
    reason: str
    stale: bool = False


Outcome = Committed | Conflict


def apply(snapshot: Snapshot, index: int, entry: ChangeSet) -> tuple[Snapshot, Outcome]:
    """The snapshot after the entry, and what became of the entry. Never raises."""
    if index <= snapshot.index:
        return snapshot, Conflict(0, "", f"Entry {index} was applied before.")
    if entry.schema_version > SCHEMA_VERSION:
        reason = f"The entry has schema version {entry.schema_version}; upgrade this manager first."
        return _begun(snapshot, entry).snapshot(index), Conflict(0, "", reason)
    txn = _begun(snapshot, entry)
    if entry.request_id and (known := txn.requests.get(entry.request_id)) is not None:
        if (conflict := reused_id(known, entry.request_fingerprint)) is not None:
            return txn.snapshot(index), conflict
        return txn.snapshot(index), Committed(known.index, known.reply, repeated=True)
    for change in entry.changes:
        if (conflict := _apply_change(txn, index, entry, change)) is not None:
            return _begun(snapshot, entry).snapshot(index), conflict
    if (conflict := _port_taken(snapshot, txn, entry)) is not None:
        return _begun(snapshot, entry).snapshot(index), conflict
    if entry.request_id:
        txn.remember(
            RememberedRequest(
                request_id=entry.request_id,
                index=index,
                at=entry.proposed_at,
                reply=entry.reply,
                fingerprint=entry.request_fingerprint,
            )
        )
        txn.forget_requests(schema1.MAX_REQUESTS if _is_version_1(entry) else entry.max_requests)
    _extend_logs(txn, index, entry)
    return txn.snapshot(index), Committed(index, entry.reply)


def _begun(snapshot: Snapshot, entry: ChangeSet) -> Transaction:
    """A transaction on the snapshot, at the entry's time; the clock never goes back, whatever an entry says."""
    txn = Transaction(snapshot)
    txn.clock_ns = max(snapshot.clock_ns, ns(entry.proposed_at))
    txn.wall_ahead_ns = entry.wall_ahead_ns
    return txn


def _extend_logs(txn: Transaction, index: int, entry: ChangeSet) -> None:
    """Add what the entry says to the audit log and to the events, with the wall clock's time: people compare it."""
    wall_time_ns = ns(entry.proposed_at) + entry.wall_ahead_ns
    if entry.audit:
        audit = txn.audit.extended(entry.audit, wall_time_ns, index)
        txn.audit = audit.trimmed(entry.max_audit_lines, entry.max_audit_size_bytes)
    if entry.events:
        place = ClusterEvent(at=timestamp(readable_ns(wall_time_ns)), version=index)
        head = place.SerializeToString()  # two messages, one after the other, are read as one with the fields of both
        events = txn.events.appended(head + event for event in entry.events)
        txn.events = events.trimmed(entry.max_events, entry.max_events_size_bytes)


def reused_id(known: RememberedRequest, fingerprint: bytes) -> Conflict | None:
    """The conflict when a request has the id of a remembered one but is another; None when it repeats that one."""
    if not known.fingerprint or not fingerprint or known.fingerprint == fingerprint:
        return None
    return Conflict(
        0,
        "",
        f"The id of this request, {known.request_id}, belongs to an earlier request that asked for something else; "
        "nothing was changed: send it again with a new id.",
    )


def _is_version_1(entry: ChangeSet) -> bool:
    return entry.schema_version <= schema1.VERSION


def _apply_change(txn: Transaction, index: int, entry: ChangeSet, change: Change) -> Conflict | None:
    kind = KINDS.get(change.kind)
    if kind is None or not change.id:
        return Conflict(change.kind, change.id, "A change names no kind of object or no id.")
    old = txn.get(kind.number, change.id)
    if (conflict := _version_conflict(kind, change, old)) is not None:
        return conflict
    if change.delete:
        txn.delete(kind.number, change.id)
        return None
    found = unwrap(change.object)
    if found is None or found[0] is not kind or found[1].id != change.id:
        return Conflict(change.kind, change.id, f"The change of {kind.noun} {change.id} carries another object.")
    new = found[1]
    if (conflict := _broken_rule(txn, kind, old, new)) is not None:
        return conflict
    meta: Meta = new.meta
    at = entry.proposed_at
    meta.CopyFrom(Meta(created_at=at if old is None else old.meta.created_at, updated_at=at))
    meta.version.index = index
    if isinstance(new, Task):
        record_state(new.status, at)
    elif isinstance(new, Service):
        _keep_revisions(new, old if isinstance(old, Service) else None, index, entry)
    txn.put(kind.number, new)
    return None


def _version_conflict(kind: Kind[Any], change: Change, old: Stored | None) -> Conflict | None:
    if not change.HasField("expected_version"):
        return None
    have: int = 0 if old is None else old.meta.version.index
    if have == change.expected_version:
        return None
    if have == 0:
        reason = f"The {kind.noun} {change.id} is gone."
    elif change.expected_version == 0:
        reason = f"The {kind.noun} {change.id} exists already."
    else:
        reason = (
            f"The {kind.noun} {name_of(old) if old else ''} ({change.id}) was changed by somebody else: "
            f"it is at version {have}, the change was decided on version {change.expected_version}."
        )
    return Conflict(kind.number, change.id, reason, stale=True)


def _broken_rule(txn: Transaction, kind: Kind[Any], old: Stored | None, new: Stored) -> Conflict | None:
    if isinstance(new, Task):
        return _broken_task_rule(old if isinstance(old, Task) else None, new)
    if kind.number == OBJECT_KIND_CLUSTER and txn.cluster is not None and txn.cluster.id != new.id:
        return Conflict(kind.number, txn.cluster.id, "There is a cluster already.")
    if kind.unique_names and (conflict := _name_taken(txn, kind, new)) is not None:
        return conflict
    return None


def _name_taken(txn: Transaction, kind: Kind[Any], new: Stored) -> Conflict | None:
    name = name_of(new)
    if not name:
        return Conflict(kind.number, new.id, f"A {kind.noun} needs a name.")
    owner = txn.id_of_name(kind.number, name)
    if owner is None or owner == new.id or is_leaving(new):
        return None
    return Conflict(kind.number, owner, f"A {kind.noun} named {name} exists already.")


def _port_taken(before: Snapshot, txn: Transaction, entry: ChangeSet) -> Conflict | None:
    """The conflict when two services publish a port after the entry; within it, a port may change its owner."""
    owners: dict[str, str] = {}
    changed = dict.fromkeys(change.id for change in entry.changes if change.kind == OBJECT_KIND_SERVICE)
    for service in filter(None, map(txn.services.get, changed)):
        for key, port in published_ports(service).items():
            owner = txn.services.get(owners.setdefault(key, before.published.get(key, service.id)))
            if owner is not None and owner.id != service.id and key in published_ports(owner):
                reason = f"Port {port_text(port)} is already published by service {owner.spec.annotations.name}."
                return Conflict(OBJECT_KIND_SERVICE, owner.id, reason)
            owners[key] = service.id
    return None


def _broken_task_rule(old: Task | None, new: Task) -> Conflict | None:
    if old is None:
        return None
    has_same_spec = old.spec == new.spec or without_inherited(old.spec) == without_inherited(new.spec)
    if old.service_id != new.service_id or old.slot != new.slot or not (has_same_spec or is_standalone(old)):
        return Conflict(OBJECT_KIND_TASK, new.id, f"The spec, service and slot of task {new.id} cannot change.")
    if new.desired_state < old.desired_state:
        return _backwards(new, "desired", old.desired_state, new.desired_state)
    if new.status.state != old.status.state and not may_advance(old.status.state, new.status.state):
        return _backwards(new, "observed", old.status.state, new.status.state)
    if old.node_id and new.node_id != old.node_id:
        return Conflict(OBJECT_KIND_TASK, new.id, f"Task {new.id} cannot move to another node; it can be replaced.")
    return None


def _backwards(task: Task, which: str, old: int, new: int) -> Conflict:
    reason = f"The {which} state of task {task.id} cannot go from {state_name(old)} to {state_name(new)}."
    return Conflict(OBJECT_KIND_TASK, task.id, reason, stale=True)


def record_state(status: TaskStatus, at: Timestamp) -> None:
    """Note since when a task is in its state, unless the last note is of that state."""
    if not status.states or status.states[-1].state != status.state:
        status.states.add(state=status.state).since.CopyFrom(at)


def _keep_revisions(new: Service, old: Service | None, index: int, entry: ChangeSet) -> None:
    """Carry over what the store keeps of a service's earlier specs, whatever the entry says of them."""
    new.ClearField("previous_spec")
    new.ClearField("history")
    if old is None:
        new.spec_version.index = index
        return
    if _is_version_1(entry):
        schema1.complete(new, old)
    if new.spec == old.spec or new.autoscaled.number > old.autoscaled.number:
        new.spec_version.CopyFrom(old.spec_version)
        if old.HasField("previous_spec"):
            new.previous_spec.CopyFrom(old.previous_spec)
        new.history.extend(old.history)
        return
    new.spec_version.index = index
    new.previous_spec.CopyFrom(old.spec)
    replaced = SpecRevision(
        version=old.spec_version, spec=old.spec, replaced_at=entry.proposed_at, changed_by=old.spec_changed_by
    )
    limit = schema1.MAX_REVISIONS if _is_version_1(entry) else entry.max_revisions
    revisions = [replaced, *old.history]
    new.history.extend(revisions[:limit])
    if entry.schema_version >= _KEEPS_HELD_SPECS:
        held = {release.version for release in new.rollout.held}
        new.history.extend(revision for revision in revisions[limit:] if revision.version.index in held)

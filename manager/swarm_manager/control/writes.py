"""Users' writes: decide on a snapshot, propose the changes, and decide again when somebody else was faster.

Theory of operation
    The snapshot of a leader that has applied an entry of its own term holds every write that was acknowledged, for a
    write is acknowledged after the leader has applied it.  So a request is decided on the snapshot at hand, without
    asking the other managers, and proposed for the term in which that snapshot was read.  A manager that lost its
    leadership without knowing cannot commit in that term: the proposal fails, and nothing was decided wrongly.

    An answer without a proposal has no such proof: a refusal, "nothing to do", or the reply of a repeated request.
    Before it, the state is read again with a barrier (`Store.read`) and the request decided on that.

    Versions, names and ports that changed since the decision show as a conflict.  For what does not, writes take
    turns (turns.py).

    The change set carries the request's id and reply, which the state remembers.  When the same id comes again, its
    first reply is returned and nothing is done, so clients can repeat a request through a failover.  Objects in a
    reply are shown as the commit left them, for as long as the store remembers that version (`Store.object_at`).  A
    fingerprint of the request is kept with the id, so that another request with the same id is refused, and not taken
    for a repetition.

    The audit log's record of a write is in its change set: there is none without the other.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from hashlib import sha256
from typing import Any, TypeVar
from weakref import WeakKeyDictionary

from google.protobuf.message import Message
from swarm_api._write_versions import VersionedReply
from swarm_api.control_pb2 import DeployStackResponse
from swarm_api.kinds import KIND_OF_NOUN, Stored, kind_of, redacted
from swarm_api.objects_pb2 import Service
from swarm_api.spec.field_diff import changed_fields

from swarm_manager.audit import records
from swarm_manager.control import permitted, spec_outcomes
from swarm_manager.control.admission import admit
from swarm_manager.control.checks import web_checks
from swarm_manager.control.turns import Mode, Turns, mode_of
from swarm_manager.core.orchestrate.removals.deferred_removals import defer_removals
from swarm_manager.core.routes.kept_targets import keep_targets
from swarm_manager.core.state.machine import Outcome, reused_id
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import BadRequestError, ManagerError, RefusedError, VersionConflictError
from swarm_manager.rpc.auth import calling, method
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Committed, Conflict, Store

M = TypeVar("M", bound=Message)

_ATTEMPTS = 10
_FINGERPRINT_BYTES = 16
_MAX_ID_LENGTH = 128

#: Reads a snapshot, records changes in the builder and returns the reply; raises ManagerError to refuse.
Decide = Callable[[Snapshot, ChangeSetBuilder], M]


_turns: "WeakKeyDictionary[Store, Turns]" = WeakKeyDictionary()


async def write(
    store: Store, request: Message, reply_type: type[M], decide: Decide[M], *, is_audited: bool = True
) -> M:
    """The reply of a request that was decided and committed, now or by an earlier call with the same id."""
    request_id: str = getattr(request, "request_id", "")
    if len(request_id) > _MAX_ID_LENGTH:
        raise BadRequestError(f"The id of a request may have at most {_MAX_ID_LENGTH} characters: it is remembered.")
    fingerprint = _fingerprint(request) if request_id else b""

    def attempt(snapshot: Snapshot) -> tuple[ChangeSetBuilder, M]:
        builder = ChangeSetBuilder(request_id, fingerprint, store.clock.read().now)
        known = snapshot.requests.get(request_id) if request_id else None
        if known is not None:
            if (conflict := reused_id(known, fingerprint)) is not None:
                raise RefusedError(conflict.reason)
            first = reply_type.FromString(known.reply)
            return builder, _as_committed(first, known.index, store, snapshot, is_repeated=True)
        decided = decide_and_check(decide, snapshot, builder)
        for service in keep_targets(snapshot, builder.change_set):
            builder.amend(service)
        for service in defer_removals(snapshot, builder.change_set, builder.deployed_stack, builder.now):
            builder.amend(service)
            _note_if_deferred(decided, service)
        return builder, _with_version(decided, snapshot.index)

    conflict: Conflict | None = None
    if store not in _turns:
        _turns[store] = Turns()
    turns, mode = _turns[store], Mode.INDEPENDENT
    for _ in range(_ATTEMPTS):
        async with turns.take(mode) as turn:
            raft = store.raft
            builder = None
            if raft.leads:
                with contextlib.suppress(ManagerError):  # decided again below, on a state that is surely current
                    builder, reply = attempt(store.snapshot)
            if builder is None or builder.is_empty:
                builder, reply = attempt(await store.read())
                if builder.is_empty:
                    return reply
            mode = mode_of(builder.change_set, store.snapshot)
            if not turns.reserve(builder.share_of_room):
                mode = Mode.EXCLUSIVE
            if not turns.convert(turn, mode):
                continue
            builder.change_set.reply = _remembered(reply)
            if is_audited and (who := calling()) is not None:  # without a caller it is the manager's own work
                builder.audit(records.of_write(who, method(), builder.change_set, store.snapshot, raft.node_id))
            outcome = await _uninterrupted(store.propose(builder.change_set, raft.term))
        if isinstance(outcome, Committed):
            return _as_committed(reply_type.FromString(outcome.reply), outcome.index, store, store.snapshot)
        conflict = outcome
    if conflict is None:
        raise VersionConflictError("Others keep changing what this request is about; try again.")
    raise VersionConflictError(conflict.reason) if conflict.stale else RefusedError(conflict.reason)


def _note_if_deferred(reply: Message, service: Service) -> None:
    """Let a deploy's reply say that a service which it has removed still runs."""
    if isinstance(reply, DeployStackResponse) and service.retiring.pruned:
        for change in reply.changes:
            change.deferred |= change.id == service.id


async def rehearse(store: Store, decide: Decide[M]) -> M:
    """Return the reply of a dry run, which is decided and refused as the write would be, and commits nothing."""
    return decide_and_check(decide, await store.read(), ChangeSetBuilder(now=store.clock.read().now))


def decide_and_check(decide: Decide[M], snapshot: Snapshot, changes: ChangeSetBuilder) -> M:
    """Return the reply of a write or a dry run, after the checks that all of them pass."""
    reply = decide(snapshot, changes)
    permitted.check(snapshot, changes)
    web_checks.check(snapshot, changes.change_set)
    admit(snapshot, changes, reply)
    spec_outcomes.record(snapshot, changes)
    return reply


async def _uninterrupted(proposal: Awaitable[Outcome]) -> Outcome:
    """Wait for the outcome also when the client has gone: the entry may still commit, so the write keeps its turn."""
    task = asyncio.ensure_future(proposal)
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        with contextlib.suppress(ManagerError):
            await task
        raise


def _fingerprint(request: Message) -> bytes:
    """What tells a request from others with the same id: the RPC, the person, and the message in canonical form.

    Without the person, another one could repeat the request with guesses of a secret.  Root is left out: a client
    on a manager begins with the local socket, and repeats the request elsewhere with the node's certificate.
    """
    found = sha256(method().encode() + b"\0", usedforsecurity=False)
    who = calling()
    if who is not None and who.is_person:
        found.update(who.id.encode() + b"\0")
    found.update(request.SerializeToString(deterministic=True))
    return found.digest()[:_FINGERPRINT_BYTES]


def _remembered(reply: Message) -> bytes:
    """The reply as the state keeps it: with the ids of objects only, because the objects are in the state already."""
    kept = copy_of(reply)
    for field, value in kept.ListFields():
        kind = KIND_OF_NOUN.get(field.name)
        if kind is not None and isinstance(value, kind.message):
            value.CopyFrom(kind.message(id=value.id))
    return kept.SerializeToString()


def _with_version(reply: M, version: int) -> M:
    if isinstance(reply, VersionedReply):
        reply.version = version
    return reply


def _as_committed(reply: M, index: int, store: Store, view: View, *, is_repeated: bool = False) -> M:
    """The reply with its objects as this commit left them. Who repeats a request may no longer see them."""
    for field, value in reply.ListFields():
        kind = KIND_OF_NOUN.get(field.name)
        if kind is None or not isinstance(value, kind.message):
            continue
        stored = view.get(kind.number, value.id)
        if stored is None or (is_repeated and not permitted.sees(view)(stored)):
            continue
        if stored.meta.version.index > index:
            stored = store.object_at(kind.number, value.id, index) or stored
        value.ParseFromString(redacted(stored).SerializeToString())
    return _with_version(reply, index)


def refuse_stale(store: Store, current: Stored, decided_on: int, what: str) -> None:
    """Raise VersionConflictError when the *spec* of a node or the cluster changed after version `decided_on`.

    A change of the rest of the object, such as its status, does not conflict with anyone's decision.
    """
    version = current.meta.version.index
    if not decided_on or decided_on == version:
        return
    before = store.object_at(kind_of(current).number, current.id, decided_on)
    if before is not None and _spec(before) == _spec(current):
        return
    changed = f" ({changed_fields(_spec(before), _spec(current))})" if before is not None else ""
    raise VersionConflictError(
        f"{what} was changed by somebody else{changed} after version {decided_on}, which this update was decided on; "
        f"look at version {version} and update again."
    )


def _spec(obj: Any) -> Message:
    spec: Message = obj.spec
    return spec

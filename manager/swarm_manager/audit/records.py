"""What the audit log says of a call: the members of a JSON object, as the state keeps them.

    "user":"ann","role":"user","certificate":"77b0...","address":"10.0.0.9:41234","manager":"n2",
    "method":"UpdateService","request_id":"k3...","outcome":"done",
    "objects":[{"verb":"update","kind":"service","name":"web","id":"x7...","changed":{"replicated.replicas":[2,3]}}]

A changed field has its values before and after, or only the new one of an object that was created.  Text may be a
password (in a variable, an argument, a label), so of text fields only their names are kept, except for images.  The
text is ASCII, and short enough for one message to syslog.
"""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from dataclasses import field as dataclass_field
from functools import cache, lru_cache, partial
from json.encoder import encode_basestring_ascii
from typing import Any, NamedTuple

from google.protobuf.descriptor import EnumDescriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.alert_state_pb2 import Alerting
from swarm_api.backup_restore_state_pb2 import BackupTest
from swarm_api.backup_state_pb2 import BackupOutcome, BackupRun
from swarm_api.backup_target_state_pb2 import StateBackup
from swarm_api.kinds import KINDS, Stored, is_removed, kind_of
from swarm_api.objects_pb2 import Task
from swarm_api.spec.field_diff import differences
from swarm_api.store_pb2 import Change, ChangeSet
from swarm_api.text.enums import label_of

from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.rpc import peer_address
from swarm_manager.rpc.auth import Caller
from swarm_manager.store.lookup import shown_name

DONE, DENIED, FAILED = "done", "denied", "failed"

_MAX_SIZE_BYTES = 4000
_MAX_OBJECTS = 32  # beyond these, the changed objects are only counted
_MAX_FIELDS = 12
_MAX_METHODS = 8
_MAX_TEXT = 200

#: Fields of an object that follow from its spec, or are what its nodes report.
_DERIVED = frozenset({
    "id", "meta", "status", "description", "certificate_ends", "endpoint", "spec_version", "spec_changed_by",
    "previous_spec", "history", "job_iteration", "schedule_status", "rollout", "retiring", "deployed_version",
    "suspended_alone",
})  # fmt: skip
#: The manager's notes on work that a user has asked for. Only their names say what that was.
_NOTES = (BackupRun, BackupOutcome, BackupTest, StateBackup)
_OWN_TIMES = frozenset({"asked_s", "started_s", "ended_s", "since_s", "epoch", "index"})

#: A value as the log's JSON has it.
encoded = json.JSONEncoder(separators=(",", ":")).encode


@dataclass
class Summary:
    """The refusals that one later record stands for."""

    since_s: int
    times: int = 0
    methods: list[str] = dataclass_field(default_factory=list)

    def add(self, method: str) -> None:
        """Count one more."""
        self.times += 1
        if method not in self.methods and len(self.methods) < _MAX_METHODS:
            self.methods.append(method)


def of_write(who: Caller, method: str, change_set: ChangeSet, view: View, manager_id: str) -> bytes:
    """The record of a change set that `who` is about to commit; `view` has the objects before it.

    Every write makes one, so its text is put together without the detour of a dictionary.
    """
    objects = [_object(change, view) for change in change_set.changes[:_MAX_OBJECTS]]
    call = f'"method":{_text(method)},"request_id":{_text(change_set.request_id)},"outcome":"{DONE}","objects":['
    while True:
        more = len(change_set.changes) - len(objects)
        text = call + ",".join(objects) + (f',{{"more":{more}}}]' if more else "]")
        if len(text) <= _MAX_SIZE_BYTES or len(objects) == 1:
            return f"{_caller(who, view, manager_id)},{text}".encode()
        objects = objects[: len(objects) // 2]


def of_call(
    who: Caller,
    method: str,
    outcome: str,
    view: View,
    manager_id: str,
    *,
    reason: str = "",
    summary: Summary | None = None,
) -> bytes:
    """The record of a call that changed nothing: a confidential read, a refusal, or the first of a `summary`."""
    call: dict[str, Any] = {"method": method, "outcome": outcome}
    if reason:
        call["reason"] = _short(reason)
    if summary is not None:
        call |= {"times": summary.times, "since": Timestamp(seconds=summary.since_s).ToJsonString()}
        call["methods"] = [_short(name) for name in summary.methods]
    return f"{_caller(who, view, manager_id)},{encoded(call)[1:-1]}".encode()


def of_use(
    who: Caller,
    method: str,
    things: Sequence[Stored],
    verb: str,
    view: View,
    manager_id: str,
    *,
    program: str = "",
    ended: str = "",
) -> bytes:
    """The record that `who` does this with the containers of tasks or services; or, with `ended`, how that ended.

    `program` is what it runs, without arguments, as they may be passwords.
    """
    subjects = [
        {"verb": verb, "kind": kind_of(thing).noun, "name": shown_name(thing), "id": thing.id}
        | ({"node": thing.node_id} if isinstance(thing, Task) else {})
        for thing in things[:_MAX_OBJECTS]
    ]
    call: dict[str, Any] = {"method": method, "outcome": DONE, "objects": subjects}
    if program:
        call["program"] = _short(program)
    if ended:
        call["ended"] = _short(ended)
    return f"{_caller(who, view, manager_id)},{encoded(call)[1:-1]}".encode()


def is_record(text: bytes) -> bool:
    """Whether this is a record, as one of the functions here makes it."""
    try:
        return b"\n" not in text and len(text) <= 2 * _MAX_SIZE_BYTES and "outcome" in json.loads(b"{%s}" % text)
    except ValueError:
        return False


def _caller(who: Caller, view: View, manager_id: str) -> str:
    """Who called, how that was proven, from where, and which manager took the call."""
    node = view.nodes.get(who.id)
    name = "" if node is None else shown_name(node)
    return _caller_members(who.id, name, who.role, who.fingerprint, who.address, who.via or manager_id)


@lru_cache(1024)  # of texts only: a `Caller` may hold an error, and its traceback the request
def _caller_members(caller_id: str, node: str, role: str, fingerprint: str, address: str, manager_id: str) -> str:
    members = {
        "user": _short(node or caller_id),
        "node": caller_id if node else "",
        "role": role,
        "certificate": fingerprint,
        "address": peer_address.shown(address),
        "manager": manager_id,
    }
    return encoded({name: value for name, value in members.items() if value or name == "user"})[1:-1]


def _object(change: Change, view: View) -> str:
    """What became of an object, as JSON."""
    kind = KINDS[change.kind]
    old = view.get(kind.number, change.id)
    new: Stored | None = old if change.delete else getattr(change.object, kind.noun)
    name = "" if new is None else shown_name(new)
    is_pruned = change.object.service.retiring.pruned and not view.services[change.id].retiring.pruned
    changed: list[str]
    if new is None or change.delete or is_removed(new) or is_pruned:
        verb, changed = "remove", []
    elif isinstance(new, Alerting) and (part := _changed_part(alerting_of(view), new)):
        (verb, name), changed = part, []
    else:
        verb, changed = "create" if old is None else "update", _changed(old, new)
    members = f'"verb":"{verb}","kind":"{kind.noun}","name":{_text(name)},"id":{_text(change.id)}'
    return "{" + members + (',"changed":{' + ",".join(changed) + "}}" if changed else "}")


def _changed_part(old: Alerting, new: Alerting) -> tuple[str, str] | None:
    """Return the verb and the name of the channel or silence that has changed."""
    before, after = _parts(old), _parts(new)
    for name in before | after:
        if name not in after:
            return "remove", name
        if before.get(name) != after[name]:
            return "update" if name in before else "create", name
    return None


def _parts(alerting: Alerting) -> dict[str, Message]:
    channels = {f"channel {channel.name}": channel for channel in alerting.channels}
    return {**channels, **{f"silence {silence.pattern}": silence for silence in alerting.silences}}


def _changed(old: Stored | None, new: Stored) -> list[str]:
    """The fields that a person set or changed, with their values, as members of a JSON object."""
    found: dict[str, str] = {}  # by name: a node's `role` is also in its spec
    if old is None:
        _add_set_fields(found, new, "")
    else:
        for one in differences(old, new, without=_DERIVED, whole=_NOTES):
            _add(found, _shown_as(one.field, one.path.removesuffix(one.field.name)), one[2:])
    members = list(found.values())
    return members if len(members) <= _MAX_FIELDS else [*members[:_MAX_FIELDS], '"...":[]']


def _add_set_fields(found: dict[str, str], message: Message, prefix: str) -> None:
    """Add what `differences` from an empty message would find, in a fraction of its time."""
    for field, value in message.ListFields():
        if isinstance(value, Message) and not isinstance(value, _NOTES):
            if prefix or field.name not in _DERIVED:
                _add_set_fields(found, value, f"{prefix}{field.name}.")
        else:
            _add(found, _shown_as(field, prefix), (value,))


def _add(found: dict[str, str], shown: "_Shown", values: tuple[Any, ...]) -> None:
    if shown.value is not None:
        found[shown.name] = f"{shown.name}:{encoded([shown.value(one) for one in values])}"
    elif shown.name:
        found[shown.name] = shown.hidden


class _Shown(NamedTuple):
    """How the log has a field."""

    name: str  # of the member, as JSON; empty: not at all
    hidden: str  # the whole member, for a value that may be confidential
    value: Callable[[Any], Any] | None  # makes JSON of the value; None: it may be confidential


@cache
def _shown_as(field: FieldDescriptor, prefix: str) -> _Shown:
    path = prefix + field.name
    is_own_time = field.name in _OWN_TIMES and not path.startswith("spec.")
    if path == "spec.annotations.name" or (not prefix and field.name in _DERIVED) or is_own_time:
        return _Shown("", "", None)
    name = encoded(path.removeprefix("spec."))
    return _Shown(name, f"{name}:[]", _value_of(field))


def _value_of(field: FieldDescriptor) -> Callable[[Any], Any] | None:
    if field.is_repeated or field.message_type is not None:
        return None
    if field.enum_type is not None:
        return partial(_word, field.enum_type)
    if field.cpp_type != FieldDescriptor.CPPTYPE_STRING:
        return lambda value: value
    return _short if field.name == "image" else None


def _word(enum: EnumDescriptor, number: int) -> str | int:
    known = enum.values_by_number.get(number)
    return number if known is None else label_of(enum, known.name)


def _short(text: str) -> str:
    return text if len(text) <= _MAX_TEXT else f"{text[:_MAX_TEXT]}..."


def _text(text: str) -> str:
    return encode_basestring_ascii(_short(text))

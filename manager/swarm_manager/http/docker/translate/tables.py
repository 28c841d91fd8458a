"""Tables that translate a message to Docker's JSON and back.

Reading changes a message in place, and only where the JSON means something else. So a client that reads an object,
edits it and writes it back keeps the fields that Docker lacks, and replaces no task over an empty object that it adds.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from copy import deepcopy
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, Protocol

from google.protobuf.descriptor import FieldDescriptor
from swarm_api.text.enums import label_of

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.fields import INT64_MAX, UINT32_MAX, Fields, Json

_BOUNDS = {
    FieldDescriptor.TYPE_INT32: (-(2**31), 2**31 - 1),
    FieldDescriptor.TYPE_INT64: (-INT64_MAX, INT64_MAX),
    FieldDescriptor.TYPE_UINT32: (0, UINT32_MAX),
    FieldDescriptor.TYPE_UINT64: (0, INT64_MAX),
}


class Row(Protocol):
    """The translation of one field of the JSON."""

    def show(self, message: Any) -> Any:
        """Return the field's value, or None to leave it out."""

    def read(self, fields: Fields, name: str, message: Any) -> None:
        """Change the message to what the field says."""


Table = dict[str, Row]


def show(table: Table, message: Any) -> Json:
    """Return a message as JSON."""
    return {name: value for name, row in table.items() if (value := row.show(message)) is not None}


def read(table: Table, fields: Fields, message: Any) -> None:
    """Change a message to what the JSON says. Fields of the message that no row names stay."""
    for name, row in table.items():
        row.read(fields, name, message)


@dataclass(frozen=True, slots=True)
class Value:
    """A string, number, flag, list of strings or map of strings. Its zero value is shown only with `always`."""

    field: str
    always: bool = False

    def show(self, message: Any) -> Any:
        """Return the value."""
        value = getattr(message, self.field)
        if not (value or self.always or (self._is_optional(message) and message.HasField(self.field))):
            return None
        if isinstance(value, float):
            return round(value, 7)  # it was stored in 32 bits
        if isinstance(value, str | int):
            return value
        return list(value) if isinstance(value, Sequence) else dict(sorted(value.items()))

    def read(self, fields: Fields, name: str, message: Any) -> None:
        """Set the value."""
        message.ClearField(self.field)
        if not fields.has(name):
            return
        match zero := getattr(message, self.field):
            case str():
                setattr(message, self.field, fields.text(name))
            case bool():
                setattr(message, self.field, fields.flag(name))
            case float():
                setattr(message, self.field, fields.number(name))
            case int():
                bounds = _BOUNDS[message.DESCRIPTOR.fields_by_name[self.field].type]
                setattr(message, self.field, fields.integer(name, *bounds))
            case _ if hasattr(zero, "extend"):
                zero.extend(fields.texts(name))
            case _:
                zero.update(fields.mapping(name))

    def _is_optional(self, message: Any) -> bool:
        return bool(message.DESCRIPTOR.fields_by_name[self.field].has_presence)


@dataclass(frozen=True, slots=True)
class Word:
    """A value of an enumeration, such as `on-failure`."""

    field: str

    def show(self, message: Any) -> str | None:
        """Return the word."""
        return self._words(message).get(getattr(message, self.field))

    def read(self, fields: Fields, name: str, message: Any) -> None:
        """Set the value; without a word, the first one."""
        numbers = {word: number for number, word in self._words(message).items()}
        if (word := fields.text(name).lower()) and word not in numbers:
            raise BadRequestError(f"{fields.path(name)} must be one of {', '.join(numbers)}, not {word[:40]!r}")
        setattr(message, self.field, numbers.get(word, 0))

    def _words(self, message: Any) -> dict[int, str]:
        enum = message.DESCRIPTOR.fields_by_name[self.field].enum_type
        return {value.number: label_of(enum, value.name).replace("_", "-") for value in enum.values}


@dataclass(frozen=True, slots=True)
class Nanoseconds:
    """A duration. `unset_s` is the duration that means the same as none, if there is one."""

    field: str
    unset_s: float | None = 0

    def show(self, message: Any) -> int | None:
        """Return the duration, if it is set."""
        return getattr(message, self.field).ToNanoseconds() if message.HasField(self.field) else None

    def read(self, fields: Fields, name: str, message: Any) -> None:
        """Set or clear the duration."""
        unset = (None, None if self.unset_s is None else round(self.unset_s * 1e9))
        value = fields.integer(name) if fields.has(name) else None
        if value not in unset:
            getattr(message, self.field).FromNanoseconds(value)
        elif self.show(message) not in unset:
            message.ClearField(self.field)


@dataclass(frozen=True, slots=True)
class Child:
    """An object that is a message. With `counts_empty`, an empty one means something else than none."""

    field: str
    table: Table
    always: bool = False
    counts_empty: bool = False

    def show(self, message: Any) -> Json | None:
        """Return the object."""
        return show(self.table, getattr(message, self.field)) if self.always or message.HasField(self.field) else None

    def read(self, fields: Fields, name: str, message: Any) -> None:
        """Change the message, and clear it when nothing is left."""
        child = deepcopy(getattr(message, self.field))
        read(self.table, fields.child(name), child)
        if child == getattr(message, self.field) and not self.counts_empty:
            return
        message.ClearField(self.field)
        if child.ByteSize() or (self.counts_empty and fields.has(name)):
            getattr(message, self.field).CopyFrom(child)


@dataclass(frozen=True, slots=True)
class Group:
    """An object whose fields belong to the message around it."""

    table: Table

    def show(self, message: Any) -> Json | None:
        """Return the object, unless it is empty."""
        return show(self.table, message) or None

    def read(self, fields: Fields, name: str, message: Any) -> None:
        """Set its fields."""
        read(self.table, fields.child(name), message)


@dataclass(frozen=True, slots=True)
class Children:
    """A list of objects. An item continues the earlier one that has the same `key` fields.

    Docker's CLI sorts such lists, so another order alone changes nothing. Without a key, the order counts.
    """

    field: str
    table: Table
    key: tuple[str, ...] = ()

    def show(self, message: Any) -> list[Json] | None:
        """Return the list, unless it is empty."""
        return [show(self.table, item) for item in getattr(message, self.field)] or None

    def read(self, fields: Fields, name: str, message: Any) -> None:
        """Replace the list."""
        items = getattr(message, self.field)
        before = [deepcopy(item) for item in items]
        key_of = attrgetter(*self.key) if self.key else _serialized
        earlier: defaultdict[object, deque[Any]] = defaultdict(deque)
        for item in before:
            earlier[key_of(item)].append(item)
        del items[:]
        for child in fields.children(name):
            read(self.table, child, item := items.add())
            if matches := earlier[key_of(item)]:
                item.CopyFrom(matches.popleft())
                read(self.table, child, item)
        if self.key and sorted(map(_serialized, items)) == sorted(map(_serialized, before)):
            del items[:]
            items.extend(before)


@dataclass(frozen=True, slots=True)
class Custom:
    """A field with a form of its own."""

    shown: Callable[[Any], Any]
    reader: Callable[[Fields, str, Any], None]

    def show(self, message: Any) -> Any:
        """Return the value."""
        return self.shown(message)

    def read(self, fields: Fields, name: str, message: Any) -> None:
        """Set the value."""
        self.reader(fields, name, message)


def harmless(*values: object) -> Row:
    """Return the row of a field that we lack, and whose given values ask for what happens anyway."""
    return Custom(lambda _: None, lambda fields, name, _: fields.allow(name, *values))


def annotation(row: Row) -> Row:
    """Return a row for a spec from one for its `annotations`."""
    return Custom(
        lambda spec: row.show(spec.annotations), lambda fields, name, spec: row.read(fields, name, spec.annotations)
    )


NAME_AND_LABELS: Table = {"Name": annotation(Value("name")), "Labels": annotation(Value("labels", always=True))}


def _serialized(message: Any) -> bytes:
    return bytes(message.SerializeToString(deterministic=True))

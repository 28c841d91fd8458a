"""Generic validation of messages of any type.

Protobuf accepts unknown enum values, durations and timestamps out of range, and NaN.  The managers reject them before a
request is handled, so that no other code has to deal with them.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from swarm_api.text.enums import label_of

_MAX_DURATION_S = 315_576_000_000  # 10,000 years, as google/protobuf/duration.proto says
_MIN_TIMESTAMP_S, _MAX_TIMESTAMP_S = -62_135_596_800, 253_402_300_799  # the years 1 to 9999
_NANOS = 10**9
_FLOATS = (FieldDescriptor.CPPTYPE_DOUBLE, FieldDescriptor.CPPTYPE_FLOAT)


def malformed(message: Message, path: str = "") -> Iterator[str]:
    """The invalid values of a message, one sentence each, which starts with the field's path."""
    if isinstance(message, Duration):
        mixed = message.seconds * message.nanos < 0
        if abs(message.seconds) > _MAX_DURATION_S or abs(message.nanos) >= _NANOS or mixed:
            yield f"{path} is not a duration: {message.seconds} seconds and {message.nanos} nanoseconds."
        return
    if isinstance(message, Timestamp):
        if not _MIN_TIMESTAMP_S <= message.seconds <= _MAX_TIMESTAMP_S or not 0 <= message.nanos < _NANOS:
            yield f"{path} is not a time: {message.seconds} seconds and {message.nanos} nanoseconds."
        return
    checked = _checked_fields(message.DESCRIPTOR)
    if not checked:
        return  # listing the fields would copy each chunk of a stream
    for field, value in message.ListFields():
        if field not in checked:
            continue
        name = f"{path}.{field.name}" if path else field.name
        if field.message_type is not None:
            for part in _messages(field, value):
                yield from malformed(part, name)
        elif field.enum_type is not None:
            yield from _enums(field, value, name)
        else:
            yield from (
                f"{name} is {number}; it must be a finite number."
                for number in _each(field, value)
                if not math.isfinite(number)
            )


def fields_with_nul(message: Message) -> Iterator[str]:
    """The path of each field that has a NUL character in a string, at any depth. A path ends at a list or a map."""
    for field, value in message.ListFields():
        if field.message_type is not None and not field.is_repeated:
            yield from (f"{field.name}.{path}" for path in fields_with_nul(value))
        elif _has_nul(value if field.is_repeated else (value,)):
            yield field.name


def _has_nul(values: Iterable[object]) -> bool:
    return any(
        any(fields_with_nul(one)) if isinstance(one, Message) else isinstance(one, str) and "\0" in one
        for one in ((*values, *values.values()) if isinstance(values, Mapping) else values)
    )


@cache
def _checked_fields(kind: Descriptor) -> frozenset[FieldDescriptor]:
    """Return the fields of this type that can hold an invalid value."""
    return frozenset(filter(_is_checked, kind.fields))


def _is_checked(field: FieldDescriptor) -> bool:
    if field.message_type is not None:
        return _has_checked_fields(field.message_type)
    return field.enum_type is not None or field.cpp_type in _FLOATS


def _has_checked_fields(kind: Descriptor) -> bool:
    """Whether a message of this type can hold an invalid value, at any depth."""
    kinds = [kind]
    for one in kinds:  # it grows, by each type once: a type may hold itself
        if one in (Duration.DESCRIPTOR, Timestamp.DESCRIPTOR):
            return True
        for field in one.fields:
            if field.enum_type is not None or field.cpp_type in _FLOATS:
                return True
            if field.message_type is not None and field.message_type not in kinds:
                kinds.append(field.message_type)
    return False


def _messages(field: FieldDescriptor, value: Any) -> Any:
    """The messages in a field; of a map, those among its values."""
    if field.is_repeated and isinstance(value, Mapping):
        return [one for one in value.values() if isinstance(one, Message)]
    return _each(field, value)


def _each(field: FieldDescriptor, value: Any) -> Any:
    return value if field.is_repeated else (value,)


def _enums(field: FieldDescriptor, value: Any, name: str) -> Iterator[str]:
    assert field.enum_type is not None
    known = field.enum_type.values_by_number
    for number in _each(field, value):
        if number not in known:
            words = ", ".join(label_of(field.enum_type, each.name) for each in known.values())
            yield f"{name} is {number}; it must be one of {words}."

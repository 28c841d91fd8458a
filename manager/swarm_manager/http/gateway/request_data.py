"""Makes a message from parsed JSON: the reverse of `to_data`, so that an answer can be changed and sent back."""

import base64
from typing import Any, TypeVar

from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.text.enums import label_of
from swarm_api.text.similar_names import did_you_mean

from swarm_manager.errors import BadRequestError

M = TypeVar("M", bound=Message)

_SHOWN_LENGTH = 80  # of a key in a refusal
_EXAMPLES = {Duration: 'seconds, such as "90s"', Timestamp: 'a time, such as "2026-01-31T12:00:00Z"'}
_TYPE_NAMES = {
    bool: "true or false",
    dict: "an object",
    float: "a number",
    int: "a whole number",
    list: "a list",
    str: "a string",
}


def from_data(data: object, kind: type[M]) -> M:
    """Return the message. Raise BadRequestError for an unknown field or a value of the wrong type."""
    message = kind()
    _fill(message, data, kind.DESCRIPTOR.name)
    return message


def _fill(message: Message, data: Any, path: str) -> None:
    message.SetInParent()
    if isinstance(message, Duration | Timestamp):
        try:
            return message.FromJsonString(data)
        except (ValueError, OverflowError):
            raise BadRequestError(f"{path} must be {_EXAMPLES[type(message)]}.") from None
    fields = message.DESCRIPTOR.fields_by_name
    for name, value in _expect(dict, data, path).items():
        if name.isidentifier() and name in fields:
            if value is not None:
                _set(message, fields[name], value, f"{path}.{name}")
        else:
            shown = name[:_SHOWN_LENGTH]
            raise BadRequestError(f"{path} has no field {shown!r}{did_you_mean(shown, fields)}")
    return None


def _set(message: Message, field: Any, value: Any, path: str) -> None:
    if field.containing_oneof and (other := message.WhichOneof(field.containing_oneof.name)):
        raise BadRequestError(f"{path} and {other} exclude each other; give one of them.")
    target = getattr(message, field.name)
    try:
        if field.message_type and field.message_type.GetOptions().map_entry:
            _fill_map(target, field.message_type, value, path)
        elif field.is_repeated:
            _fill_list(target, field, value, path)
        elif field.message_type:
            _fill(target, value, path)
        else:
            setattr(message, field.name, _scalar(field, value, path))
    except (ValueError, OverflowError):  # protobuf checks these
        raise BadRequestError(f"{path} has a number that is out of range, or text that is not Unicode.") from None


def _fill_list(target: Any, field: Any, items: Any, path: str) -> None:
    for index, item in enumerate(_expect(list, items, path)):
        if field.message_type:
            _fill(target.add(), item, f"{path}[{index}]")
        else:
            target.append(_scalar(field, item, f"{path}[{index}]"))


def _fill_map(target: Any, entry: Any, items: Any, path: str) -> None:
    key_field, value_field = entry.fields
    for name, item in _expect(dict, items, path).items():
        key = name if key_field.type == key_field.TYPE_STRING else int(name)
        place = f"{path}[{name[:_SHOWN_LENGTH]!r}]"
        if value_field.message_type:
            _fill(target[key], item, place)
        else:
            target[key] = _scalar(value_field, item, place)


def _scalar(field: Any, value: Any, path: str) -> Any:
    if field.enum_type:
        return _enum_number(field.enum_type, value, path)
    if field.type == field.TYPE_BYTES:
        try:
            return base64.b64decode(_expect(str, value, path).replace("\n", ""), validate=True)
        except ValueError:
            raise BadRequestError(f"{path} must be a string in base64.") from None
    if field.type in (field.TYPE_DOUBLE, field.TYPE_FLOAT):
        return value if type(value) is int else _expect(float, value, path)
    return _expect({field.TYPE_STRING: str, field.TYPE_BOOL: bool}.get(field.type, int), value, path)


def _enum_number(enum: Any, word: Any, path: str) -> int:
    numbers: dict[str, int] = {label_of(enum, value.name): value.number for value in enum.values}
    if not isinstance(word, str) or word not in numbers:
        raise BadRequestError(f"{path} must be one of {', '.join(numbers)}.")
    return numbers[word]


def _expect(kind: type, value: Any, path: str) -> Any:
    if type(value) is not kind:
        raise BadRequestError(f"{path} must be {_TYPE_NAMES[kind]}.")
    return value

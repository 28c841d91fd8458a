"""Messages of the API as plain data, for JSON, YAML and templates.

The names are the API's field names, and empty fields are included, so that scripts can rely on them.  Enums are words
(`running`), timestamps RFC 3339, durations `5s`, bytes base64.  Unlike in protobuf's own JSON, 64-bit integers are
numbers, not strings: `.progress.ID.running < 3` works.
"""

import base64
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from swarm_api.text.enums import label_of


def to_data(message: Any, *, with_empty: bool = True) -> Any:
    """A message, or a list of them, as JSON-like data; `with_empty=False` leaves out fields at their defaults."""
    if isinstance(message, (list, tuple)):
        return [to_data(item, with_empty=with_empty) for item in message]
    if isinstance(message, Message):
        return _message(message, with_empty)
    return message


def _message(message: Message, with_empty: bool) -> Any:
    if isinstance(message, (Timestamp, Duration)):
        return message.ToJsonString()
    data: dict[str, Any] = {}
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        if not message.HasField(field.name) if field.has_presence else not with_empty and not value:
            continue
        data[field.name] = field_data(field, value, with_empty=with_empty)
    return data


def field_data(field: Any, value: Any, *, with_empty: bool = True) -> Any:
    """The value of a message's field, of which `field` is the descriptor, as JSON-like data."""
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        inner = field.message_type.fields_by_name["value"]
        return {str(key): _scalar(value[key], inner, with_empty) for key in sorted(value)}
    if field.is_repeated:
        return [_scalar(item, field, with_empty) for item in value]
    return _scalar(value, field, with_empty)


def _scalar(value: Any, field: Any, with_empty: bool) -> Any:
    if field.message_type is not None:
        return _message(value, with_empty)
    if field.enum_type is not None:
        known = field.enum_type.values_by_number.get(value)
        return value if known is None else label_of(field.enum_type, known.name)
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value

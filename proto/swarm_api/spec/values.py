"""The fields in which people put passwords, and how they look to someone who does not get their values.

Example: the variable `DB=hunter2` becomes `DB=(withheld)`, and the command `redis --requirepass x` becomes
`(withheld)`. What is empty stays empty.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import Any, TypeVar

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from swarm_api.objects_pb2 import Stack
from swarm_api.routing_pb2 import BasicAuth, ForwardAuth, Route
from swarm_api.spec.validation_network import driver_options
from swarm_api.specs_pb2 import (
    ConfigSpec,
    ContainerSpec,
    DeviceRequest,
    Hook,
    NetworkSpec,
    Standalone,
    TaskSpec,
    VolumeSpec,
    WrittenNetwork,
)
from swarm_api.types_pb2 import Driver, HealthConfig, Mount

M = TypeVar("M", bound=Message)

WITHHELD = "(withheld)"
_CHECK_FORMS = ("NONE", "CMD", "CMD-SHELL")
_MIN_QUOTED_LENGTH = 6  # shorter values are found in too many other words
_LOGIN_IN_ADDRESS = re.compile(r"(?<=//)[^\s/]+(?=@)")


def _whole(message: Message, name: str) -> None:
    is_bytes = isinstance(getattr(message, name), bytes)
    setattr(message, name, WITHHELD.encode() if is_bytes else WITHHELD)


def _command(message: Message, name: str) -> None:
    getattr(message, name)[:] = [WITHHELD]


def _check(check: HealthConfig, _: str) -> None:
    form = [word for word in check.test[:1] if word in _CHECK_FORMS]
    if check.test != form:
        check.test[:] = [*form, WITHHELD]


def _after(separator: str) -> Callable[[Message, str], None]:
    """Return the rule for a list of NAME=value, or of names with another separator."""

    def keep_names(message: Message, name: str) -> None:
        entries = getattr(message, name)
        parts = [entry.partition(separator) for entry in entries]
        entries[:] = [key + found + (value and WITHHELD) for key, found, value in parts]

    return keep_names


def _options(message: Message, name: str, public: Iterable[str] = ()) -> None:
    options = getattr(message, name)
    for key in options.keys() - public:
        if options[key]:
            options[key] = WITHHELD


def _volume_options(message: Message, name: str) -> None:
    _options(message, name, ["type"])  # clients tell local data from a file server by it


def _network_options(spec: NetworkSpec, name: str) -> None:
    _options(spec, name, driver_options(spec))  # these take no free text, and say whether it is encrypted


_RULES: dict[FieldDescriptor, Callable[[Any, str], None]] = {
    kind.DESCRIPTOR.fields_by_name[name]: rule
    for kind, name, rule in (
        (BasicAuth, "users", _after(":")),
        (ConfigSpec, "data", _whole),
        (ContainerSpec, "annotations", _options),
        (ContainerSpec, "args", _command),
        (ContainerSpec, "command", _command),
        (ContainerSpec, "env", _after("=")),
        (ContainerSpec, "storage_opt", _options),
        (DeviceRequest, "options", _options),
        (Driver, "options", _options),
        (ForwardAuth, "set_headers", _options),
        (HealthConfig, "test", _check),
        (Hook, "command", _command),
        (Hook, "env", _after("=")),
        (Mount, "volume_driver_opts", _volume_options),
        (NetworkSpec, "driver_opts", _network_options),
        (Route, "request_headers", _options),
        (Stack, "source", _whole),
        (Standalone, "client_data", _whole),
        (VolumeSpec, "driver_opts", _volume_options),
        (WrittenNetwork, "ipam_options", _options),
        (WrittenNetwork, "options", _options),
    )
}
VALUE_FIELDS = frozenset(_RULES)


def withhold(message: Message) -> None:
    """Put `WITHHELD` in the place of each value, at any depth."""
    for holder, field in value_fields(message):
        _RULES[field](holder, field.name)


def without_values(message: M) -> M:
    """Return a copy whose values are withheld."""
    copy = type(message)()
    copy.CopyFrom(message)
    withhold(copy)
    return copy


def value_fields(message: Message) -> Iterator[tuple[Message, FieldDescriptor]]:
    """Yield each field with values that is set, at any depth, with the message that has it."""
    leading = fields_towards_values(message.DESCRIPTOR)
    for field, value in message.ListFields():
        if field in VALUE_FIELDS:
            yield message, field
        elif field in leading:
            for part in messages_in(field, value):
                yield from value_fields(part)


@cache
def fields_towards_values(kind: Descriptor) -> frozenset[FieldDescriptor]:
    """Return the fields of this type that are values, or may have some below them."""
    return frozenset(field for field in kind.fields if _leads_to_values(field, (kind,)))


def _leads_to_values(field: FieldDescriptor, outer: tuple[Descriptor, ...]) -> bool:
    kind = field.message_type
    if kind is None or kind in outer:
        return field in VALUE_FIELDS
    return field in VALUE_FIELDS or any(_leads_to_values(inner, (*outer, kind)) for inner in kind.fields)


def messages_in(field: FieldDescriptor, value: Any) -> Iterable[Message]:
    """Return the messages in a field that has one, a list or a map of them."""
    if not field.is_repeated:
        return (value,)
    messages: Iterable[Message] = value.values() if hasattr(value, "values") else value
    return messages


def withheld_fields(message: Message) -> set[FieldDescriptor]:
    """Return the fields in which the message has `WITHHELD` in the place of a value."""
    if WITHHELD.encode() not in message.SerializeToString():
        return set()
    return {field for holder, field in value_fields(message) if _has_marker(getattr(holder, field.name))}


def _has_marker(value: Any) -> bool:
    if isinstance(value, bytes):
        return value.strip() == WITHHELD.encode()
    if isinstance(value, str):
        return value.strip() == WITHHELD
    texts = value.values() if hasattr(value, "values") else value
    return any(text == WITHHELD or text.endswith((f"={WITHHELD}", f":{WITHHELD}")) for text in texts)


def without_quotes_of(values: Iterable[str], text: str) -> str:
    """Return a message for people without these values, as far as they are long enough to be recognized."""
    for value in sorted(values, key=len, reverse=True):  # one may be a part of another
        if len(value) >= _MIN_QUOTED_LENGTH:
            text = text.replace(value, WITHHELD)
    return text


def without_quoted_arguments(programs: Iterable[str], text: str) -> str:
    """Return a message without the arguments of command lines that were written as one word.

    Engines, shells and inits quote a program that they cannot find. The quote may be escaped, or cut short.
    """
    for line in programs:
        program, _, arguments = line.partition(" ")
        if len(arguments) < _MIN_QUOTED_LENGTH:
            continue
        spellings = arguments, json.dumps(arguments, ensure_ascii=False)[1:-1]
        rest, text = text, ""
        while rest:
            before, found, rest = rest.partition(f"{program} ")
            text += before + found
            length = max(_shared_length(rest, spelling) for spelling in spellings)
            if length >= _MIN_QUOTED_LENGTH:
                text, rest = text + WITHHELD, rest[length:]
    return text


def _shared_length(one: str, other: str) -> int:
    """Return how many characters are the same at the start of both."""
    differences = (at for at, (left, right) in enumerate(zip(one, other, strict=False)) if left != right)
    return next(differences, min(len(one), len(other)))


def without_quoted_programs(container: ContainerSpec, text: str) -> str:
    """Return a message about a container without the arguments of its command and its hooks."""
    commands = container.command, container.args, *(hook.command for hook in container.post_start)
    return without_quoted_arguments((command[0] for command in commands if command), text)


def without_quoted_values(spec: TaskSpec, error: str) -> str:
    """Return an engine's error about creating or starting a container, without the values that it quotes.

    An engine quotes the options of a mount or a log driver that fails.
    """
    container = spec.container
    values = list(spec.log_driver.options.values())
    for mount in container.mounts:
        for name, value in mount.volume_driver_opts.items():
            if name == "device":
                values += _LOGIN_IN_ADDRESS.findall(value)
            elif name != "type":
                values += [part for part in value.split(",") if "=" in part or name != "o"]
    return without_quotes_of(values, without_quoted_programs(container, error))

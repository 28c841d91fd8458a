"""The fields in which two messages differ: `task.container.image, replicated.replicas`."""

from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message

from swarm_api.types_pb2 import UpdateConfig


class Difference(NamedTuple):
    """A field with two values.  A repeated field differs as a whole."""

    path: str
    field: FieldDescriptor
    before: Any
    after: Any


def changed_fields(old: Message, new: Message, limit: int = 4) -> str:
    """The paths of the fields that differ, comma separated; an ellipsis stands for those beyond `limit`."""
    paths = [found.path for found in differences(old, new, whole=(Duration,))]
    return ", ".join(paths[:limit]) + (", ..." if len(paths) > limit else "")


def differences(
    old: Message,
    new: Message,
    *,
    without: Collection[str] = (),
    whole: tuple[type[Message], ...] = (),
    prefix: str = "",
) -> Iterator[Difference]:
    """The fields that differ, in the order of their numbers, except those named in `without`.

    In place of a message come those of its fields that differ, unless its type is among `whole`.
    """
    present = {field.number: field for message in (old, new) for field, _ in message.ListFields()}
    for _, field in sorted(present.items()):
        before, after = getattr(old, field.name), getattr(new, field.name)
        if field.name in without or (before == after and not _is_turned_off(old, new, field)):
            continue
        if isinstance(old, UpdateConfig) and isinstance(new, UpdateConfig) and field.name == "only_pauses":
            if old.failure_action == new.failure_action:  # people set it by naming that action
                yield Difference(f"{prefix}failure_action", field, before, after)
        elif isinstance(before, Message) and not isinstance(before, whole):
            yield from differences(before, after, whole=whole, prefix=f"{prefix}{field.name}.")
        else:
            yield Difference(prefix + field.name, field, before, after)


def _is_turned_off(old: Message, new: Message, field: FieldDescriptor) -> bool:
    """Say whether only one of them has a listen timeout. That of 0 equals an unset one, which means the default."""
    return field.name == "listen_timeout" and old.HasField(field.name) != new.HasField(field.name)

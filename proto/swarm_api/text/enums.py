"""Enumerations as people see them: `TASK_STATE_RUNNING` of the API is `running` in tables, JSON, flags and metrics."""

import re
from collections.abc import Iterable
from functools import cache
from typing import TYPE_CHECKING, Any, TypeVar

from google.protobuf.descriptor import EnumDescriptor

if TYPE_CHECKING:
    from google.protobuf.internal.enum_type_wrapper import _EnumTypeWrapper

V = TypeVar("V", bound=int)

_WORD_START = re.compile(r"(?<!^)(?=[A-Z])")
_SEPARATORS = re.compile(r"[-_ ]")


@cache
def label(enum: Any, number: int) -> str:
    """The word for a value of a generated enum (`TaskState`, `PortConfig.Protocol`).

    A value of a later release is shown as its number.
    """
    known = enum.DESCRIPTOR.values_by_number.get(number)
    return str(number) if known is None else label_of(enum.DESCRIPTOR, known.name)


def from_label(enum: "_EnumTypeWrapper[V]", word: str) -> V:
    """The value that a word stands for, in any case, with `-` or `_`; ValueError names the words there are."""
    descriptor: EnumDescriptor = enum.DESCRIPTOR
    found = descriptor.values_by_name.get(_prefix(descriptor) + word.upper().replace("-", "_"))
    if found is None:
        raise ValueError(f"{word!r} is none of {', '.join(labels(enum))}")
    return enum.Value(found.name)


def labels(enum: Any) -> list[str]:
    """The words for all values of an enum, in the order of its declaration."""
    return [label_of(enum.DESCRIPTOR, one.name) for one in enum.DESCRIPTOR.values]


def label_of(descriptor: EnumDescriptor, name: str) -> str:
    """The word for a value by its name in the .proto file."""
    return name.removeprefix(_prefix(descriptor)).lower()


def in_words(name: str) -> str:
    """The name of an RPC or a type as people read it: `GetUnlockKey` is `get unlock key`."""
    return _WORD_START.sub(" ", name).lower()


def _prefix(descriptor: EnumDescriptor) -> str:
    return f"{_WORD_START.sub('_', descriptor.name).upper()}_"


def choices(enum: Any) -> list[str]:
    """The words for all values of an enum in flags and compose files: `on-failure`."""
    return [word.replace("_", "-") for word in labels(enum)]


def parse_choice(enum: "_EnumTypeWrapper[V]", word: object, what: str) -> V:
    """The value for one of `choices`; ValueError, which calls it a `what`, for any other word."""
    chosen = as_listed(str(word), choices(enum))
    if chosen not in choices(enum):
        raise ValueError(f"{word!r} is not a valid {what}; use {', '.join(choices(enum))}")
    return from_label(enum, chosen)


def is_never(value: object) -> bool:
    """Tell whether a value says that something is not to happen, in the place of a time or a schedule."""
    return str(value).strip().lower() in ("never", "none", "off", "no", "false")


def as_listed(written: str, words: Iterable[str]) -> str:
    """Return the word that differs only in case and separators, as `client-ip` does from `ClientIP`; else `written`."""
    letters = _SEPARATORS.sub("", written.lower())
    return next((word for word in words if _SEPARATORS.sub("", word) == letters), written)

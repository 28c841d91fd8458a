"""Reads the JSON of a request, and remembers what was read so that no field is dropped in silence."""

import base64
import json
from collections.abc import Iterator
from typing import Any, TypeVar

from swarm_manager.errors import BadRequestError

Json = dict[str, Any]
T = TypeVar("T")

INT64_MAX = 2**63 - 1
UINT32_MAX = 2**32 - 1
_MAX_NAMED = 20  # fields in a warning or an error
_KINDS = {str: "a string", int: "a whole number", bool: "true or false", list: "a list", dict: "an object"}


def parse_json(text: str | bytes, what: str = "The request") -> Any:
    """Return the value of a JSON text. Its strings are valid Unicode, and its numbers finite."""
    try:
        value = json.loads(text)
        json.dumps(value, ensure_ascii=False, allow_nan=False).encode()
    except RecursionError:
        raise BadRequestError(f"{what} is nested too deeply") from None
    except ValueError as error:
        raise BadRequestError(f"{what} is not valid JSON: {error}") from error
    return value


class Fields:
    """A JSON object. As in an engine, the case of names does not matter, and null is the same as absent.

    Each getter returns its type's zero value for an absent field, and raises BadRequestError for another type.
    """

    def __init__(self, data: Any, path: str = "") -> None:
        self.data: Json = checked(data, dict, path)
        self._path = path
        self._values = {name.lower(): value for name, value in self.data.items() if value is not None}
        self._read: set[str] = set()
        self._children: dict[str, list[Fields]] = {}

    def path(self, name: str) -> str:
        """Return the full name of a field, such as `HostConfig.Memory`."""
        return f"{self._path}.{name}" if self._path else name

    def has(self, name: str) -> bool:
        """Return whether the field is there, even with a zero value. That does not count as reading it."""
        return name.lower() in self._values

    def raw(self, name: str) -> Any:
        """Return a value of any type, or None. All that is in it counts as read."""
        self._read.add(name.lower())
        return self._values.get(name.lower())

    def text(self, name: str) -> str:
        """Return a string."""
        return self._get(name, str)

    def binary(self, name: str) -> bytes:
        """Return the bytes of a string in base64."""
        try:
            return base64.b64decode(self.text(name), validate=True)
        except ValueError as error:
            raise BadRequestError(f"{self.path(name)} must be base64") from error

    def flag(self, name: str) -> bool:
        """Return a boolean."""
        return self._get(name, bool)

    def integer(self, name: str, lowest: int = 0, highest: int = INT64_MAX) -> int:
        """Return a whole number within the bounds."""
        value = self._get(name, int)
        if self.has(name) and not lowest <= value <= highest:
            raise BadRequestError(f"{self.path(name)} must be from {lowest} to {highest}")
        return value

    def number(self, name: str) -> float:
        """Return a number that may have a fraction."""
        value = self.raw(name)
        return value if isinstance(value, float) else self.integer(name, -INT64_MAX)

    def texts(self, name: str) -> list[str]:
        """Return a list of strings. A single string is a list of one, as in `Cmd`."""
        if isinstance(value := self.raw(name), str):
            return [value]
        return [checked(item, str, f"{self.path(name)}[]") for item in self._get(name, list)]

    def mapping(self, name: str) -> dict[str, str]:
        """Return an object of strings, such as labels."""
        return {key: checked(value, str, f"{self.path(name)}.{key}") for key, value in self._get(name, dict).items()}

    def child(self, name: str) -> "Fields":
        """Return an object, whose unread fields count among this one's."""
        return self._adopt(name, {"": self.raw(name)})[0]

    def children(self, name: str) -> list["Fields"]:
        """Return a list of objects."""
        return self._adopt(name, {f"[{index}]": item for index, item in enumerate(self._get(name, list))})

    def named_children(self, name: str) -> dict[str, "Fields"]:
        """Return an object of objects whose keys are the user's, such as `EndpointsConfig`."""
        items = self._get(name, dict)
        return dict(zip(items, self._adopt(name, {f".{key}": item for key, item in items.items()}), strict=True))

    def ignore(self, *names: str) -> None:
        """Accept fields that mean nothing to the result, whatever their values."""
        self._read.update(name.lower() for name in names)

    def allow(self, name: str, *harmless: object) -> None:
        """Accept a field if it has one of these values, which ask for what happens anyway."""
        if self._values.get(name.lower()) in harmless:
            self.ignore(name)

    def unread(self) -> Iterator[str]:
        """Yield the full names of the fields that have a value other than zero, and were not read."""
        for name, value in self.data.items():
            if name.lower() not in self._read and not _is_zero(value):
                yield self.path(name)
        for children in self._children.values():
            for child in children:
                yield from child.unread()

    def warnings(self) -> list[str]:
        """Return the `Warnings` of an answer: a sentence that names the unread fields, if there are any."""
        names = list(self.unread())
        return [f"Raftswarm ignores {_listed(names)}."] if names else []

    def refuse_unread(self, *of_engine: str) -> None:
        """Raise BadRequestError for unread fields, in requests whose answer has no warnings.

        With `of_engine`, only for fields of these names, at any depth: an engine acts on them, and ignores the others.
        """
        known = {name.lower() for name in of_engine}
        names = [path for path in self.unread() if not known or path.rpartition(".")[2].lower() in known]
        if names:
            raise BadRequestError(f"Raftswarm does not support {_listed(names)}; leave that out")

    def _get(self, name: str, kind: type[T]) -> T:
        return checked(self.raw(name), kind, self.path(name))

    def _adopt(self, name: str, items: Json) -> list["Fields"]:
        if name.lower() not in self._children:
            self._children[name.lower()] = [Fields(item, self.path(name) + suffix) for suffix, item in items.items()]
        return self._children[name.lower()]


def checked(value: Any, kind: type[T], path: str) -> T:
    """Return a value of this type, or its zero value for null. Raise BadRequestError for another type."""
    if value is None:
        return kind()
    if type(value) is not kind:
        raise BadRequestError(f"{path[:200] or 'The request'} must be {_KINDS[kind]}")
    return value


def _listed(names: list[str]) -> str:
    more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
    return ", ".join(name[:200] for name in names[:_MAX_NAMED]) + more


def _is_zero(value: Any) -> bool:
    pending = [value]
    while pending:
        item = pending.pop()
        if isinstance(item, dict):
            pending.extend(item.values())
        elif isinstance(item, list):
            pending.extend(item)
        elif item:
            return False
    return True

"""A mapping of a compose file during its conversion.

Converters take the keys they know; `finish` warns about the rest.  So no key is ignored silently.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, TypeVar

from swarm_api.compose import MAX_PROBLEMS, ComposeError, TooLargeError
from swarm_api.compose._notes import Objection, note_at
from swarm_api.compose.interpolate import boolean_of, path_text
from swarm_api.compose.reader import Document, Position

_Result = TypeVar("_Result")
_LARGEST = 2**31 - 1


@dataclass(slots=True)
class Warnings:
    """The warnings of a conversion, in the file's order, without duplicates; and the problems that forbid it."""

    document: Document
    sentences: dict[str, None] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    asked: list[Position] | None = None  #: if given, gets each key that a converter looks for

    def add(self, position: Position, text: str) -> None:
        """`compose.yaml:7: services.web.build <text>`."""
        self.sentences.setdefault(self._sentence(position, text))

    def note(self, position: Position, text: str) -> None:
        """Add a warning that asks for nothing, and so is said only once (`_notes.py`)."""
        self.sentences.setdefault(note_at(position, self._sentence(position, text)))

    def refuse_deploy(self, position: Position, text: str) -> None:
        """Add a warning of a wrong result or a leak, which refuses a deploy (`_notes.py`)."""
        self.sentences.setdefault(Objection(self._sentence(position, text)))

    def _sentence(self, position: Position, text: str) -> str:
        return f"{self.document.where(position)}: {path_text(position)} {text}"

    def attempt(self, work: Callable[[], _Result]) -> _Result | None:
        """The result; None when it failed: its ComposeError joins the problems, and the conversion continues."""
        try:
            return work()
        except TooLargeError:
            raise
        except ComposeError as error:
            self.problems.extend(error.problems)
            return None

    def each(
        self, items: Iterable[tuple[Any, Position]], work: Callable[[Any, Position], _Result]
    ) -> Iterator[_Result]:
        """The results for the items of a list; a wrong one joins the problems, and does not hide the next."""
        for item, position in items:
            if len(self.problems) > MAX_PROBLEMS:
                return
            if (result := self.attempt(partial(work, item, position))) is not None:
                yield result


def _integer(value: Any) -> int:
    try:
        number = int(value)
    except (TypeError, ValueError, OverflowError):
        raise ValueError(f"{value!r} is not a whole number") from None
    if abs(number) > _LARGEST:
        raise ValueError(f"{value!r} is too large")
    return number


def _switch(value: Any) -> bool:
    if isinstance(value, str):  # quotes and variables make text
        return boolean_of(value)
    if value and value != 1:
        raise ValueError(f"{value!r:.60} is neither true nor false")
    return bool(value)


class Section:
    """A mapping, and its position in the file."""

    def __init__(self, data: Mapping[str, Any] | None, position: Position, warnings: Warnings) -> None:
        self._rest = dict(data or {})
        self.position = position
        self.warnings = warnings

    def __contains__(self, key: str) -> bool:
        return self.get(key) is not None

    def remaining_keys(self) -> list[str]:
        """The keys that are not taken yet, without extensions (`x-`)."""
        return [key for key in self._rest if not key.startswith("x-")]

    def get(self, key: str, default: Any = None) -> Any:
        """The value of a key that is still to be taken."""
        if self.warnings.asked is not None:
            self.warnings.asked.append((*self.position, key))
        return self._rest.get(key, default)

    def take(self, key: str, default: Any = None) -> Any:
        """Remove a key and return its value."""
        value = self.get(key)
        self._rest.pop(key, None)
        return default if value is None else value

    def integer(self, key: str, default: int = 0) -> int:
        """Take a whole number, which may be written as text."""
        found = self.parse(key, _integer)
        return default if found is None else found

    def switch(self, key: str) -> bool:
        """Take true or false, at a key whose type the schema does not check."""
        return bool(self.parse(key, _switch))

    def section(self, key: str) -> "Section":
        """Take the mapping at a key; empty when there is none."""
        return Section(self.take(key), (*self.position, key), self.warnings)

    def items(self, key: str) -> list[tuple[Any, Position]]:
        """Take a list (or a single item): each item with its position."""
        value = self.take(key, [])
        if not isinstance(value, list):
            return [(value, (*self.position, key))]
        return [(item, (*self.position, key, number)) for number, item in enumerate(value)]

    def parse(self, key: str, parser: Callable[[Any], _Result]) -> _Result | None:
        """Take and parse the value of a key; None when it is missing, or wrong, which is added to the problems."""
        value = self.take(key)
        if value is None:
            return None
        return self.warnings.attempt(lambda: self.parsed(value, parser, (*self.position, key)))

    def parse_each(self, key: str, parser: Callable[[Any], _Result]) -> list[_Result]:
        """Take a list, and parse its items as `parse` does."""
        return list(self.warnings.each(self.items(key), lambda item, position: self.parsed(item, parser, position)))

    def parsed(self, value: Any, parser: Callable[[Any], _Result], position: Position) -> _Result:
        """Parse a value at a position; ComposeError when the parser raises ValueError."""
        try:
            return parser(value)
        except ValueError as error:
            raise self.error(str(error), position) from error

    def error(
        self, text: str, position: Position | None = None, kind: type[ComposeError] = ComposeError
    ) -> ComposeError:
        """A ComposeError at a position in this section."""
        place = self.position if position is None else position
        return kind(f"{self.warnings.document.where(place)}: {path_text(place)}: {text.rstrip('.')}.")

    def finish(self, reasons: Mapping[str, str] | None = None, harmless: Container[str] = ()) -> None:
        """Warn about every key that was not taken; `reasons` says why a key has no effect."""
        for key, value in self._rest.items():
            if value is None or value == [] or key.startswith("x-"):
                continue
            reason = (reasons or {}).get(key)
            text = f"has no effect: {reason}" if reason else "is not supported yet and has no effect"
            say = self.warnings.note if key in harmless else self.warnings.add
            say((*self.position, key), f"{text}.")


def pairs(value: Any) -> dict[str, str | None]:
    """A mapping, or a list of `KEY=VALUE`, as texts; None for a key without a value."""
    if isinstance(value, list):
        split = (str(item).partition("=") for item in value)
        return {key: text if sign else None for key, sign, text in split}
    return {key: None if inner is None else scalar_text(inner) for key, inner in (value or {}).items()}


def texts_by_key(value: Any) -> dict[str, str]:
    """The same, with an empty text for a key without a value, as labels have it."""
    return {key: text or "" for key, text in pairs(value).items()}


def scalar_text(value: Any) -> str:
    """A scalar as compose writes it into an environment: true, 5, 0.5."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return str(value)


def texts(value: Any) -> list[str]:
    """A string, or a list of scalars, as a list of strings."""
    if value is None:
        return []
    return [scalar_text(item) for item in value] if isinstance(value, list) else [scalar_text(value)]


def host_entries(value: Any) -> list[str]:
    """`extra_hosts` in any of its forms, as a list of `NAME=ADDRESS`."""
    if isinstance(value, dict):
        entries = [f"{name}={address}" for name, addresses in value.items() for address in texts(addresses)]
    else:
        entries = [item if "=" in item else item.replace(":", "=", 1) for item in texts(value)]
    return [entry.replace("=[", "=", 1).removesuffix("]") for entry in entries]

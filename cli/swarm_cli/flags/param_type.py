"""Types of flags and arguments."""

import math
import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any

import click
from swarm_api.defaults import MAX_STOP_TIMEOUT_S
from swarm_api.syntax.csv_fields import split_pair
from swarm_api.syntax.quantities import parse_duration, parse_duration_ns, parse_nano_cpus, parse_size
from swarm_api.text.enums import as_listed, choices


class Words(click.Choice[str]):
    """A choice that takes the same spellings as a compose file."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the word as it is listed."""
        return super().convert(as_listed(str(value), self.choices), param, ctx)


def enum_choice(enum: Any) -> "click.Choice[str]":
    """The words for an enum's values, such as `on-failure`."""
    return Words(choices(enum))


class Number(click.IntRange):
    """An integer within limits, which the help shows as NUMBER."""

    name = "number"


class ParamType(click.ParamType[Any]):
    """A click type made of a function that parses text; its ValueError becomes the usage error."""

    def __init__(self, name: str, parse: Callable[[str], Any]) -> None:
        self.name = name
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """The parsed value."""
        if not isinstance(value, str):
            return value
        try:
            return self._parse(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


_UNIX_TIME = re.compile(r"\d{9,11}")  # fewer digits are seconds ago


def parse_moment(text: str) -> datetime:
    """The time that `1d` (ago), `2026-12-17 09:00` (UTC, unless it says otherwise) or `1797497200` stands for."""
    if _UNIX_TIME.fullmatch(text):
        return datetime.fromtimestamp(int(text), UTC)
    try:
        return datetime.now(UTC) - timedelta(microseconds=parse_duration_ns(text) / 1000)
    except (ValueError, OverflowError):
        pass
    try:
        found = datetime.fromisoformat(text)
        return found.astimezone(UTC) if found.tzinfo else found.replace(tzinfo=UTC)
    except (ValueError, OverflowError):
        raise ValueError(f"{text!r} is not a time: write 1d, 30m, or a time such as 2026-12-17T09:00") from None


def parse_seconds(text: str) -> float:
    """Return the seconds in `1m30s`, or in a plain number of any notation."""
    with suppress(ValueError):
        if (seconds := float(text)) >= 0:
            return seconds
    return parse_duration_ns(text) / 10**9


def _parse_grace(text: str) -> int:
    seconds = parse_seconds(text)
    if seconds > MAX_STOP_TIMEOUT_S:
        raise ValueError(f"{text!r} is too long: containers get at most {MAX_STOP_TIMEOUT_S} seconds to stop")
    return math.ceil(seconds)


SECONDS = ParamType("duration", parse_seconds)
GRACE_SECONDS = ParamType("duration", _parse_grace)
SIZE = ParamType("bytes", parse_size)
CPUS = ParamType("cpus", parse_nano_cpus)
DURATION = ParamType("duration", parse_duration)
MOMENT = ParamType("time", parse_moment)
PAIR = ParamType("key=value", lambda text: split_pair(text, "label"))

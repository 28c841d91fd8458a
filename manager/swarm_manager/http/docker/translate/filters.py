"""The `filters` parameter of listings: `{"name": ["a"]}` or `{"name": {"a": true}}`."""

from collections.abc import Callable, Collection, Mapping
from typing import Any

import re2

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.fields import parse_json

_MAX_PATTERN_BYTES = 2**20  # when it is compiled


class Filters:
    """An object must match one value of each filter, and all values of `label`. An absent filter matches all."""

    def __init__(self, text: str, known: Collection[str]) -> None:
        """Raise BadRequestError for a malformed text, or a filter that is not `known`."""
        data = parse_json(text or "{}", "The parameter 'filters'") or {}
        if not isinstance(data, dict) or not all(map(_are_values, data.values())):
            raise BadRequestError('The parameter \'filters\' must have the form {"name": ["value"]}')
        if unknown := sorted(set(data).difference(known)):
            raise BadRequestError(f"invalid filter '{unknown[0]}'; there is {', '.join(sorted(known)) or 'none'}")
        self._values: dict[str, list[str]] = {name: list(values) for name, values in data.items() if values}
        self._patterns: dict[str, Any] = {}

    def __contains__(self, name: str) -> bool:
        return name in self._values

    @property
    def is_empty(self) -> bool:
        """Whether there is no filter."""
        return not self._values

    def values(self, name: str) -> list[str]:
        """Return a filter's values."""
        return self._values.get(name, [])

    def flag(self, name: str) -> bool | None:
        """Return a filter that is true or false, such as `dangling`, or None when it is absent."""
        values = {value.lower() for value in self.values(name)}
        if not values:
            return None
        if not (values <= {"true", "1"} or values <= {"false", "0"}):
            raise BadRequestError(f"invalid filter '{name}': it must be either true or false")
        return values <= {"true", "1"}

    def matches(self, name: str, fits: Callable[[str], object]) -> bool:
        """Return whether a value of the filter fits."""
        return name not in self._values or any(map(fits, self._values[name]))

    def equals(self, name: str, *texts: str) -> bool:
        """Return whether a value is one of the texts."""
        return self.matches(name, lambda value: value in texts)

    def begins(self, name: str, *texts: str) -> bool:
        """Return whether a value is the beginning of one of the texts."""
        return self.matches(name, lambda value: any(text.startswith(value) for text in texts))

    def searches(self, name: str, *texts: str) -> bool:
        """Return whether a value, as a regular expression, is found in one of the texts."""
        return self.matches(name, lambda value: any(map(self._pattern(value).search, texts)))

    def labels(self, labels: Mapping[str, str], name: str = "label") -> bool:
        """Return whether the labels have every KEY or KEY=VALUE of `label`, and not every one of `label!`."""
        if f"{name}!" in self and _has_all(labels, self.values(f"{name}!")):
            return False
        return _has_all(labels, self.values(name))

    def _pattern(self, value: str) -> Any:
        if value not in self._patterns:
            options = re2.Options()
            options.log_errors, options.max_mem = False, _MAX_PATTERN_BYTES
            try:
                self._patterns[value] = re2.compile(value, options)
            except re2.error as error:
                raise BadRequestError(f"invalid filter: {value!r} is not a regular expression") from error
        return self._patterns[value]


def _are_values(values: object) -> bool:
    return values is None or (isinstance(values, list | dict) and all(isinstance(value, str) for value in values))


def _has_all(labels: Mapping[str, str], wanted: list[str]) -> bool:
    pairs = (text.partition("=") for text in wanted)
    return all(key in labels and (not equals or labels[key] == value) for key, equals, value in pairs)

"""Where data break the compose-spec's schema, in words for people.

`schema.json` is the specification's own file, as compose 5.5 has it.  It needs a dozen keywords of JSON Schema, and the
options of each `oneOf` differ in their types.  A general validator takes longer to import than this one takes for a
large file; a test holds the two against each other.
"""

import json
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from swarm_api.compose.reader import Position
from swarm_api.text.similar_names import closest

_Schema = dict[str, Any]
#: A part of the data, and the words that follow its path in a sentence.
_Violations = Iterator[tuple[Position, str]]

UNKNOWN_KEY = "is not a key of the compose format"
NO_SIMILAR_KEY = "; own keys begin with 'x-'."
_ANY_NAME = "NAME"
_MAX_PLACES = 2

_TYPES = {
    dict: "object",
    list: "array",
    str: "string",
    bool: "boolean",
    int: "integer",
    float: "number",
    type(None): "null",
}
_WORDS = {
    "object": "a mapping (key: value)",
    "array": "a list",
    "string": "a string",
    "integer": "a whole number",
    "number": "a number",
    "boolean": "true or false",
    "null": "empty",
}


@cache
def schema() -> _Schema:
    """The compose-spec's schema."""
    return dict(json.loads(Path(__file__).with_name("schema.json").read_bytes()))


def violations(data: Any) -> _Violations:
    """All that is wrong with a compose file's data, which have no tags."""
    return check(data, schema(), ())


def kind_of(value: Any) -> str:
    """`a list`, `a string`."""
    return _WORDS[_type_of(value)]


def lacks(key: str) -> str:
    """The words of the violation that a required key is missing."""
    return f"lacks the key {key!r}."


def check(value: Any, rules: _Schema, position: Position) -> _Violations:
    """Yield all that is wrong with one value, by these rules."""
    rules = _resolved(rules)
    options = [_resolved(option) for option in rules["oneOf"]] if "oneOf" in rules else [rules]
    fitting = next((option for option in options if _has_type(value, option)), None)
    if fitting is None:
        allowed = " or ".join(_WORDS[name] for option in options for name in _types(option))
        yield position, f"must be {allowed}, not {kind_of(value)}."
    elif isinstance(value, dict):
        yield from _check_mapping(value, fitting, position)
    elif isinstance(value, list):
        yield from _check_list(value, fitting, position)
    elif complaint := _complaint(value, fitting):
        yield position, complaint


def _check_mapping(mapping: dict[str, Any], rules: _Schema, position: Position) -> _Violations:
    known, patterns = rules.get("properties", {}), rules.get("patternProperties", {})
    for key in rules.get("required", ()):
        if key not in mapping:
            yield position, lacks(key)
    for key, value in mapping.items():
        applying = [known[key]] if key in known else [one for text, one in patterns.items() if re.search(text, key)]
        for inner in applying:
            yield from check(value, inner, (*position, key))
        if not applying and rules.get("additionalProperties") is False:
            yield (*position, key), UNKNOWN_KEY + _hint(key, known, position)


def _hint(key: str, known: _Schema, holder: Position) -> str:
    if not known:
        return "; names are of letters, digits, '.', '_' and '-'."
    similar = closest(key, known)
    meant = ([repr(similar)] if similar else []) + _nearest_places(key, holder)
    return f"; did you mean {' or '.join(meant)}?" if meant else NO_SIMILAR_KEY


def _nearest_places(key: str, holder: Position) -> list[str]:
    """Return the paths at which the format has this key, within the innermost mapping around `holder` that has any."""
    for depth in range(len(holder), -1, -1):
        around = holder[:depth]
        inside = [path[depth:] for path in _key_paths() if path[-1] == key and _leads_through(path, around)]
        if paths := [path for path in inside if path and (*around, *path) != (*holder, key)]:
            shortest = [path for path in paths if len(path) == min(map(len, paths))]
            return [".".join(map(str, (*around, *path))) for path in shortest[:_MAX_PLACES]]
    return []


def _leads_through(path: tuple[str, ...], position: Position) -> bool:
    return all(step in (_ANY_NAME, part) for step, part in zip(path, position, strict=False))


@cache
def _key_paths() -> list[tuple[str, ...]]:
    """Return the path of each key that is not in a list."""
    return list(_paths_below(schema(), ()))


def _paths_below(rules: _Schema, path: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    rules = _resolved(rules)
    for option in rules.get("oneOf", ()):
        yield from _paths_below(option, path)
    for key, inner in rules.get("properties", {}).items():
        yield (*path, key)
        yield from _paths_below(inner, (*path, key))
    for inner in rules.get("patternProperties", {}).values():
        yield from _paths_below(inner, (*path, _ANY_NAME))


def _check_list(items: list[Any], rules: _Schema, position: Position) -> _Violations:
    if rules.get("uniqueItems") and len(set(map(repr, items))) < len(items):
        yield position, "has the same item twice."
    if "items" in rules:
        for number, item in enumerate(items):
            yield from check(item, rules["items"], (*position, number))


def _complaint(scalar: Any, rules: _Schema) -> str:
    if "enum" in rules and scalar not in rules["enum"]:
        return f"is {scalar!r:.60}; it must be one of {', '.join(rules['enum'])}."
    if "pattern" in rules and not re.search(rules["pattern"], scalar):
        return f"is {scalar!r:.60}, which does not have the right form."
    if "minimum" in rules and scalar < rules["minimum"]:
        return f"is {scalar}; it must be at least {rules['minimum']}."
    if "maximum" in rules and scalar > rules["maximum"]:
        return f"is {scalar}; it must be at most {rules['maximum']}."
    return ""


def _resolved(rules: _Schema) -> _Schema:
    return schema()["$defs"][rules["$ref"].rpartition("/")[2]] if "$ref" in rules else rules


def _types(rules: _Schema) -> list[str]:
    named = rules.get("type", [])
    return [named] if isinstance(named, str) else named


def _has_type(value: Any, rules: _Schema) -> bool:
    allowed, found = _types(rules), _type_of(value)
    if not allowed or found in allowed:
        return True
    if found == "number":
        return "integer" in allowed and value.is_integer()
    return found == "integer" and "number" in allowed


def _type_of(value: Any) -> str:
    return _TYPES.get(type(value), "integer")  # an Octal

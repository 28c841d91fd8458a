"""Our validation against a general validator of JSON Schema."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft202012Validator
from swarm_api.compose.reader import Octal, Position, parse
from swarm_api.compose.schema import schema, violations

KEYWORDS = {
    *("$ref", "oneOf", "type", "enum", "pattern", "minimum", "maximum", "items", "uniqueItems"),
    *("properties", "patternProperties", "additionalProperties", "required"),
}
NOTES = {"$schema", "$id", "title", "description", "default", "deprecated", "$defs"}
VALUES: list[Any] = [None, True, -2000, 2000, Octal(8), 2.0, 0.5, "", "x", [], ["a", "a"], [[]], {}, {"? ": {}}]


def all_rules(rules: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield rules
    named = (one for key in ("properties", "patternProperties", "$defs") for one in rules.get(key, {}).values())
    for inner in (*named, *rules.get("oneOf", ()), *([rules["items"]] if "items" in rules else ())):
        yield from all_rules(inner)


def places(value: Any, position: Position = ()) -> Iterator[Position]:
    for key, inner in value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ():
        yield (*position, key)
        yield from places(inner, (*position, key))


def alone(data: Any, position: Position, value: Any) -> Any:
    """The way to a position, with the scalars next to it (some are required), and this value at its end."""
    if not position:
        return value
    inner = alone(data[position[0]], position[1:], value)
    if isinstance(data, list):
        return [inner]
    others = {key: one for key, one in data.items() if isinstance(one, str | int) and len(data) < 12}
    return others | {position[0]: inner}


def test_the_schema_needs_only_what_we_implement() -> None:
    for rules in all_rules(schema()):
        assert set(rules) <= KEYWORDS | NOTES
        assert isinstance(rules.get("additionalProperties", False), bool)
        if rules.keys() & {"$ref", "oneOf"}:
            assert len(rules.keys() & KEYWORDS) == 1
        if rules.keys() & {"enum", "pattern"}:
            assert rules["type"] == "string"
        if rules.keys() & {"minimum", "maximum"}:
            assert rules["type"] == "integer"
        options = [schema()["$defs"].get(one.get("$ref", "").split("/")[-1], one) for one in rules.get("oneOf", ())]
        types = [name for one in options for name in (one["type"] if isinstance(one["type"], list) else [one["type"]])]
        assert len({name.replace("integer", "number") for name in types}) == len(types)


@pytest.mark.long
def test_any_value_at_any_key_gets_the_same_verdict() -> None:
    (document,) = parse(Path(__file__).with_name("every_key.yaml").read_text(), "every_key.yaml")
    general, verdicts = Draft202012Validator(schema()), []
    for position in places(document.data):
        for value in VALUES:
            data = alone(document.data, position, value)
            verdicts.append(not any(violations(data)))
            assert verdicts[-1] == general.is_valid(data), data
    assert min(verdicts.count(True), verdicts.count(False)) > 1000

"""The manual's table of our `x-` keys, and their JSON Schema for editors, have what the reader takes."""

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from jsonschema import Draft7Validator
from swarm_api.compose._databases import DATABASES
from swarm_api.compose._own_keys import ROUTE, homes
from swarm_api.routing_pb2 import Route, RouteRewrite
from swarm_api.specs_pb2 import BackupPolicy, BackupRetention, CronSchedule, Placement, TaskSpec
from swarm_api.syntax import routes
from swarm_api.text.enums import choices
from swarm_api.types_pb2 import EndpointSpec, PortConfig

from tests import manual

SCHEMA = json.loads(manual.read("reference/x-keys-schema.json"))
VALIDATOR = Draft7Validator(SCHEMA)
Key = tuple[str, str]  # a place, as the reader names it, and a key in it


def forms(schema: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield a schema with all that it refers to, and its alternatives."""
    yield schema
    if "$ref" in schema:
        yield from forms(SCHEMA["definitions"][schema["$ref"].rpartition("/")[2]])
    for inner in (*schema.get("anyOf", ()), *schema.get("allOf", ())):
        yield from forms(inner)


def keys_below(schema: dict[str, Any], place: str) -> Iterator[tuple[Key, dict[str, Any]]]:
    for form in forms(schema):
        for key, inner in form.get("properties", {}).items():
            yield (place, key), inner
            yield from keys_below(inner, f"{place}.{key}")
        for each in filter(None, (form.get("items"), form.get("additionalProperties"))):
            yield from keys_below(each, place if place == ROUTE else f"{place}.*")


OWN_KEYS = {
    (place, key): inner
    for top in ("services", "volumes")
    for (place, key), inner in keys_below(SCHEMA["properties"][top], top)
    if ".x-" in f"{place}.{key}"
}


def keys_of_the_reader() -> set[Key]:
    keys = {(place, key) for key, places in homes().items() for place in places}
    nested = (option.split(".") for option in routes._PARSERS if "." in option)
    keys |= {(f"{ROUTE}.{group}", key) for group, key in nested}
    keys |= {(f"{ROUTE}.rewrites.*", key) for key in RouteRewrite.DESCRIPTOR.fields_by_name}
    keys |= {(f"{place}.keep", rule) for place in homes()["keep"] for rule in BackupRetention.DESCRIPTOR.fields_by_name}
    return keys


def test_the_schema_has_each_key_of_the_reader_in_its_place() -> None:
    Draft7Validator.check_schema(SCHEMA)
    assert set(OWN_KEYS) == keys_of_the_reader(), "change docs/reference/x-keys-schema.json"


def test_the_table_has_each_key_of_the_reader() -> None:
    listed = re.findall(r"^\| \[`(x-[a-z-]+)`\]", manual.read("reference/x-keys.md"), re.MULTILINE)
    assert sorted(listed) == sorted(key for key in homes() if key.startswith("x-")), "change docs/reference/x-keys.md"


def test_the_schema_offers_the_words_that_the_reader_takes() -> None:
    offered = {
        (key, frozenset(form["enum"]))
        for (_, key), inner in OWN_KEYS.items()
        for form in forms(inner)
        if "enum" in form
    }
    taken = {
        "x-backup": list(DATABASES),
        "database": list(DATABASES),
        "consistency": choices(BackupPolicy.Consistency),
        "concurrency": choices(CronSchedule.Concurrency),
        "x-local": choices(PortConfig.Local),
        "x-on-disconnect": choices(TaskSpec.OnDisconnect),
        "x-session-affinity": choices(EndpointSpec.SessionAffinity),
        "x-strategy": choices(Placement.Strategy),
        "path_match": choices(Route.PathMatch),
        "protocol": choices(Route.Protocol),
        "schemes": choices(Route.Schemes),
    }
    assert offered == {(key, frozenset(words)) for key, words in taken.items()}


def test_the_schema_accepts_the_examples_and_the_files_of_the_manual() -> None:
    texts = [path.read_text() for path in manual.DOCS.parent.glob("examples/*/*compose*.y*ml")]
    for page in manual.DOCS.rglob("*.md"):
        texts += re.findall(r"```yaml\n((?:name|services|volumes):.*?)```", page.read_text(), re.DOTALL)
    files = [yaml.safe_load(text) for text in texts if "x-" in text]
    assert len(files) > 10
    assert [error.message for file in files for error in VALIDATOR.iter_errors(file)] == []


@pytest.mark.parametrize(
    ("service", "is_valid"),
    [
        ("x-routes: [{host: a.test, port: '${PORT}', compress: '${GZIP:-true}'}]", True),
        ("deploy: {x-on-disconnect: '${POLICY}', x-of-another-tool: 1}", True),
        ("x-routes: [{host: a.test, basic_auht: {secret: staff}}]", False),
        ("x-routes: [{host: a.test, port: http}]", False),
        ("deploy: {x-on-disconnect: halt}", False),
        ("volumes: [{type: volume, target: /data, x-backup: postgress}]", False),
    ],
)
def test_the_schema_takes_variables_and_marks_slips(service: str, is_valid: bool) -> None:
    assert VALIDATOR.is_valid({"services": {"web": yaml.safe_load(service)}}) == is_valid

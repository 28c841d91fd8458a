"""The manual's table of our `x-` keys, and their JSON Schema for editors, have what the reader takes."""

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from jsonschema import Draft7Validator
from swarm_api.compose import ComposeError
from swarm_api.compose._databases import DATABASES
from swarm_api.compose._own_keys import ROUTE, homes
from swarm_api.compose.from_text import from_text
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.routing_pb2 import Route, RouteRewrite
from swarm_api.specs_pb2 import BackupPolicy, BackupRetention, CronSchedule, Placement, TaskSpec
from swarm_api.syntax import routes
from swarm_api.text.enums import choices
from swarm_api.types_pb2 import EndpointSpec, PortConfig

from tests import manual

pytestmark = pytest.mark.rest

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
        "x-files": ["checkout", "cluster"],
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


#: What a mapping needs to be valid, apart from the key that is tried.
NEEDED: dict[str, Any] = {
    "x-autoscale": {"max": 100_000, "cpu": 1},
    "x-schedule": {"expression": "@daily"},
    "x-backup": {"schedule": "@daily"},
    "x-routes": {"host": "a.test", "path": "/a"},
    "redirect": {"url": "https://b.test"},
    "cors": {"origins": "https://b.test"},
    "basic_auth": {"secret": "word"},
    "forward_auth": {"address": "http://web:80/"},
    "rate_limit": {"requests": 1},
    "keep": {"last": 1, "daily": 1},
    "healthcheck": {"test": "true"},
    "rewrites": {"pattern": "^/a", "path": "/b"},
    "ports": {"target": 80, "published": 8080},
    "volumes": {"type": "bind", "source": "/srv/web", "target": "/web"},
}
VALUES: tuple[Any, ...] = (
    *(None, True, False, -1, 0, 1, 2, 0.5, 401, 70_000, 200_000, [], ["word"], [1], {}, {"word": 1}),
    *("", "word", "0", "1", " 7 ", "Yes", "y", "t", "OFF", "none", "never", "all", "no limit", "/a", "10%", "100%"),
    *("1h30m", "30 Min", "8Gi", "5/m", "@daily", "0 3 * * *", "daily=7", "ClientIP", "bin_pack", "Stop", "MySQL"),
)


def file_with(path: str, value: Any) -> dict[str, Any]:
    """Return a compose file that has the value at a path such as `services.*.deploy.x-rebalance`."""
    top, _, *names = path.replace(".*.", "..").split(".")
    value = {names.pop(): value}
    for name in filter(None, reversed(names)):
        mapping = NEEDED.get(name, {}) | value
        value = {name: [mapping] if name in ("ports", "volumes", "rewrites") else mapping}
    if "x-schedule" in path or "x-max-concurrent" in path:
        value["deploy"]["mode"] = "replicated-job"
    if "x-disconnect-timeout" in path:
        value["deploy"]["x-on-disconnect"] = "stop"
    service = {"image": "web", "volumes": ["data:/data"]} | ({"x-routes": "a.test"} if "x-autoscale" in path else {})
    if "x-recreate-after" in path:
        service |= {"healthcheck": NEEDED["healthcheck"], "deploy": {"replicas": 3}}
    return {
        "services": {"web": service | (value if top == "services" else {})},
        "volumes": {"data": value if top == "volumes" else {}},
        "secrets": {"word": {"external": True}},
    }


def is_read(file: dict[str, Any]) -> bool:
    try:
        from_text(DeployStackRequest(name="shop", source=json.dumps(file)))
    except ComposeError:
        return False
    return True


@pytest.mark.long
@pytest.mark.parametrize("place", sorted({place for place, _ in OWN_KEYS}))
def test_the_schema_refuses_nothing_that_the_reader_takes(place: str) -> None:
    keys = ["unknown", *(key for home, key in OWN_KEYS if home == place)]
    tried = [(key, value, file_with(f"{place}.{key}", value)) for key in keys for value in VALUES]
    assert any(is_read(file) for _, _, file in tried)
    assert [(key, value) for key, value, file in tried if not VALIDATOR.is_valid(file) and is_read(file)] == []


@pytest.mark.parametrize(
    ("path", "right", "wrong"),
    [
        ("services.*.deploy.x-autoscale.min", 1, 0),
        ("services.*.deploy.x-autoscale.cpu", "0.5", "70%"),
        ("services.*.deploy.x-max-unavailable", 100_000, 100_001),
        ("services.*.deploy.x-schedule", "0 3 * * *", "0 3 *"),
        ("services.*.deploy.x-schedule", " 0 3 * * mon ", "0 0 3 * * *"),
        ("services.*.deploy.x-schedule", "@Midnight", "@every 1h"),
        ("services.*.x-routes.forward_auth", "http://web:80/", "word"),
        ("services.*.x-routes.forward_auth.address", "https://web", "web:80"),
        ("services.*.deploy.update_config.x-canary", "99%", "100%"),
        ("services.*.deploy.update_config.x-listen-timeout", "10 min", "10 moons"),
        ("services.*.deploy.rollback_config", {"x-allow-overlap": False}, {"x-canary": 1}),
        ("services.*.deploy.rollback_config", {"x-allow-overlap": False}, {"x-listen-timeout": "1m"}),
        ("services.*.x-routes", [{"hosts": "a.test", "basic_auth.secret": "word"}], [{"port": 80}]),
        ("services.*.x-routes.host", "*.a.test, b.test", "https://a.test"),
        ("services.*.x-routes.redirect", "https://b.test", "b.test"),
        ("services.*.x-routes.idle_timeout", 604_800, 0),
        ("services.*.x-routes.allowed_addresses", "::1, 10.0.0.1", "office"),
        ("services.*.x-routes.port", 65535, 65536),
        ("services.*.x-routes.path", "/api", "api"),
        ("services.*.x-routes.allowed_addresses", ["10.0.0.0/8"], []),
        ("services.*.x-routes.max_body_size", "1.5GB", "large"),
        ("services.*.x-routes.rate_limit", "1/s", "0/s"),
        ("volumes.*.x-recreate-after", "30m", "30"),
        ("volumes.*.x-backup", {"tool": "borg"}, {"database": "mysql", "tool": "borg"}),
        ("volumes.*.x-backup.keep.daily", 7, -1),
        ("volumes.*.x-backup.before", "sync", ""),
    ],
)
def test_the_schema_refuses_what_the_reader_refuses(path: str, right: Any, wrong: Any) -> None:
    for accepts in (is_read, VALIDATOR.is_valid):
        assert accepts(file_with(path, right))
        assert not accepts(file_with(path, wrong))

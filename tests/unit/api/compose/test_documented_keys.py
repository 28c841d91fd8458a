"""docs/reference/compose.md has a row for every key of the schema, and says whether the conversion heeds it."""

import contextlib
import json
import re
from collections.abc import Iterator
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest
import yaml
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import Conversion, convert
from swarm_api.compose.load import load
from swarm_api.specs_pb2 import DeviceRequest

pytestmark = pytest.mark.rest

PAGE = Path(__file__).parents[4] / "docs/reference/compose.md"
ROW = re.compile(r"^\| ([a-z_., ]*)\| ((?:`[a-z\d_]+` ?)+) \| (.+) \|$", re.MULTILINE)
SCHEMA = json.loads(files("swarm_api.compose").joinpath("schema.json").read_text())
FILE = yaml.safe_load(Path(__file__).with_name("every_key.yaml").read_text())
DESCRIBED = {
    (*filter(None, parent.strip().split(".")), key): text
    for parents, keys, text in ROW.findall(PAGE.read_text())
    for parent in parents.split(",")
    for key in re.findall(r"\w+", keys)
}
Key = tuple[str, ...]


def keys_of(schema: dict[str, Any], values: list[Any], parent: Key = ()) -> Iterator[tuple[Key, list[dict[str, Any]]]]:
    """Each key of the schema, with the mappings among `values` that have it; not those inside a key without effect."""
    if "$ref" in schema:
        schema = SCHEMA["$defs"][schema["$ref"].rpartition("/")[2]]
    mappings = [value for value in values if isinstance(value, dict)]
    for key, inner in schema.get("properties", {}).items():
        owners = [mapping for mapping in mappings if key in mapping]
        yield (*parent, key), owners
        if not DESCRIBED.get((*parent, key), "").startswith(("no effect", "refused")):
            yield from keys_of(inner, [owner[key] for owner in owners], (*parent, key))
    for inner in schema.get("oneOf", ()):
        yield from keys_of(inner, values, parent)
    for inner in schema.get("patternProperties", {}).values():
        yield from keys_of(inner, [value for mapping in mappings for value in mapping.values()], parent)
    if "items" in schema:
        yield from keys_of(schema["items"], [item for one in values if isinstance(one, list) for item in one], parent)


def converted(file: dict[str, Any], folder: Path) -> Conversion:
    (folder / "compose.yaml").write_text(json.dumps(file))
    (folder / "e.env").write_text("A='b'")
    (folder / "included.yaml").write_text("services: {included: {build: ., user: $A}}")
    project = load([str(folder / "compose.yaml")], environ={"S": "x"})
    conversion = convert(project, project.name)
    conversion.request.source = ""
    return conversion


def verdict(key: Key, whole: Conversion, folder: Path) -> str:
    """What a key does, judged by the conversion of the file without it."""
    file = json.loads(json.dumps(FILE))
    owners = dict(keys_of(SCHEMA, [file]))[key]
    assert owners, f"every_key.yaml lacks {key}"
    for owner in owners:
        del owner[key[-1]]
    try:
        rest = converted(file, folder)
    except ComposeError:
        return "works"
    if (rest.request, rest.builds) != (whole.request, whole.builds):
        return "works"
    return "informational" if rest.warnings == whole.warnings else "no effect"


def test_every_key_has_a_row() -> None:
    assert set(DESCRIBED) == set(dict(keys_of(SCHEMA, [])))


@pytest.mark.long
def test_every_row_is_true(tmp_path: Path) -> None:
    whole = converted(FILE, tmp_path)
    found = {key: verdict(key, whole, tmp_path) for key, text in DESCRIBED.items() if not text.startswith("refused")}
    assert {key: what for key, what in found.items() if not DESCRIBED[key].startswith(what)} == {}


@pytest.mark.long
@pytest.mark.parametrize("wrong", [-1, 2**70, "x"])
def test_no_number_causes_a_traceback(tmp_path: Path, wrong: int | str) -> None:
    file = json.loads(json.dumps(FILE))
    for key, owner in [(key, owners[0]) for key, owners in keys_of(SCHEMA, [file]) if owners]:
        if type(right := owner[key[-1]]) in (int, float):
            owner[key[-1]] = wrong
            with contextlib.suppress(ComposeError):
                converted(file, tmp_path)
            owner[key[-1]] = right


def quoted(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: quoted(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return list(map(quoted, value))
    return json.dumps(value) if isinstance(value, bool) else value


@pytest.mark.parametrize("true", ["true", "false"])
def test_a_boolean_in_quotes_means_the_same(tmp_path: Path, true: str) -> None:
    file = json.loads(json.dumps(FILE).replace(": true", f": {true}"))
    assert converted(quoted(file), tmp_path) == converted(file, tmp_path)


def test_another_word_is_not_taken_for_true(tmp_path: Path) -> None:
    with pytest.raises(ComposeError, match=r"services\.web\.privileged: 'flase' is neither true nor false"):
        converted({"services": {"web": {"image": "x", "privileged": "flase"}}}, tmp_path)


def test_paths_of_a_build_begin_in_the_folder_of_the_file(tmp_path: Path) -> None:
    build = {"dockerfile": "/etc/D", "additional_contexts": {"a": "lib", "b": "docker-image://x"}}
    (made,) = converted({"services": {"web": {"build": build}}}, tmp_path).builds
    assert made.dockerfile == "/etc/D"
    assert made.local_flags == (f"--build-context=a={tmp_path}/lib", "--build-context=b=docker-image://x")


@pytest.mark.parametrize("device", ["nvidia.com/gpu=all", {"source": "nvidia.com/gpu=all"}])
def test_a_cdi_name_requests_a_device(tmp_path: Path, device: str | dict[str, str]) -> None:
    made = converted({"services": {"web": {"image": "x", "devices": [device, "/dev/fuse"]}}}, tmp_path)
    container = made.request.services[0].task.container
    assert list(container.device_requests) == [DeviceRequest(driver="cdi", device_ids=["nvidia.com/gpu=all"])]
    assert [one.host_path for one in container.devices] == ["/dev/fuse"]


def test_a_secret_from_an_empty_variable_gets_a_warning(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("KEY=")
    file = {"services": {"web": {"image": "x", "secrets": ["key"]}}, "secrets": {"key": {"environment": "KEY"}}}
    (warning,) = converted(file, tmp_path).warnings
    assert "the variable KEY is empty" in warning

"""node.json: one reader for the daemon, the manager and the command line, also of what earlier builds wrote."""

import json
import stat
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from swarm_api.addresses import split_address
from swarm_api.node_file import NodeFile, NodeFileError

from tests.unit.mangled import EXAMPLES, damaged

NODE = NodeFile("n1", "c1", "swarm-manager", "10.0.0.1:2377", "0.0.0.0:2377", ("10.0.0.1:2377", "10.0.0.2:2377"))
SAVED = json.dumps(asdict(NODE), indent=1).encode()

fuzz = settings(
    max_examples=EXAMPLES,
    deadline=None,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)


def write(folder: Path, document: Any) -> None:
    (folder / "node.json").write_text(document if isinstance(document, str) else json.dumps(document))


def test_it_comes_back_and_is_root_s_alone(tmp_path: Path) -> None:
    folder = tmp_path / "node"
    assert (NodeFile.load(folder), NodeFile.exists(folder)) == (None, False)
    NODE.save(folder)
    assert (NodeFile.load(folder), NodeFile.exists(folder)) == (NODE, True)
    assert stat.S_IMODE((folder / "node.json").stat().st_mode) == 0o600
    NodeFile.remove(folder)
    assert NodeFile.load(folder) is None


@pytest.mark.parametrize(
    "changed",
    [
        {},
        {"more": 1},  # a newer build's
        {"managers": [{"address": "10.0.0.1:2377", "node_id": "n1"}, {"address": "10.0.0.2:2377"}]},
    ],
)
def test_files_of_other_builds_are_read(tmp_path: Path, changed: dict[str, Any]) -> None:
    written = {  # as swarm-manager init of 0.1 wrote it
        "node_id": "n1",
        "cluster_id": "c1",
        "role": "swarm-manager",
        "managers": ["10.0.0.1:2377", "10.0.0.2:2377"],
        "advertise_address": "10.0.0.1:2377",
        "listen_address": "0.0.0.0:2377",
    }
    write(tmp_path, written | changed)
    assert NodeFile.load(tmp_path) == NODE


def test_what_was_optional_may_be_missing(tmp_path: Path) -> None:
    write(tmp_path, {"node_id": "n1", "cluster_id": "c1", "advertise_address": "10.0.0.1:2377", "managers": None})
    assert NodeFile.load(tmp_path) == NodeFile("n1", "c1", "", "10.0.0.1:2377")


@pytest.mark.parametrize(
    "document",
    [
        "{",
        "[]",
        "7",
        {"node_id": "n1"},
        {"node_id": "n1", "cluster_id": "c1", "advertise_address": "10.0.0.1"},
        asdict(NODE) | {"node_id": 7},
        asdict(NODE) | {"listen_address": "0.0.0.0"},
        asdict(NODE) | {"managers": ["10.0.0.1:2377", "10.0.0.2"]},
    ],
)
def test_a_damaged_one_is_named(tmp_path: Path, document: Any) -> None:
    write(tmp_path, document)
    with pytest.raises(NodeFileError, match=r"node\.json is damaged"):
        NodeFile.load(tmp_path)


@fuzz
@given(damaged(SAVED))
def test_whatever_is_in_it_is_refused_or_makes_sense(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "node.json").write_bytes(content)
    try:
        found = NodeFile.load(tmp_path)
    except NodeFileError:
        return
    assert found is not None
    assert isinstance(found.role, str)
    for address in (found.advertise_address, found.listen_address or "10.0.0.1:1", *found.managers):
        split_address(address)
    assert found.node_id
    assert found.cluster_id

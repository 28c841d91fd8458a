"""Entries and snapshots that earlier builds wrote give the state that those builds had, byte by byte."""

import hashlib
import json
import lzma
from pathlib import Path

import pytest
from swarm_api.store_pb2 import ChangeSet
from swarm_manager.core.invariants import index_drift
from swarm_manager.core.state.codec import load
from swarm_manager.core.state.machine import Committed, apply
from swarm_manager.core.state.snapshot import Snapshot

from tests.unit.core.record_history import after_head, objects_of

pytestmark = pytest.mark.rest

DATA = Path(__file__).parents[2] / "data"


@pytest.mark.long
@pytest.mark.parametrize("name", sorted(folder.name for folder in DATA.glob("schema*")))
def test_a_recorded_history_gives_the_same_state(name: str) -> None:
    """All that follows the head of a snapshot is compared; the head names the schema's version, which has risen."""
    state = Snapshot()
    compared = 0
    with lzma.open(DATA / name / "history.jsonl.xz", "rt") as lines:
        for record in map(json.loads, lines):
            if "entry" in record:
                state, outcome = apply(state, record["index"], ChangeSet.FromString(bytes.fromhex(record["entry"])))
                assert isinstance(outcome, Committed) == record["took_effect"], outcome
                assert hashlib.sha256(objects_of(state)).hexdigest() == record["state_sha256"], record["index"]
                continue
            if "starts_from" in record:
                state = load(bytes.fromhex(record["starts_from"]))
            written = bytes.fromhex(record.get("snapshot") or record["starts_from"])
            assert objects_of(state) == after_head(written)
            assert state.index == load(written).index
            assert index_drift(state) == []
            compared += 1
    assert compared == 3

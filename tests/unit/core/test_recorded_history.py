"""Entries and snapshots that earlier builds wrote give the state that those builds had, byte by byte."""

import hashlib
import json
import lzma
from pathlib import Path

import pytest
from swarm_api.objects_pb2 import TaskStatus
from swarm_api.states import message_of
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import TaskState
from swarm_manager.core import planner
from swarm_manager.core.invariants import index_drift
from swarm_manager.core.schedule.pipeline import waits_for_node
from swarm_manager.core.state.codec import load
from swarm_manager.core.state.machine import Committed, apply
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, timestamp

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


def test_tasks_of_version_1_wait_for_what_their_message_says() -> None:
    with lzma.open(DATA / "schema1" / "history.jsonl.xz", "rt") as lines:
        state = load(bytes.fromhex(json.loads(list(lines)[-1])["snapshot"]))
    waiting = [task for task in state.tasks.values() if task.status.state == TaskState.TASK_STATE_PENDING]
    assert waiting
    assert all(waits_for_node(task) and message_of(task.status) == "waits for a node" for task in waiting)
    made = planner.plan(state, timestamp(1_800_000_000 * SECOND_NS), planner.ALL, (f"new{n}" for n in range(99)))
    changed = {change.id: change.object.task for change in made.changes}
    assert all(changed[task.id].status.waiting_for == TaskStatus.WAITING_FOR_NODE for task in waiting)
    assert all(message_of(changed[task.id].status) == "waits for a node" for task in waiting)

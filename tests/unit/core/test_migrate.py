"""The state of every earlier release gets today's form, and loses nothing."""

import json
import lzma
from pathlib import Path

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import USER
from swarm_api.objects_pb2 import Node, Restoration, Task
from swarm_api.releases import PREVIOUS_RELEASE, cluster_version
from swarm_api.security.backup_file import read_backup
from swarm_api.states import has_left, is_unhealthy
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_PENDING
from swarm_manager.core.access.subjects import grants_of
from swarm_manager.core.cluster.migrate import migrated
from swarm_manager.core.cluster.reset import ClusterReset, reset_cluster
from swarm_manager.core.invariants import index_drift
from swarm_manager.core.schedule.pipeline import waits_for_node
from swarm_manager.core.state import codec
from swarm_manager.core.state.earlier_services import is_of_0_4
from swarm_manager.core.state.times import timestamp

from tests.released.records import RECORDS, releases_with
from tests.released.sample import SECRET
from tests.unit.manager.stores import furnished

DATA = Path(__file__).parents[2] / "data"


def reset(state):
    restoration = Restoration(epoch=1, restored_at=timestamp(state.clock_ns))
    after = reset_cluster(state, ClusterReset(Node(id="sole"), state.index + 1, restoration))
    return codec.load(b"".join(codec.dump(after)))


def last_state_of(schema):
    with lzma.open(DATA / schema / "history.jsonl.xz", "rt") as lines:
        return codec.load(bytes.fromhex(json.loads(list(lines)[-1])["snapshot"]))


def assert_is_raised_whole(before):
    after = reset(before)
    assert cluster_version(after.cluster) == max(cluster_version(before.cluster), PREVIOUS_RELEASE)
    assert {obj.id for obj in codec.in_order(after)} >= {obj.id for obj in codec.in_order(before)}
    assert dict(after.services) == dict(before.services)
    assert all(after.tasks[task.id].spec == task.spec for task in before.tasks.values())
    assert after.users
    assert index_drift(after) == []
    assert list(migrated(after)) == []
    was_before_0_5 = cluster_version(before.cluster) < (0, 5)
    assert {is_of_0_4(after, service) for service in after.services.values()} == {was_before_0_5}


@pytest.mark.parametrize("schema", sorted(folder.name for folder in DATA.glob("schema*")))
def test_a_reset_raises_the_state_of_each_schema(schema):
    assert_is_raised_whole(last_state_of(schema))


@pytest.mark.rest
@pytest.mark.parametrize("release", releases_with("cluster.backup"))
def test_a_reset_raises_the_backup_of_each_release(release):
    with (RECORDS / release / "cluster.backup").open("rb") as file:
        _, state = read_backup(file, SECRET.encode())
    assert_is_raised_whole(codec.load(state))


def test_tasks_of_0_1_wait_for_what_their_message_says():
    state = reset(last_state_of("schema1"))
    waiting = [task for task in state.tasks.values() if task.status.state == TASK_STATE_PENDING]
    assert waiting
    assert all(map(waits_for_node, waiting))


def test_a_cluster_without_users_gets_the_admin_of_a_new_one():
    state = reset(last_state_of("schema1"))
    assert grants_of(state, state.named(USER, "admin")).is_admin


def migration_of(obj):
    return next((changed for changed in migrated(furnished(obj).snapshot) if changed.id == obj.id), None)


def test_the_sentences_of_nodes_and_tasks_become_fields():
    held = "It fell silent with many others, so its tasks are replaced slowly."
    assert has_left(migration_of(Node(id="gone", status={"message": "It left the cluster."})))
    assert migration_of(Node(id="silent", status={"message": held})).status.is_held
    assert is_unhealthy(migration_of(Task(id="t", status={"state": TASK_STATE_FAILED, "message": "unhealthy"})).status)


def test_the_sentences_of_backups_become_fields():
    series = migration_of(
        BackupSeries(
            id="s",
            restore={"message": "It was cancelled."},
            test={"error": "It was cancelled.", "ended_s": 7},
            last={"error": "Node n1: The backup is damaged in the target (invalid hash); choose another one."},
            prune_error="The repository has vanished from its target (db); put it back.",
        )
    )
    facts = (series.restore.was_cancelled, series.test.cancelled_s, series.last.met_damage, series.prune_met_damage)
    assert facts == (True, 7, True, True)


@pytest.mark.parametrize(
    "obj",
    [
        Node(id="gone", status={"message": "It left the cluster.", "left": True}),
        Task(id="t", status={"state": TASK_STATE_FAILED, "message": "unhealthy", "unhealthy": True}),
        BackupSeries(id="s", last={"error": "The target does not answer."}, test={"error": "It does not load."}),
    ],
)
def test_an_object_of_today_stays(obj):
    assert migration_of(obj) is None

"""Backups, restores, moves and removals of one volume take turns, and can be cancelled."""

import asyncio
from itertools import count, permutations

import grpc
import pytest
from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_backups_pb2 import SnapshotProgress, StoreSnapshotRequest
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED
from swarm_manager.core.backups.restarts import unstarted_tasks
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader import backup_job
from swarm_manager.rpc.status import StatusError

from tests.unit.cli import test_scheduled_backups as scheduled
from tests.unit.cli.test_scheduled_backups import until
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.rest

FILE = """
services:
  db: {image: db, volumes: ['data:/data', 'log:/log']}
  web: {image: web, volumes: ['files:/files']}
volumes: {data: {x-backup: %s}, log: {x-backup: %s}, files: {x-backup: true}}
"""
STOP = "{consistency: stop}"
EARLIER = "shop_data --together --last-good"
COMMANDS = {
    "backup": "backups run -d shop_data",
    "restore": "backups restore -d --yes shop_data",
    "move": "volume move -d shop_data shop_log n2",
    "removal": "volume rm --force shop_data",
}


class Shop(scheduled.Shop):
    """Only backups are carried out here, so other work lasts until it is cancelled."""

    def __init__(self, *arguments):
        self.hanging = set()
        self.failing = set()
        self.open_calls = 0
        self.tasks_seen = []
        self.snapshots = ({"id": f"{number:08}", "size_bytes": 5} for number in count(1))
        super().__init__(*arguments)

    def deploy(self, data, log):
        self.path.write_text(FILE % (data, log))
        return self.run(f"stack deploy -d -c {self.path} shop")

    def run(self, line):
        return self.swarm(*line.split())

    def must(self, line):
        done = self.run(line)
        assert done.code == 0, done.err
        return done.out

    def series_of(self, name):
        return next(series for series in self.core.snapshot.backup_series.values() if name_of(series) == name)

    def moments(self, name):
        return [record.moment_id for record in self.series_of(name).records]

    def hang_backup(self):
        self.hanging.add("shop_data")
        self.must(COMMANDS["backup"])
        until(lambda: self.open_calls)

    async def call(self, node_id, method, requests):
        request = StoreSnapshotRequest.FromString(await anext(requests))
        self.requests.append(request)
        self.running.append(len(self.cluster.running("shop_db")))
        self.tasks_seen.append(set(self.core.snapshot.tasks))
        if request.volume in self.failing:
            raise StatusError(grpc.StatusCode.FAILED_PRECONDITION, "The target is full.")
        if request.volume in self.hanging:
            self.open_calls += 1
            try:
                await asyncio.Event().wait()
            finally:
                self.open_calls -= 1
        snapshot = next(self.snapshots) | {"together": [next(self.snapshots) for _ in request.together]}
        yield SnapshotProgress(is_complete=True, snapshot=snapshot).SerializeToString()


@pytest.fixture
def shop(cluster, swarm, tmp_path):
    made = Shop(cluster, swarm, tmp_path / "compose.yaml")
    yield made
    assert made.leader.cancel(), made.leader.exception()


@pytest.mark.parametrize(("first", "second"), list(permutations(COMMANDS, 2)))
def test_no_work_begins_while_another_holds_the_volume(shop, cluster, first, second):
    shop.start("true", "false")
    shop.must("backups run shop_data")
    shop.must("service stop shop_db")
    cluster.add_node("n2")
    if first == "backup":
        shop.hang_backup()
    elif first == "removal":
        volume = copy_of(cluster.snapshot.named(VOLUME, "shop_data"))
        volume.removal.id = "waits"
        volume.removal.node_ids.extend([cluster.node("n2").id])
        cluster.lose_node("n2")
        cluster.put(volume)
    else:
        shop.must(COMMANDS[first])

    refused = shop.run(COMMANDS[second].replace("n2", "n1") if first == "removal" else COMMANDS[second])

    assert refused.code == 1
    assert {"move": "being moved", "removal": "being deleted"}.get(first, f"A {first} of shop_data") in refused.err


def test_a_database_that_its_backup_has_stopped_keeps_its_volume(shop, cluster):
    shop.start(STOP, STOP)
    shop.hang_backup()
    assert not cluster.running("shop_db")
    for line in ("volume rm shop_data", "volume rm --node n1 shop_log"):
        assert "swarm-cli backups cancel" in shop.run(line).err

    shop.leader.cancel()  # so the task is still held back when the backup has ended
    assert shop.must("backups cancel shop_log").count("Cancelled the backup") == 2
    assert "is used by shop_db.1" in shop.run("volume rm shop_data").err
    shop.lead()
    until(lambda: cluster.running("shop_db"))


def test_a_hanging_backup_holds_up_no_other_work_and_ends_when_it_is_cancelled(shop):
    shop.start("{dump: dump, load: load}", "false")
    shop.must("backups run shop_data")
    shop.hang_backup()
    assert "Backed up shop_files" in shop.must("backups run shop_files")
    shop.must("backups restore -d shop_data --as shop_look")

    assert shop.must("backups cancel shop_look") == "Cancelled the restore of shop_look.\n"
    assert shop.open_calls == 1
    shop.must("backups cancel shop_data")
    until(lambda: not shop.open_calls)
    assert len(shop.series_of("shop_data").records) == 1
    assert "is under way" in shop.run("backups cancel shop_data").err


def test_volumes_are_stored_during_one_stop(shop):
    shop.start(STOP, "{consistency: pause}")
    assert "Backed up shop_data" in shop.must("backups run shop_log")
    assert shop.running == [0, 0]
    assert shop.tasks_seen[0] == shop.tasks_seen[1]


def test_volumes_are_stored_during_one_pause_with_their_hook_once(shop, cluster):
    policy = "{consistency: pause, before: [flush]}"
    shop.start(policy, policy)
    shop.must("backups run shop_data")
    (request,) = shop.requests
    (other,) = request.together
    assert request.pause_task_ids == [cluster.running("shop_db")[0].id]
    assert (len(request.before), other.volume, other.before, other.pause_task_ids) == (1, "shop_log", [], [])
    assert shop.series_of("shop_log").records[0].snapshot_id == "00000002"


def test_half_a_moment_is_not_recorded(shop):
    shop.start(STOP, STOP)
    shop.failing.add("shop_log")
    assert shop.run("backups run shop_data").code == 1
    assert shop.moments("shop_data") == []
    until(lambda: shop.forgotten == ["00000001"])


def test_a_moment_stays_whole_while_any_volume_keeps_it(shop, cluster):
    shop.start("{consistency: stop, keep: 1}", "{consistency: stop, keep: 3}")
    for _ in range(4):
        until(lambda: cluster.running("shop_db"))
        shop.must("backups run shop_data")
    assert shop.moments("shop_data") == shop.moments("shop_log")
    assert len(set(shop.moments("shop_data"))) == 3


def test_the_schedule_of_one_volume_takes_the_others_along(shop):
    policies = "{consistency: stop, schedule: '@hourly'}", "{consistency: stop, schedule: '0 0 29 2 *'}"
    assert "give them the same schedule" in shop.deploy(*policies).err
    shop.start(*policies)
    until(lambda: len(shop.core.snapshot.backup_series) == 3)
    shop.ahead_s = 3600
    shop.must("volume create wakes_the_loop")
    until(lambda: shop.moments("shop_data"))
    assert on_loop(shop.moments, "shop_log") == shop.moments("shop_data")


def planned(shop, arguments):
    """Begin a restore, and return the snapshot that each volume gets."""
    shop.must(f"backups restore -d --yes {arguments}")
    restores = [series.restore for series in shop.core.snapshot.backup_series.values() if series.restore.id]
    assert len({(restore.id, restore.node_id) for restore in restores}) == 1
    return {restore.volume: restore.snapshot_id for restore in restores}


@pytest.fixture
def two_moments(shop):
    shop.start("{consistency: pause}", "{consistency: pause}")
    shop.must("backups run shop_data")
    shop.must("backups run shop_data")
    return shop


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("shop_log --together", {"shop_data": "00000003", "shop_log": "00000004"}),
        ("shop_log --together --snapshot 00000002", {"shop_data": "00000001", "shop_log": "00000002"}),
        ("shop_log --as shop_look", {"shop_look": "00000004"}),
    ],
)
def test_the_volumes_of_a_moment_come_back_together(two_moments, arguments, expected):
    assert planned(two_moments, arguments) == expected


def test_deleted_volumes_come_back_together(two_moments):
    two_moments.must("service rm shop_db")
    two_moments.must("volume rm shop_data shop_log")
    assert planned(two_moments, "shop_data") == {"shop_data": "00000003", "shop_log": "00000004"}


def test_a_moment_that_has_lost_a_part_is_restored_only_by_name(two_moments, cluster):
    log = copy_of(two_moments.series_of("shop_log"))
    del log.records[-1]
    cluster.put(log)
    assert "may not match" in two_moments.run("backups restore --dry-run shop_data --snapshot 00000003").err
    assert "has no matching backup" in two_moments.run("backups restore --yes --together shop_data").err
    assert planned(two_moments, EARLIER) == {"shop_data": "00000001", "shop_log": "00000002"}


def test_a_drain_that_is_to_move_a_volume_does_not_strand_it_during_its_backup(shop, cluster):
    shop.start("true", "true")
    shop.must("service rm shop_web")
    cluster.add_node("n2")
    shop.hang_backup()
    assert "A backup of shop_data is under way" in shop.run("node drain --move-volumes n1").err
    assert cluster.running("shop_db")


def test_a_drain_that_is_to_move_a_volume_waits_for_a_one_shot_that_uses_it(shop, cluster):
    shop.start("true", "true")
    shop.must("service create -d --name import --mode replicated-job --mount source=shop_files,target=/files web")
    until(lambda: cluster.running("import"))
    cluster.add_node("n2")
    done = shop.run("node drain --move-volumes --timeout 1 n1")
    assert "shop_files moves when a one-shot that uses it has ended" in done.err
    assert "Nothing was moved or drained" in done.err
    assert cluster.running("shop_web")


def test_the_volume_of_a_database_does_not_move_under_a_migration(shop, cluster):
    shop.path.write_text(
        """
        services:
          db: {image: db, volumes: ['data:/data']}
          migrate: {image: migrate, depends_on: [db]}
          web: {image: web, depends_on: {migrate: {condition: service_completed_successfully}}}
        volumes: {data: {}}
        """
    )
    shop.must(f"stack deploy -d -c {shop.path} shop")
    until(lambda: cluster.running("shop_migrate"))
    (database,) = cluster.running("shop_db")
    cluster.add_node("n2")
    assert "is needed by a one-shot that is running" in shop.run("volume move shop_data n2").err
    assert "shop_data moves when a one-shot" in shop.run("node drain --move-volumes --timeout 1 n1").err
    warnings = shop.run("node drain --no-move-volumes n1").err
    assert "shop_migrate still needs shop_db on n1" in warnings
    assert "shop_db has 1 task that can run nowhere else" in warnings
    assert [task.id for task in cluster.running("shop_db")] == [database.id]


def start_import(shop, consistency):
    shop.start(f"{{consistency: {consistency}}}", "false")
    shop.must("service create -d --name import --mode replicated-job --mount source=shop_data,target=/data web")
    (task,) = shop.cluster.running("import")
    return task


@pytest.mark.parametrize(("consistency", "flag"), [("stop", ""), ("pause", ""), ("stop", "--ignore-budget")])
def test_a_backup_waits_for_a_one_shot_and_does_not_run_it_again(shop, cluster, consistency, flag):
    task = start_import(shop, consistency)
    shop.must(f"backups run -d {flag} shop_data")
    until(lambda: shop.requests or shop.series_of("shop_data").run.waiting_for)
    assert not shop.requests
    assert f"task kill {task.id}" in shop.series_of("shop_data").run.waiting_for
    assert cluster.running("shop_db")

    on_loop(shop.core.end_task, task, TASK_STATE_COMPLETE)
    until(lambda: shop.moments("shop_data") and cluster.running("shop_db"))
    assert [(one.id, one.status.state) for one in cluster.tasks("import")] == [(task.id, TASK_STATE_COMPLETE)]


def test_a_backup_names_the_one_shot_that_outlasts_its_patience(shop, cluster, monkeypatch):
    monkeypatch.setattr(backup_job, "_BUDGET_PATIENCE_S", 0)
    task = start_import(shop, "stop")
    done = shop.run("backups run shop_data")
    assert done.code == 1
    assert f"task kill {task.id}'. Or run the backup again later." in done.err
    assert cluster.running("import") == [task]


def test_a_one_shot_that_begins_just_before_a_backup_closes_its_volume_goes_on(shop, cluster):
    task = start_import(shop, "stop")
    shop.leader.cancel()
    volume = cluster.get(VOLUME, "shop_data")
    volume.stopped_for[task.node_id] = "backup"
    cluster.put(volume)
    cluster.run(30)
    assert not cluster.running("shop_db")
    assert cluster.running("import") == [task]
    shop.lead()


MIGRATED = """
services:
  migrate: {image: 'migrate:%(tag)s', volumes: ['data:/data']}
  web:
    image: 'web:%(tag)s'
    restart: always
    volumes: ['data:/data']
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: {}}
"""


def test_a_volume_does_not_move_under_an_unawaited_migration_that_has_finished_before(shop, cluster):
    unawaited = MIGRATED.replace("    depends_on: {migrate: {condition: service_completed_successfully}}\n", "")
    shop.path.write_text(unawaited % {"tag": "1"})
    shop.must(f"stack deploy -d -c {shop.path} shop")
    on_loop(shop.core.end_task, *cluster.running("shop_migrate"), TASK_STATE_COMPLETE)
    shop.path.write_text(unawaited % {"tag": "2"})
    shop.must(f"stack deploy -d -c {shop.path} shop")
    cluster.run(30)
    (task,) = cluster.running("shop_migrate")
    cluster.add_node("n2")
    done = shop.run("volume move shop_data n2")
    assert "is a one-shot that is running" in done.err
    assert cluster.running("shop_migrate") == [task]


def test_a_restore_does_not_await_a_migration_that_has_failed(shop, cluster):
    for tag, end in (("1", TASK_STATE_COMPLETE), ("2", TASK_STATE_FAILED)):
        shop.path.write_text(MIGRATED % {"tag": tag})
        shop.must(f"stack deploy -d -c {shop.path} shop")
        (task,) = cluster.running("shop_migrate")
        on_loop(shop.core.end_task, task, end)
        cluster.run(30)
    assert cluster.running("shop_web")
    assert unstarted_tasks(cluster.snapshot, BackupRestore(volume="shop_data", node_id=task.node_id)) == []


def test_a_restore_says_that_it_passes_over_a_broken_moment(two_moments, cluster):
    log = copy_of(two_moments.series_of("shop_log"))
    del log.records[-1]
    cluster.put(log)
    assert "newer snapshot 00000003" in two_moments.run("backups restore --dry-run shop_data").err


def test_a_moment_of_three_that_has_lost_one_gives_way_to_a_whole_one(two_moments, cluster):
    third = copy_of(two_moments.series_of("shop_files"))
    first, second = two_moments.moments("shop_data")
    two_moments.leader.cancel()
    third.records.add(snapshot_id="a", target_id="t1", moment_id=first)
    third.lost.add(snapshot_id="b", target_id="t1", moment_id=second)
    cluster.put(third)
    assert planned(two_moments, EARLIER)["shop_data"] == "00000001"


def test_half_a_moment_is_doubtful_in_case_a_check_brings_it_back(shop):
    shop.forget_snapshots = lambda *arguments: asyncio.Event().wait()
    shop.start(STOP, STOP)
    shop.failing.add("shop_log")
    shop.run("backups run shop_data")
    assert shop.series_of("shop_data").expired[0].doubts

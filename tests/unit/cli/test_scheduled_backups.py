"""From `x-backup` to recorded backups: the CLI, the manager and the leader's loop, with a fake node and target."""

import asyncio
import time
from itertools import count

import grpc
import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.node_backups_pb2 import SnapshotProgress, StoreSnapshotRequest
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.types_pb2 import ERROR_REASON_BACKUP_DAMAGED
from swarm_manager.core.overview.backups import backup_problems
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.backup_runner import BackupRunner
from swarm_manager.rpc.status import StatusError
from swarm_manager.time_zones import zone_of

from tests.unit.served_cluster import in_background, on_loop
from tests.unit.whole_repositories import WholeRepositories

FILE = "name: shop\nservices:\n  db: {image: db, volumes: ['data:/data']}\n%svolumes:\n  data: {x-backup: %s}\n"


def until(condition):
    deadline = time.monotonic() + 30
    while not on_loop(condition):
        assert time.monotonic() < deadline
        time.sleep(0.01)


class Shop(WholeRepositories):
    """A stack with a volume. It also plays the node and the repositories."""

    def __init__(self, cluster, swarm, path):
        self.core, self.cluster, self.swarm, self.path = cluster.core, cluster, swarm, path
        self.requests, self.running, self.forgotten = [], [], []
        self.fault, self.ahead_s, self.numbers = "", 0, count(1)
        self.stored = {"size_bytes": 5}
        on_loop(self.core.put, BackupTarget(id="t1", spec={"annotations": {"name": "offsite"}}))
        self.lead()

    def lead(self):
        runner = BackupRunner(self.cluster, self, self, lambda: time.time() + self.ahead_s)
        self.leader = in_background(runner.run(self.cluster.term))

    def deploy(self, policy, others=""):
        self.path.write_text(FILE % (others, policy))
        return self.swarm("stack", "deploy", "-d", "-c", str(self.path), "shop")

    def start(self, policy, others=""):
        deployed = self.deploy(policy, others)
        assert deployed.code == 0, deployed.err
        on_loop(self._write_data)
        assert self.cluster.running("shop_db")

    def _write_data(self):
        for volume in map(copy_of, self.core.snapshot.volumes.values()):
            volume.data[0].state = volume.data[0].STATE_PRESENT
            self.core.put(volume)

    @property
    def series(self):
        """The series with the work: the leader's loop may have made an empty one next to it, for a moment."""
        found = self.core.snapshot.backup_series.values()
        return max(found, key=lambda series: bool(series.run.id or series.last.run_id), default=None)

    async def forget_snapshots(self, target, path, snapshot_ids):
        self.forgotten += snapshot_ids

    async def call(self, node_id, method, requests):
        fault = self.fault
        self.running.append(len(self.cluster.running("shop_db")))
        self.requests.append(StoreSnapshotRequest.FromString(await anext(requests)))
        if fault == "full":
            raise StatusError(grpc.StatusCode.FAILED_PRECONDITION, "The target is full.")
        if fault == "damaged":
            raise StatusError(grpc.StatusCode.FAILED_PRECONDITION, "Other words.", reason=ERROR_REASON_BACKUP_DAMAGED)
        if fault == "unreachable":
            error = ResticError(Cause.UNREACHABLE, "dial tcp")
            raise StatusError(grpc.StatusCode.FAILED_PRECONDITION, str(error), reason=error.reason)
        if fault == "hang":
            await asyncio.Event().wait()
        snapshot = {"id": "latest" if fault == "id" else f"{next(self.numbers):08}", **self.stored}
        yield SnapshotProgress(is_complete=fault != "cut", snapshot=snapshot).SerializeToString()


@pytest.fixture
def shop(cluster, swarm, tmp_path):
    made = Shop(cluster, swarm, tmp_path / "compose.yaml")
    yield made
    assert made.leader.cancel(), made.leader.exception()


def test_a_run_of_all_takes_as_many_commits_as_its_records_need(shop, swarm):
    names = [f"v{number}" for number in range(5)]
    mounts = ", ".join(f"'{name}:/{name}'" for name in names)
    shop.fault = "hang"
    policy = "{keep: 1}" + "".join(f"}}\n  {name}: {{x-backup: {{keep: 1, consistency: live}}" for name in names)
    shop.start(policy, f"  app: {{image: app, volumes: [{mounts}]}}\n")
    until(lambda: len(shop.core.snapshot.backup_series) == 6)
    for series in map(copy_of, shop.core.snapshot.backup_series.values()):
        series.prune_error = "as long as many records " * 16_000
        on_loop(shop.core.put, series)

    assert swarm("backups", "run", "--detach").code == 0

    assert all(series.run.id for series in shop.core.snapshot.backup_series.values())
    for batch in on_loop(shop.core.ring.since, 0):
        assert sum(event.new.ByteSize() for event in batch.events if event.new) < 2**20


def test_dumps_are_recorded_and_expire(shop, swarm):
    shop.start("{dump: dump -p hush, keep: 1, service: db}", "  app: {image: app, volumes: ['data:/d']}\n")
    for number in (1, 2):
        assert f"snapshot 0000000{number}" in swarm("backups", "run").out
    dump = shop.requests[0].dump
    assert (dump.task_id, dump.command) == (shop.cluster.running("shop_db")[0].id, ["sh", "-c", "dump -p hush"])
    until(lambda: not shop.series.expired)
    assert shop.forgotten == ["00000001"]
    assert "offsite" in swarm("backups", "ls").out
    assert "00000002" in swarm("backups", "ls", "shop_data").out
    listed = swarm("backups", "ls", "--format", "json").out
    assert "shop_data" in listed
    assert "hush" not in listed


@pytest.mark.parametrize(("fault", "cause"), [("full", "is full"), ("cut", "stopped answering"), ("id", "no new")])
def test_a_failed_backup_is_not_recorded_and_the_service_runs_again(shop, swarm, fault, cause):
    shop.start("{consistency: stop}")
    shop.fault = fault
    failed = swarm("backups", "run", "shop_data")
    assert cause in failed.err
    assert (failed.code, shop.running, list(shop.series.records)) == (1, [0], [])
    until(lambda: shop.cluster.running("shop_db"))


def test_a_first_backup_counts_when_the_leader_has_made_a_series_at_the_same_time(shop, swarm):
    shop.leader.cancel()
    shop.start("{consistency: stop}")
    assert swarm("backups", "run", "-d").code == 0
    asked = shop.series
    on_loop(shop.core.put, BackupSeries(id="twin", spec=asked.spec, since_s=asked.since_s + 1))
    shop.lead()
    until(lambda: shop.core.snapshot.backup_series[asked.id].last.run_id)
    assert not shop.core.snapshot.backup_series[asked.id].last.error
    until(lambda: list(shop.core.snapshot.backup_series) == [asked.id])


def test_a_new_leader_finishes_the_backup_of_a_stopped_service(shop, swarm):
    shop.start("{consistency: stop}")
    shop.fault = "hang"
    swarm("backups", "run", "-d")
    until(lambda: shop.requests)
    shop.leader.cancel()
    shop.fault = ""
    shop.lead()
    until(lambda: shop.series.records and shop.cluster.running("shop_db"))
    assert shop.running == [0, 0]


@pytest.mark.parametrize("fault", ["full", "damaged"])
def test_a_failed_backup_records_whether_it_met_damage(shop, swarm, fault):
    shop.start("true")
    shop.fault = fault
    assert swarm("backups", "run", "shop_data").code == 1
    assert shop.series.last.met_damage == (fault == "damaged")


def test_the_default_covers_other_data_and_missed_times_make_one_backup(shop, swarm):
    swarm("backups", "default", "--off")
    shop.start("null")
    assert "No data have a backup schedule" in swarm("backups", "run").err
    assert "daily=2" in swarm("backups", "default", "--keep", "daily=2").out
    until(lambda: shop.series)
    shop.ahead_s = 5 * 86400
    swarm("backups", "default", "--target", "offsite")
    until(lambda: shop.series.records)
    shop.start("false")
    assert "No data have a backup schedule" in swarm("backups", "run").err
    assert [request.live for request in shop.requests] == [True]


def test_a_folder_is_backed_up_with_its_task_paused(shop, swarm):
    mount = "{type: bind, source: /srv/app, target: /d, x-backup: {consistency: pause}}"
    shop.start("false", f"  app: {{image: app, volumes: [{mount}]}}\n")
    assert "Backed up /srv/app on n1" in swarm("backups", "run").out
    assert shop.requests[0].pause_task_ids == [shop.cluster.running("shop_app")[0].id]
    assert shop.series.spec.owner == "shop_app"


@pytest.mark.parametrize("value", ["daily", "[a, b]", "{tool: borg, enabled: true}"])
def test_a_value_for_another_tool_is_refused(shop, value):
    done = shop.deploy(value)
    assert done.code == 1
    assert "volumes.data.x-backup makes no backup" in done.err
    assert not any(service.spec.backups for service in shop.core.snapshot.services.values())


def test_a_policy_waits_for_the_first_target_and_says_so(shop, swarm):
    assert swarm("backup-target", "rm", "offsite").code == 0
    shop.start("{consistency: stop}")
    assert "No backup of /data in service shop_db is made" in shop.deploy("{consistency: stop}").err
    (finding,) = backup_problems(shop.core.snapshot, 0, zone_of)
    assert finding.problem.title == "No backup of /data in shop_db is made"
    assert "needs a target" in swarm("backups", "run").err

    on_loop(shop.core.put, BackupTarget(id="t2", spec={"annotations": {"name": "offsite"}}))
    assert "No backup" not in shop.deploy("{consistency: stop}").err
    assert "Backed up shop_data" in swarm("backups", "run").out


def test_wrong_policies_are_refused(shop):
    for policy, words in {
        "{schedule: '@daily', tool: borg}": "no such key",
        "{shedule: x}": "write 'schedule'",
        "{schedule: x}": "not a cron schedule",
        "{keep: 0}": "keep from 1",
        "{keep: {days: 1}}": "not a rule",
        "{keep: [7, 4]}": "more than once",
        "{consistency: [a]}": "consistency",
        "{timeout: 0s}": "between 1 second",
        "{target: nowhere}": "does not exist",
        "{timezone: Mars}": "unknown time zone",
        "{dump: x}": "set 'service'",
        "{dump: x, service: db, consistency: stop}": "paused or stopped",
    }.items():
        assert words in shop.deploy(policy, "  app: {image: app, volumes: ['data:/d']}\n").err, policy
    assert not shop.core.snapshot.services


def test_a_rehearsal_takes_no_backup_until_it_goes_live(shop, swarm):
    shop.start("{keep: 1}")
    cluster = copy_of(shop.core.snapshot.cluster)
    cluster.rehearsal.SetInParent()
    on_loop(shop.core.put, cluster)
    assert swarm("backups", "run", "-d").code == 1
    info = swarm("info")
    assert "is a rehearsal" in info.out + info.err
    (target,) = map(copy_of, shop.core.snapshot.backup_targets.values())
    target.is_unread, target.state.error = True, "No leader reads it here."
    on_loop(shop.core.put, target)
    assert swarm("cluster", "go-live", "--yes").code == 0
    assert swarm("backups", "run", "-d").code == 0

"""A target that is unmounted, replaced, damaged or locked: the CLI and the leader's loops, with real restic."""

import random
import shutil
import socket
import subprocess
import time

import pytest
from swarm_api.kinds import BACKUP_TARGET
from swarm_api.node_backups_pb2 import SnapshotProgress, StoreSnapshotRequest
from swarm_api.restic.errors import ResticError
from swarm_api.restic.repository import Restic
from swarm_manager.control import backup_repositories as repositories
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.backup_runner import BackupRunner
from swarm_manager.leader.state_copier import StateCopier

from tests.programs import needs
from tests.unit.cli.test_scheduled_backups import Shop
from tests.unit.served_cluster import in_background, on_loop

pytestmark = [needs("restic"), pytest.mark.long, pytest.mark.timeout(600), pytest.mark.rest]

PASSPHRASE = "correct horse"
ROWS = random.Random(1).randbytes(300_000)


def until(condition):
    deadline = time.monotonic() + 300  # restic retries a damaged file for most of a minute
    while not on_loop(condition):
        assert time.monotonic() < deadline
        time.sleep(0.05)


class StoredShop(Shop):
    """The shop with a folder as its target. Its node stores `rows` in `node_folder`."""

    def lead(self):
        self.folder = self.node_folder = self.path.parent / "target"
        self.folder.mkdir()
        self.rows = ROWS
        target = copy_of(self.target)
        target.spec.url = str(self.folder)
        target.credentials.passphrase = PASSPHRASE
        on_loop(self.core.put, target)
        self.prepare()
        self.leader = in_background(BackupRunner(self.cluster, self).run(self.cluster.term))

    def prepare(self):
        in_background(repositories.prepare_target(self.target, self.cluster.snapshot)).result()

    async def call(self, node_id, method, requests):
        repository = StoreSnapshotRequest.FromString(await anext(requests)).repository
        repository.folder = str(self.node_folder)
        stored = await Restic(repository).store("dump", self.rows)
        yield SnapshotProgress(is_complete=True, snapshot=stored).SerializeToString()

    @property
    def target(self):
        return self.cluster.get(BACKUP_TARGET, "offsite")

    @property
    def repository(self):
        return self.folder / self.series.spec.repository

    @property
    def largest_pack(self):
        return max(self.repository.glob("data/*/*"), key=lambda pack: pack.stat().st_size)

    def restic(self, *arguments):
        return ["restic", "--no-cache", "-r", self.repository, "--password-command", f"echo {PASSPHRASE}", *arguments]

    def back_up(self):
        """Take a backup, and wait for the check that follows it."""
        before = self.cluster.snapshot.index
        self.swarm("backups", "run", "-d")
        until(lambda: not self.series.HasField("run"))
        assert not self.series.last.error
        until(lambda: self.series.check.index > before)

    def check(self, *options):
        self.swarm("backup-target", "check", "-d", "--yes", *options)
        until(lambda: self.series.check.index >= self.target.wanted_check.index)
        return self.series.check.error

    def restorable(self):
        """Return what plain restic gives for each backup that counts."""
        commands = [self.restic("dump", "--no-lock", record.snapshot_id, "/dump") for record in self.series.records]
        return [subprocess.check_output(command) for command in commands]


@pytest.fixture
def shop(cluster, swarm, tmp_path):
    made = StoredShop(cluster, swarm, tmp_path / "compose.yaml")
    made.start("{keep: 1}")
    made.back_up()
    yield made
    assert made.leader.cancel(), made.leader.exception()


def test_no_backup_counts_that_went_to_another_place(shop, swarm, tmp_path):
    records = list(shop.series.records)
    share = shop.folder.rename(tmp_path / "share")
    shop.folder.mkdir()
    assert "not the one that was added" in swarm("backups", "run").err
    with pytest.raises(ResticError, match="not the one that was added"):
        shop.prepare()
    assert "not the one that was added" in shop.check("--repair")
    assert not list(shop.folder.iterdir())

    shutil.copytree(share, shop.folder, dirs_exist_ok=True)
    shop.node_folder = share
    assert "to another place" in swarm("backups", "run").err
    assert list(shop.series.records) == records


@pytest.mark.soak
def test_a_backup_after_a_lost_pack_is_whole(shop):
    shop.largest_pack.unlink()
    shop.back_up()
    assert "cannot be restored" in shop.series.check.error
    assert not shop.series.records
    assert len(list(shop.repository.glob("snapshots/*"))) == 2

    shop.back_up()
    assert not shop.series.check.error
    assert set(shop.restorable()) == {ROWS}


@pytest.mark.soak
@pytest.mark.parametrize("fault", ["changed bytes", "cut pack", "all packs lost", "vanished"])
def test_a_repair_gives_up_what_is_lost(shop, swarm, fault):
    pack = shop.largest_pack
    pack.chmod(0o600)
    if fault == "changed bytes":
        pack.write_bytes(bytes(100) + pack.read_bytes()[100:])
    elif fault == "cut pack":
        pack.write_bytes(pack.read_bytes()[:1000])
    elif fault == "all packs lost":
        for pack in shop.repository.glob("data/*/*"):
            pack.unlink()
    else:
        shutil.rmtree(shop.repository)
        assert "has vanished" in swarm("backups", "run").err
    assert "1 of its backups cannot be restored" in shop.check()
    assert not shop.series.records
    assert not shop.check("--repair")
    shop.back_up()
    assert shop.restorable() == [ROWS]
    subprocess.run(shop.restic("check", "--read-data"), check=True)


@pytest.mark.soak
def test_backups_count_again_when_the_right_copy_is_back(shop, tmp_path):
    older = shutil.copytree(shop.folder, tmp_path / "older")
    shop.rows = ROWS[::-1]
    shop.back_up()
    until(lambda: not shop.series.expired)
    right = shop.folder.rename(tmp_path / "right")
    older.rename(shop.folder)
    assert "lacks snapshots" in shop.check()
    assert not shop.series.records
    shutil.rmtree(shop.folder)
    right.rename(shop.folder)
    assert not shop.check()
    assert shop.restorable() == [shop.rows]


@pytest.mark.soak
def test_a_live_lock_stays_and_a_stale_one_goes(shop):
    with subprocess.Popen(shop.restic("backup", "--stdin"), stdin=subprocess.PIPE) as plain:
        until(lambda: list(shop.repository.glob("locks/" + "?" * 64)))
        (lock,) = shop.repository.glob("locks/*")
        shop.back_up()
        until(lambda: shop.series.prune_error)
        in_background(
            repositories.remove_locks_of(shop.target, shop.series.spec.repository, socket.gethostname())
        ).result()
        assert lock.exists()
        plain.kill()
    shop.back_up()
    until(lambda: not shop.series.expired)
    assert not lock.exists()


@pytest.mark.soak
def test_the_state_is_checked_and_stays_out_of_a_replaced_target(shop, swarm, cluster):
    copier = in_background(StateCopier(cluster).run(cluster.term))
    try:
        assert "have passed" in swarm("backup-target", "check").out
        for pack in shop.folder.glob("cluster/data/*/*"):
            pack.unlink()
        assert "state: The repository in offsite is damaged" in swarm("backup-target", "check").err
        assert "have passed" in swarm("backup-target", "check", "--repair", "--yes").out

        shutil.rmtree(shop.folder / "cluster")
        in_background(repositories.opened(shop.target, "cluster").init()).result()
        assert "has other repositories" in swarm("backup-target", "sync").err
        assert not list(shop.folder.glob("cluster/snapshots/*"))
    finally:
        copier.cancel()

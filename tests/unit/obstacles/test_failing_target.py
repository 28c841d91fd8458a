"""Checks, repairs and retention against a target that fails at random, and is sometimes really damaged.

No whole backup is deleted or given up before it expires. Once the failures end, the records tell the truth.
"""

import asyncio
import random

import pytest
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.specs_pb2 import BackupPolicy
from swarm_manager.control import backup_repositories
from swarm_manager.core.backups.checks import image_plan, known_records
from swarm_manager.core.backups.runs import begin, succeed
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.repository_upkeep import RepositoryUpkeep
from swarm_manager.leader.target_reader import read_targets
from swarm_manager.time_zones import zone_of

from tests.unit.manager.stores import cluster as cluster_record
from tests.unit.manager.stores import furnished
from tests.unit.obstacles.modelled_target import Target
from tests.unit.worker.waiting import until

pytestmark = pytest.mark.rest

DAY_S = 86400
KEPT = 3
SPEC = {"annotations": {"name": "nas"}, "url": "/nas"}


def ids(records):
    return {record.snapshot_id for record in records}


class Cluster:
    """A series, and the leader's real upkeep of its repository."""

    def __init__(self, seed, monkeypatch):
        self.chance = random.Random(seed)
        self.target = Target(self.chance)
        monkeypatch.setattr(backup_repositories, "Restic", self.target.restic)
        series = BackupSeries(id="s", spec={"repository": "volumes/s"})
        self.store = furnished(cluster_record(), BackupTarget(id="t", spec=SPEC), series)
        self.now_s = DAY_S
        self.upkeep = RepositoryUpkeep(self.store, backup_repositories, lambda: self.now_s, self.store.term)
        self.stored = []
        for _ in range(KEPT):
            self.back_up()

    @property
    def series(self):
        return copy_of(self.store.snapshot.backup_series["s"])

    def back_up(self):
        series = self.series
        self.now_s += 1
        self.stored.append(self.target.store())
        begin(series, BackupPolicy(keep={"last": KEPT}), "db", "run", self.now_s)
        record = BackupRecord(snapshot_id=self.stored[-1], target_id="t", taken_s=self.now_s, ended_s=self.now_s)
        succeed(series, record, zone_of)
        self.store.put(series)

    def ask_for_check(self, *, repair):
        target = copy_of(self.store.snapshot.backup_targets["t"])
        target.wanted_check.index = self.store.snapshot.index + 1
        target.wanted_check.repair = repair
        self.store.put(target)

    def damage(self):
        name = self.chance.choice(self.stored[-KEPT:])
        self.chance.choice([self.target.changed.add, self.target.packs.discard, self.target.snapshots.discard])(name)

    async def work(self, after_s):
        self.now_s += after_s
        for _ in range(2):  # a check, and the deletion that it allows
            for job in self.upkeep.jobs(()).values():
                await job()


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_no_whole_backup_is_given_up(is_damaged, monkeypatch):
    for seed in range(60):
        cluster = Cluster(seed, monkeypatch)
        chance, target = cluster.chance, cluster.target
        for _ in range(10):
            target.failure_rate = chance.choice([0, 0.02, 0.1, 0.5])
            target.blinks = chance.choice([0, 1])
            if is_damaged and chance.random() < 0.2:
                cluster.damage()
            if chance.random() < 0.4:
                cluster.back_up()
            if chance.random() < 0.5:
                cluster.ask_for_check(repair=chance.random() < 0.7)
            needed = ids([*cluster.series.records, *cluster.series.lost]) & target.whole()
            await cluster.work(chance.choice([300, DAY_S]))
            assert needed <= target.whole(), seed
            assert needed <= ids(known_records(cluster.series)), seed

        target.failure_rate = target.blinks = 0
        await cluster.work(DAY_S)
        assert not ids(cluster.series.lost) & target.whole(), seed
        if is_damaged:
            cluster.ask_for_check(repair=True)
            await cluster.work(1)
        assert not cluster.series.check.error, seed
        assert ids(cluster.series.records) <= target.whole() & target.index, seed


async def test_the_daily_repair_of_stored_images_deletes_no_whole_one(monkeypatch):
    for seed in range(300):
        target = Target(random.Random(seed))
        monkeypatch.setattr(backup_repositories, "Restic", target.restic)
        images = [target.store() for _ in range(3)]
        target.failure_rate, target.blinks = 0.1, 1
        found = await backup_repositories.check_repository(BackupTarget(spec=SPEC), "images", image_plan(images[0], 0))
        assert not found.lost, seed
        assert target.whole() == set(images), seed


async def test_a_restored_cluster_misses_no_newer_backup(monkeypatch):
    outcomes = set()
    for seed in range(30):
        cluster = Cluster(seed, monkeypatch)
        newer = cluster.target.store()
        cluster.target.failure_rate = 0.05
        outcomes.add(is_unread := await stays_unread(cluster.store))
        assert is_unread or newer in ids(cluster.series.records), seed
    assert outcomes == {True, False}


async def stays_unread(store):
    """Have the target read once, as after a restore of the cluster."""
    target = copy_of(store.snapshot.backup_targets["t"])
    target.is_unread = True
    store.put(target)

    def has_ended():
        current = store.snapshot.backup_targets["t"]
        return current.state.error or not current.is_unread

    reader = asyncio.create_task(read_targets(store, store.term))
    await until(has_ended, 30)
    reader.cancel()
    return store.snapshot.backup_targets["t"].is_unread


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_a_verdict_of_the_previous_release_is_tried_again(is_damaged, monkeypatch):
    cluster = Cluster(1, monkeypatch)
    await cluster.work(1)
    series = cluster.series
    series.lost.append(series.records.pop(0))
    series.check.error = "The repository in nas is damaged."
    series.check.bad_data_in.append("t")
    cluster.store.put(series)
    damaged = ids(series.lost) if is_damaged else set()
    cluster.target.changed |= damaged

    for failure_rate in (1, 0):
        cluster.target.failure_rate = failure_rate
        await cluster.work(300)

    assert ids(cluster.series.lost) == damaged
    assert bool(cluster.series.check.error) == is_damaged
    cluster.now_s += 300
    assert not cluster.upkeep.jobs(())  # a proven verdict does not have everything read again

"""`backups restore --all` in a cluster that was lost at an awkward moment."""

import asyncio
import time

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import BACKUP_TARGET, VOLUME
from swarm_api.objects_pb2 import Restoration, VolumeMove
from swarm_api.restic.targets import STATE_REPOSITORY
from swarm_manager.control.backup_repositories import opened
from swarm_manager.core.backups.restored_state import caught_up, settled
from swarm_manager.core.backups.state_copies import known_snapshots
from swarm_manager.core.data.copies import Copy
from swarm_manager.core.rehearsal import OF_THE_ORIGINAL, is_rehearsal
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.state_copier import StateCopier
from swarm_manager.leader.target_reader import read_targets

from tests.programs import needs
from tests.unit.cli.test_backup_restores import DUMP, shop
from tests.unit.served_cluster import in_background, on_loop

pytestmark = pytest.mark.rest

__all__ = ["shop"]

TWO_SERVICES = """
services:
  db: {image: db, volumes: ['data:/data'], deploy: &workers {placement: {constraints: [node.role==worker]}}}
  web: {image: web, volumes: ['logs:/logs'], deploy: *workers}
volumes: {data: {x-backup: %s}, logs: {x-backup: %s}}
"""


def lose_the_cluster(cluster, *objects, is_read=True):
    """Go on as if a state with these objects had been restored, and n2 were lost."""

    def restore():
        core = cluster.core
        restored = copy_of(core.snapshot.cluster)
        restored.restoration.CopyFrom(Restoration(epoch=1, restored_at=core.now, taken_at={"seconds": 1}))
        core.put(restored, *objects)
        core.put(*(obj for obj in settled(core.snapshot, int(time.time())) if obj.id != "t1" or not is_read))

    on_loop(restore)
    cluster.lose_node("n2")


def during_a_load(volume, series):
    volume.data[0].state, volume.data[0].id = Copy.STATE_PLANNED, ""
    restore = {"id": "r", "phase": "PHASE_LOADING", "volume": "shop_data", "node_id": "n2", "loads": True}
    series.MergeFrom(BackupSeries(restore=restore))


def during_a_move(volume, series):
    volume.move.CopyFrom(VolumeMove(id="m", phase="PHASE_COPYING", source_node_id="n2", target_node_id="n3"))


def during_a_backup(volume, series):
    series.run.id = "b"


@pytest.mark.parametrize("moment", [during_a_load, during_a_move, during_a_backup])
def test_work_that_was_under_way_hides_no_data(shop, cluster, moment):
    shop.start(DUMP)
    volume, series = cluster.get(VOLUME, "shop_data"), copy_of(shop.series)
    moment(volume, series)
    lose_the_cluster(cluster, volume, series)
    done = shop.restore("--all")
    assert (done.code, {write.volume for write in shop.writes}) == (0, {"shop_data", "shop_logs"}), done.err
    shop.runs_on(shop.new)
    assert "shop_data is in place on n3" in shop.restore("--all").err


def without_volume(name):
    spec = {"annotations": {"name": name}, "owner": name, "repository": f"volumes/{name}"}
    return BackupSeries(id=name, spec=spec, records=[{"snapshot_id": name, "target_id": "t1", "taken_s": 5}])


def test_removed_data_are_named_and_their_remedy_works(shop, cluster):
    shop.start()
    cluster.put(without_volume("blog_data"))
    cluster.lose_node("n2")
    done = shop.restore("--all")
    assert (done.code, "'swarm-cli backups restore blog_data'" in done.err) == (0, True)
    assert shop.restore("blog_data").code == 0


def test_data_that_the_state_lacks_or_that_never_got_their_backup_fail_the_command(shop, cluster):
    shop.start()
    series = copy_of(shop.series)
    del series.records[:]
    lose_the_cluster(cluster, series, without_volume("blog_data"))
    done = shop.restore("--all")
    assert (done.code, "Restored shop_logs" in done.out) == (1, True)
    assert "shop_data on n2 has no backup" in done.err
    assert "The service of shop_logs does not run yet" in done.err
    assert "blog_data is newer than the cluster's state" in done.err


def test_a_backup_is_not_ok_before_the_copy_of_the_state_knows_it(shop, cluster, swarm):
    def listed(**state):
        target = cluster.get(BACKUP_TARGET, "t1")
        target.state.CopyFrom(type(target.state)(snapshot_id="copy", **state))
        cluster.put(target)
        return swarm("backups", "ls", "--format", "json").out

    shop.start()
    assert '"awaits_state": true' in listed()
    assert '"ok"' not in listed()
    assert "may miss the latest backup" in listed(error="The target is full.")
    assert '"ok"' in listed(known_snapshot_ids=known_snapshots(cluster.snapshot, "t1"))


@needs("restic")
@pytest.mark.long
@pytest.mark.timeout(400)
def test_an_old_state_learns_of_later_backups(shop, cluster, tmp_path):
    shop.start()
    target = cluster.get(BACKUP_TARGET, "t1")
    target.spec.url, target.credentials.passphrase = str(tmp_path), "correct horse"
    cluster.put(target)

    async def fill_the_target():
        await opened(target, STATE_REPOSITORY).init()
        await StateCopier(cluster).copy_to(target, cluster.term)
        restic = opened(target, shop.series.spec.repository)
        await restic.init()
        return await restic.store("dump", b"unrecorded")

    unrecorded = in_background(fill_the_target()).result()
    (tmp_path / "volumes/stray/snapshots/1").mkdir(parents=True)
    series = copy_of(shop.series)
    del series.records[-1]
    lose_the_cluster(cluster, series, is_read=False)
    reader = in_background(read_targets(cluster, cluster.term))
    done = shop.restore("--all", "--last-good")
    assert reader.cancel(), reader.exception()
    assert [write.snapshot.id for write in shop.writes] == ["newer", "newer"], done.err
    found = shop.series.records[-1]
    assert (found.snapshot_id, found.size_bytes, found.is_dump) == (unrecorded.id, len(b"unrecorded"), True)
    assert "doubtful" in done.err
    assert "volumes/stray" in done.err


def test_data_that_were_restored_before_newer_backups_turned_up_are_not_ok(shop, cluster, swarm):
    """As when a rehearsal goes live, after the original has run for another while."""
    shop.start()
    original = copy_of(shop.series)
    lose_the_cluster(cluster)
    assert shop.restore("--all").code == 0
    assert caught_up(shop.series, original, "t1") == shop.series
    original.records.add(snapshot_id="newest", target_id="t1", taken_s=int(time.time()), ended_s=int(time.time()))
    cluster.put(caught_up(shop.series, original, "t1"))
    assert "older data" in swarm("backups", "ls").out
    assert "'swarm-cli backups restore shop_data'" in swarm("status").out
    assert "'swarm-cli backups restore shop_data'" in shop.restore("--all").err
    assert shop.restore("shop_data").code == 0
    assert shop.writes[-1].snapshot.id == "newest"
    assert "shop_data is in place" in shop.restore("--all").err


def rehearse(cluster):
    restored, node = copy_of(cluster.core.snapshot.cluster), copy_of(cluster.core.snapshot.nodes["n2"])
    restored.rehearsal.original_node_ids.append("n2")
    node.status.message = OF_THE_ORIGINAL
    cluster.put(restored, node)


def go_live(cluster, swarm, read):
    """Run the command, while `read` stands in for the leader's reading of the target."""

    async def reader():
        while not cluster.core.snapshot.backup_targets["t1"].is_unread:  # noqa: ASYNC110 - a state, not an event
            await asyncio.sleep(0.01)
        cluster.core.put(*read(copy_of(cluster.core.snapshot.backup_targets["t1"])))

    reading = in_background(reader())
    try:
        return swarm("cluster", "go-live", "--yes")
    finally:
        reading.cancel()


def test_a_rehearsal_does_not_go_live_with_older_data_than_its_target_has(shop, cluster, swarm):
    shop.start()
    original = copy_of(shop.series)
    lose_the_cluster(cluster)
    rehearse(cluster)
    assert shop.restore("--all").code == 0
    original.records.add(snapshot_id="newest", target_id="t1", taken_s=int(time.time()), ended_s=int(time.time()))

    def read(target):
        target.is_unread = False
        return [caught_up(cluster.core.snapshot.backup_series[original.id], original, "t1"), target]

    refused = go_live(cluster, swarm, read)
    assert refused.code == 1
    assert "'swarm-cli backups restore shop_data'" in refused.err
    assert is_rehearsal(cluster.core.snapshot)
    assert "'swarm-cli backups restore shop_data'" in swarm("status").out
    assert shop.restore("shop_data").code == 0
    assert shop.writes[-1].snapshot.id == "newest"
    done = go_live(cluster, swarm, read)
    assert (done.code, done.err) == (0, "")
    assert "rehearsal" not in swarm("status").out


def test_a_rehearsal_that_cannot_read_its_target_goes_live_with_a_warning(shop, cluster, swarm):
    shop.start()
    lose_the_cluster(cluster)
    rehearse(cluster)

    def read(target):
        target.state.error = "It cannot be reached."
        return [target]

    done = go_live(cluster, swarm, read)
    assert done.code == 0
    assert "may have newer backups" in done.err


def test_a_backup_that_the_later_state_keeps_is_not_deleted():
    records = [{"snapshot_id": "a", "target_id": "t1"}, {"snapshot_id": "b", "target_id": "t1"}]
    series = caught_up(BackupSeries(expired=records[:1], lost=records[1:]), BackupSeries(records=records), "t1")
    assert series == BackupSeries(records=records)


def test_data_that_do_not_fit_into_one_commit_are_restored_in_turns(shop, cluster, monkeypatch):
    monkeypatch.setattr("swarm_manager.control.backup_restores._BYTES_AT_ONCE", 200)
    monkeypatch.setattr("tests.unit.cli.test_backup_restores.FILE", TWO_SERVICES)
    shop.start()
    lose_the_cluster(cluster)
    first = shop.restore("--all")
    assert (first.code, "run it again" in first.err, len(shop.writes)) == (1, True, 1)
    assert (shop.restore("--all").code, shop.places()) == (0, {shop.new})

"""In a project's folder, the commands for volumes and backups take the names of its file."""

import json

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import VOLUME

from tests.unit.cli.test_backup_restores import shop as shop


@pytest.fixture(autouse=True)
def _in_project(shop, monkeypatch):
    shop.start()
    shop.path.write_text("name: shop\n" + shop.path.read_text())
    monkeypatch.chdir(shop.path.parent)


def test_a_short_name_means_the_projects_volume(shop, cluster, swarm):
    assert (
        json.loads(swarm("volume", "inspect", "data", "--format", "json").out)[0]["id"]
        == cluster.get(VOLUME, "shop_data").id
    )
    assert swarm("backups", "ls", "data").out == swarm("backups", "ls", "shop_data").out != ""
    assert "of shop_data is whole" in swarm("backups", "test", "data").out
    assert shop.restore("data").code == 0
    assert [write.volume for write in shop.writes] == ["shop_data"]


def test_a_volume_that_has_the_name_itself_keeps_it(shop, swarm):
    assert swarm("volume", "create", "data").code == 0
    assert "no backup of 'data'" in shop.restore("data").err
    assert not shop.writes


def test_a_deleted_volume_keeps_its_name_while_it_has_backups(shop, cluster):
    spec = {"annotations": {"name": "data"}, "owner": "data", "node_id": shop.old, "node_name": "n2"}
    cluster.put(BackupSeries(id="gone", spec=spec, records=[{"snapshot_id": "old", "target_id": "t1", "taken_s": 1}]))
    assert shop.restore("data").code == 0
    assert [write.volume for write in shop.writes] == ["data"]


def test_a_removal_needs_the_full_name(cluster, swarm):
    assert swarm("stack", "rm", "shop").code == 0
    assert swarm("volume", "rm", "data").code == 1
    assert cluster.get(VOLUME, "shop_data").data


def test_full_names_work_while_the_file_is_broken(shop):
    shop.path.write_text("services: [")
    assert shop.restore("shop_data").code == 0

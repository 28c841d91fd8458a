"""The image declares a volume inside the named one, so the data are in an anonymous volume."""

import asyncio

import pytest
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.kinds import VOLUME
from swarm_api.node_restores_pb2 import RestoreProgress
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_manager.core.orchestrate.volumes.lost_copies import without_copy
from swarm_manager.core.state.status import merge_reports

from tests.unit.core.simulated import report
from tests.unit.served_cluster import on_loop

FILE = """
services:
  db: {image: db, volumes: ['data:/d'], deploy: {placement: {constraints: [node.role==worker]}}}
volumes: {data: {x-backup: %s}}
"""
WRITTEN, LOADED = "a" * 64, "b" * 64


def start(shop, policy):
    """Run the service on n2, let it write into the image's volume, and back up what has a policy."""
    shop.cluster.put(BackupTarget(id="t1", spec={"annotations": {"name": "offsite"}}))
    shop.cluster.add_node("n2")
    shop.path.write_text(FILE % policy)
    assert shop.swarm("stack", "deploy", "-d", "-c", str(shop.path), "shop").code == 0
    shop.new = shop.cluster.add_node("n3").id
    [task] = shop.cluster.running("shop_db")
    news = report(task.id, TASK_STATE_RUNNING)
    news.status.container.anonymous_volumes.add(name=WRITTEN, target="/d/data", has_data=True)

    def write():
        shop.core.commit(merge_reports(shop.core.snapshot, task.node_id, [news], shop.core.now))
        shop.core.run(1)
        shop.back_up()

    on_loop(write)


def load_into_new_volume(shop):
    """Let the node report a volume that it has made for the load."""
    call = shop.call

    async def reporting(node_id, method, requests):
        async for answer in call(node_id, method, requests):
            progress = RestoreProgress.FromString(answer)
            if progress.is_staged:
                progress.loaded_volumes.add(name=LOADED, target="/d/data", dump_of="shop_data")
            yield progress.SerializeToString()
            await asyncio.sleep(0)

    shop.call = reporting


def mounts_of(task):
    return {mount.target: mount.source for mount in task.spec.container.mounts}


@pytest.mark.parametrize("what", [["shop_data"], ["--from-node", "n2"]])
def test_after_a_lost_node_the_task_gets_the_volume_that_the_dump_went_into(shop, cluster, what):
    start(shop, "{dump: [dump], load: [load]}")
    hostname = cluster.running("shop_db")[0].hostname
    load_into_new_volume(shop)
    cluster.lose_node("n2")

    restored = shop.restore(*what)

    assert restored.code == 0, restored.err
    assert "has no backup" not in restored.err
    [loader] = shop.staged[0].loaders
    assert loader.keeps_new_volumes
    assert loader.task.spec.container.hostname == hostname
    assert mounts_of(loader.task) == {"/d": "shop_data"}
    shop.runs_on(shop.new)
    assert mounts_of(cluster.running("shop_db")[0]) == {"/d": "shop_data", "/d/data": LOADED}
    assert not cluster.get(VOLUME, WRITTEN).data


def test_a_volume_that_its_user_has_given_up_leaves_the_slot_to_the_loaded_one(shop, cluster):
    start(shop, "{dump: [dump], load: [load]}")
    load_into_new_volume(shop)
    old = cluster.running("shop_db")[0].node_id
    cluster.lose_node("n2")
    cluster.put(without_copy(cluster.get(VOLUME, WRITTEN), old))

    assert shop.restore("shop_data").code == 0

    assert cluster.get(VOLUME, WRITTEN).anonymous.heir == ""
    shop.runs_on(shop.new)
    assert mounts_of(cluster.running("shop_db")[0])["/d/data"] == LOADED


def test_in_place_the_dump_goes_into_the_volume_that_the_slot_has(shop):
    start(shop, "{dump: [dump], load: [load]}")
    assert shop.restore("shop_data").code == 0
    assert shop.staged[0].companions == [WRITTEN]


def test_files_are_backed_up_and_restored_with_those_inside_their_mount(shop, cluster):
    start(shop, "true")
    assert "--together" in shop.restore("shop_data").err
    cluster.lose_node("n2")

    assert shop.restore("shop_data").code == 0

    assert {write.volume for write in shop.writes} == {"shop_data", WRITTEN}
    shop.runs_on(shop.new)

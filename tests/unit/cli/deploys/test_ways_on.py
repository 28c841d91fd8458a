"""After a failed update every way on works, and no way back leads to a release that never worked."""

import pytest
from swarm_api.objects_pb2 import UpdateStatus

from tests.unit.served_cluster import on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]

ROLLBACKS = ["stack rollback", "service rollback shop_web"]


@pytest.mark.parametrize("tag", ["crash", "missing", "deaf"])
@pytest.mark.parametrize("way", [*ROLLBACKS, "1", "2"])
def test_a_rollback_or_another_file_ends_the_failure(shop, tag, way):
    failed = shop.up(tag)
    assert failed.code == 1
    assert "Now serving: 1 task of the earlier version." in failed.err
    assert "'swarm-cli stack rollback shop'" in failed.err
    assert shop.outcomes() == ["succeeded", "failed"]

    done = shop.do(way) if way in ROLLBACKS else shop.up(way)
    assert done.code == 0, done.err
    assert shop.running() == ["web:2" if way == "2" else "web:1"]


@pytest.mark.parametrize("tag", ["crash", "missing"])
@pytest.mark.parametrize("command", ["up", "service resume shop_web"])
def test_the_same_release_is_tried_again(shop, tag, command):
    shop.up("1", replicas=2)
    shop.up(tag, replicas=2)
    assert shop.do(command).code == 1
    assert shop.running() == ["web:1"] * 2

    shop.worker.broken_images.clear()
    assert shop.do(command).code == 0
    assert shop.running() == [f"web:{tag}"] * 2
    assert shop.outcomes()[-1] == "succeeded"


@pytest.mark.parametrize("volumes", [[], ["data:/data"]])
@pytest.mark.parametrize("correction", [{"port": 90}, {"x-listen-timeout": 0}])
def test_a_corrected_port_or_timeout_lets_the_release_through(empty, correction, volumes):
    empty.up("1", volumes=volumes)
    assert "x-listen-timeout" in empty.up("moved", volumes=volumes).err
    done = empty.up("moved", volumes=volumes, **correction)
    assert done.code == 0, done.err
    assert empty.running() == ["web:moved"]


def test_the_advised_flag_tries_again_and_scaling_does_not(shop):
    assert "--update-listen-timeout" in shop.up("deaf").err
    shop.do("service update -d --replicas 2 shop_web", seconds=10)
    assert shop.running() == ["web:1"] * 2
    assert shop.do("service update --update-listen-timeout 0 shop_web").code == 0
    assert shop.running() == ["web:deaf"] * 2


def test_an_update_that_a_user_paused_stays_paused(shop):
    shop.up("1", replicas=2)
    shop.deploy("2", replicas=2, seconds=1)
    shop.do("service pause shop_web")
    assert shop.do("up").code == 1
    assert shop.cluster.service("shop_web").update_status.state == UpdateStatus.STATE_PAUSED
    assert shop.running() == ["web:2", "web:1"]


@pytest.mark.parametrize("rollback", ROLLBACKS)
@pytest.mark.parametrize(("tag", "fix"), [("crash", "2"), ("deaf", "2"), ("deaf", "crash")])
def test_a_rollback_passes_over_a_release_that_never_worked(shop, rollback, tag, fix):
    shop.deploy(tag, seconds=18)
    shop.deploy(fix)
    assert shop.do(rollback).code == 0
    assert shop.running() == ["web:1"]


@pytest.mark.parametrize("rollback", ROLLBACKS)
@pytest.mark.parametrize(("tag", "code", "image"), [("deaf", 1, "web:2"), ("1", 0, "web:1")])
def test_a_first_deploy_that_crashed_is_a_target_only_if_it_listened(empty, rollback, tag, code, image):
    assert empty.up(tag, seconds=15).code == 0
    on_loop(empty.cluster.core.end_task, *empty.cluster.running("shop_web"))
    empty.cluster.run(12)
    empty.up("2")
    assert empty.do(rollback).code == code
    assert empty.running() == [image]

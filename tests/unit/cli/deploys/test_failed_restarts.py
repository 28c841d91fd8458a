"""A restart brings no release: when it fails, there is nothing to roll back, and it is over once its tasks work."""

import re

import pytest
from swarm_api.objects_pb2 import UpdateStatus
from swarm_api.types_pb2 import TASK_STATE_FAILED

pytestmark = pytest.mark.long

ROLLBACK = re.compile(r"roll\w*[ _]?(\w+ ){0,3}back", re.IGNORECASE)
restarts = pytest.mark.parametrize("command", ["restart", "compose restart", "service restart shop_web"])


def fail_restart(shop, command="restart", **settings):
    assert shop.up("2", **settings).code == 0
    shop.cluster.end_image("web:2", TASK_STATE_FAILED)
    done = shop.do(command, seconds=20)
    assert status_of(shop).failed
    return done


def heal(shop):
    shop.worker.broken_images.clear()
    shop.cluster.run(300)


def status_of(shop):
    return shop.cluster.service("shop_web").update_status


@pytest.mark.parametrize("replicas", [1, 3])
def test_one_that_has_healed_is_over(shop, replicas):
    fail_restart(shop, replicas=replicas, parallelism=1)
    heal(shop)
    assert (status_of(shop).state, shop.running()) == (UpdateStatus.STATE_COMPLETED, ["web:2"] * replicas)
    assert "shop_web" not in shop.do("status").out.partition("Problem")[2]
    assert "Recreated" not in shop.do("up").out


def test_a_named_pause_keeps_it_from_the_other_replicas(shop):
    fail_restart(shop, replicas=3, parallelism=1, failure_action="pause")
    heal(shop)
    assert status_of(shop).state == UpdateStatus.STATE_PAUSED
    assert not ROLLBACK.search(shop.do("status").out)


def test_one_that_a_user_has_paused_stays_paused(shop):
    fail_restart(shop)
    shop.do("service pause shop_web")
    heal(shop)
    assert status_of(shop).state == UpdateStatus.STATE_PAUSED


@restarts
def test_no_advice_leads_to_a_rollback(shop, command):
    texts = [fail_restart(shop, command).err, shop.do("status").out, shop.do("status --format json").out]
    assert "The restart of shop_web has failed" in texts[1]
    assert not ROLLBACK.search(" ".join(" ".join(texts).split()))


@restarts
def test_it_does_not_block_the_next_one(shop, command):
    fail_restart(shop)
    shop.worker.broken_images.clear()
    assert shop.do(command).code == 0
    assert (status_of(shop).state, shop.running()) == (UpdateStatus.STATE_COMPLETED, ["web:2"])


@restarts
def test_a_restart_retries_no_failed_update(shop, command):
    assert shop.up("crash").code == 1
    shop.worker.broken_images.clear()
    assert "resume" in shop.do(command).err
    shop.cluster.run(300)
    assert (status_of(shop).failed, shop.running()) == (True, ["web:1"])


def test_a_restart_during_an_update_leaves_its_failure_that_of_an_update(shop):
    shop.deploy("deaf", seconds=2)
    shop.do("service restart -d shop_web", seconds=600)
    assert "The update of shop_web has failed" in shop.do("status").out
    assert shop.do("restart").code == 1

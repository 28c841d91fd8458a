"""A lower number of replicas says which data the service no longer sees."""

import pytest

from tests.unit.cli.compose_folder import ComposeFolder

pytestmark = pytest.mark.long

HIDDEN = "do not see what the removed ones wrote to shop_data"


def db(replicas, **deploy):
    return {"volumes": ["data:/d"], "deploy": {"replicas": replicas, **deploy}}


@pytest.fixture
def shop(tmp_path, cluster, swarm):
    return ComposeFolder(tmp_path, cluster, swarm)


def test_a_deploy_says_it_in_its_plan_and_once(shop):
    shop.volumes["data"] = {"x-per-replica": True}
    shop.up(db=db(2))
    assert HIDDEN in shop.up("--dry-run", db=db(1)).err
    assert HIDDEN in shop.up(db=db(1)).err
    assert HIDDEN not in shop.up(db=db(1)).err


def test_a_copy_that_a_remaining_replica_shares_is_not_hidden(shop, swarm):
    shop.up(db=db(2, placement={"constraints": ["node.hostname==n2"]}))
    assert HIDDEN not in swarm("service", "scale", "shop_db=1").err


def test_stopping_all_replicas_needs_no_warning(shop, swarm):
    shop.volumes["data"] = {"x-per-replica": True}
    shop.up(db=db(2))
    assert HIDDEN not in swarm("service", "scale", "shop_db=0").err

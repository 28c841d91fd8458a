"""How the dump of a database that `x-backup` names gets to its node."""

import pytest
from swarm_api.kinds import VOLUME
from swarm_manager.core.data.copies import Copy
from swarm_manager.core.state.objects import copy_of

from tests.unit.cli.test_backup_restores import shop as shop


def test_redis_is_loaded_with_its_password_and_never_while_it_serves(shop, swarm):
    shop.start("redis")
    assert swarm("service", "update", "-d", "--args", "redis-server --requirepass hush", "shop_db").code == 0
    assert "no running task can load it" in shop.restore("shop_data", "--live").err
    assert shop.restore("shop_data").code == 0
    (written,) = shop.writes
    assert written.load.env == ["SWARM_REDIS_REQUIREPASS=hush", "SWARM_MOUNTS=/data\n/logs"]
    assert shop.running == [0]


@pytest.mark.parametrize("state", [Copy.STATE_OCCUPIED, Copy.STATE_PLANNED])
def test_a_service_that_waits_for_its_volume_is_not_told_to_get_a_load(shop, cluster, state):
    shop.start("redis")
    cluster.lose_node("n2")
    volume = copy_of(cluster.get(VOLUME, "shop_data"))
    volume.data[0].state = state
    cluster.put(volume)
    assert "see what its service waits for" in shop.restore("shop_data").err

"""How the dump of a database that `x-backup` names gets to its node."""

from tests.unit.cli.test_backup_restores import shop as shop


def test_redis_is_loaded_with_its_password_and_never_while_it_serves(shop, swarm):
    shop.start("redis")
    assert swarm("service", "update", "-d", "--args", "redis-server --requirepass hush", "shop_db").code == 0
    assert "no running task can load it" in shop.restore("shop_data", "--live").err
    assert shop.restore("shop_data").code == 0
    (written,) = shop.writes
    assert written.load.env == ["SWARM_REDIS_REQUIREPASS=hush"]
    assert shop.running == [0]

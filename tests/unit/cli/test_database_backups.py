"""From a database's word in `x-backup` to the node's request. tests/integration/databases runs the recipes."""

import pytest

from tests.unit.cli.test_scheduled_backups import shop as shop

SECOND_USER = "  app: {image: app, volumes: ['data:/d']}\n"


@pytest.mark.parametrize(
    ("policy", "program"),
    [
        ("postgres", "pg_dumpall"),
        ("PostgreSQL", "pg_dumpall"),
        ("{database: mariadb, keep: 2, before: 'true'}", "mysqldump"),
        ("{database: redis}", "BGSAVE"),
    ],
)
def test_the_service_stores_the_word_and_the_node_gets_its_recipe(shop, swarm, policy, program):
    shop.start(policy)
    assert swarm("backups", "run").code == 0
    assert program in shop.requests[0].dump.command[2]
    assert shop.series.records[0].is_dump
    assert program not in swarm("service", "inspect", "shop_db").out


def test_the_password_on_the_command_line_of_redis_is_in_no_argument(shop, swarm):
    cache = "  cache: {image: redis, command: [--requirepass, 'hush $$(id)'], volumes: ['data:/d']}\n"
    shop.start("{database: redis, service: cache}", cache)
    assert swarm("backups", "run").code == 0
    dump = shop.requests[0].dump
    assert dump.env == ["SWARM_REDIS_REQUIREPASS='hush $(id)'", "SWARM_MOUNTS=/d"]
    assert "hush" not in f"{dump.command} {shop.series}"


@pytest.mark.parametrize(
    ("policy", "others", "reason"),
    [
        ("{database: mongo, keep: 2}", "", "'mongo' is no known kind of database"),
        ("{databse: redis, keep: 2}", "", "write 'database'"),
        ("postgress", "", "write 'x-backup: postgres'"),
        ("{database: redis, dump: cat}", "", "has its own commands"),
        ("{database: redis, consistency: stop}", "", "has its own commands"),
        ("postgres", SECOND_USER, "set 'service'"),
    ],
)
def test_a_policy_that_cannot_work_is_refused(shop, policy, others, reason):
    refused = shop.deploy(policy, others)
    assert refused.code
    assert reason in refused.err


@pytest.mark.parametrize("value", ["nightly", "[orders]", "{database: orders}"])
def test_a_value_for_another_tool_is_refused_with_the_words(shop, value):
    deployed = shop.deploy(value)
    assert deployed.code == 1
    assert "makes no backup: for one, write true, postgres, mysql, redis" in deployed.err

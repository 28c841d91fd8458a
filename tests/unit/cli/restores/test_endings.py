"""When a restore ends, and what it reports."""

import pytest
from swarm_manager.core.backups.recipes import PARTIAL_LOAD

from tests.unit.cli import test_backup_restores
from tests.unit.cli.test_backup_restores import DUMP, FILE
from tests.unit.cli.test_scheduled_backups import until


@pytest.mark.parametrize("mode", ["replicated", "global"])
@pytest.mark.parametrize("policy", ["true", DUMP])
def test_a_restore_lasts_until_its_service_runs(shop, swarm, monkeypatch, policy, mode):
    file = FILE.replace("deploy: {", f"deploy: {{mode: {mode}, ").replace("role==worker", "hostname==n2")
    monkeypatch.setattr(test_backup_restores, "FILE", file)
    shop.start(policy)
    shop.hangs = True
    assert shop.restore("shop_data", "-d").code == 0
    until(lambda: shop.writes)
    assert swarm("node", "update", "--availability", "pause", "n2").code == 0
    shop.hangs = False
    until(lambda: "Waiting for shop_db to start" in shop.series.restore.message or shop.series.restore.ended_s)
    assert not shop.series.restore.ended_s

    assert swarm("node", "update", "--availability", "active", "n2").code == 0
    until(lambda: shop.series.restore.ended_s)
    assert shop.cluster.running("shop_db")
    assert not shop.series.restore.warnings


def test_a_load_that_left_out_an_index_is_no_plain_success(shop, swarm):
    shop.start(DUMP)
    shop.warnings = ["The database lacks INDEX by_size.", f"{PARTIAL_LOAD} division by zero"]
    done = shop.restore("shop_data")
    assert done.code == 1
    assert "INDEX by_size" in done.err
    assert "Restored" not in done.out
    assert shop.cluster.running("shop_db")
    assert "restore incomplete" in swarm("backups", "ls").out

    shop.warnings = ["Another command made this dump."]
    assert shop.restore("shop_data").code == 0

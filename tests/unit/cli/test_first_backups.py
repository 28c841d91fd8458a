"""New data get their first backup soon, whatever their schedule is."""

import time

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_manager.core.backups.first_backups import SETTLING_S
from swarm_manager.core.state.objects import copy_of

from tests.unit.cli.test_restore_plans import client as client
from tests.unit.cli.test_scheduled_backups import shop as shop
from tests.unit.cli.test_scheduled_backups import until
from tests.unit.served_cluster import on_loop

#: A schedule whose time is months away.
RARELY = f"schedule: '0 0 1 {(time.gmtime().tm_mon + 5) % 12 + 1} *'"


def start(shop, more=""):
    shop.start(f"{{{RARELY}, {more}}}")
    until(lambda: shop.series)


def wait_s(client):
    """Return how long after the beginning of its series the next backup of the data is due."""
    (status,) = (status for status in client.backups.list().backups if status.HasField("policy"))
    return status.next_s - status.series.since_s


def test_the_first_backup_is_taken_soon_and_the_second_on_schedule(shop, swarm, client):
    start(shop)
    assert SETTLING_S <= wait_s(client) <= 2 * SETTLING_S  # the cluster's clock is up to ten minutes ahead
    assert shop.requests == []

    shop.ahead_s = 2 * SETTLING_S
    swarm("volume", "create", "wakes_the_loop")

    until(lambda: shop.series.records)
    assert wait_s(client) > 86400


@pytest.mark.parametrize("consistency", ["stop", "pause"])
def test_tasks_rest_only_at_the_scheduled_time(shop, client, consistency):
    start(shop, f"consistency: {consistency}")
    assert wait_s(client) > 86400


def test_it_waits_for_a_task_that_is_ready(shop, swarm, client):
    start(shop)
    assert swarm("service", "scale", "shop_db=0").code == 0
    assert wait_s(client) > 86400


def test_it_waits_while_a_restored_cluster_reads_its_target(shop, client):
    start(shop)
    target = copy_of(shop.core.snapshot.backup_targets["t1"])
    target.is_unread = True
    on_loop(shop.core.put, target)
    assert wait_s(client) > 86400


def test_data_that_took_the_place_of_others_do_not_hide_their_backups(shop, client):
    start(shop)
    earlier = BackupSeries(id="earlier", spec=shop.series.spec, records=[{"snapshot_id": "1", "target_id": "t1"}])
    earlier.spec.node_id = "lost"
    on_loop(shop.core.put, earlier)
    assert wait_s(client) > 86400

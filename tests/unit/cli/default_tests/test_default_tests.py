"""The dumps of a database are tested without being asked for, and those tests hold nothing up."""

import grpc
import pytest
from swarm_api.backup_state_pb2 import BackupRecord
from swarm_api.specs_pb2 import BackupPolicy
from swarm_manager.core.backups.runs import succeed
from swarm_manager.core.events.backups import events_of_series
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.status import StatusError
from swarm_manager.time_zones import zone_of

HOUR_S, DAY_S = 3600, 86400
BAD_LOAD = StatusError(grpc.StatusCode.FAILED_PRECONDITION, "function unaccent(text) does not exist")
NO_ROOM = StatusError(grpc.StatusCode.UNAVAILABLE, "The test needs 2GB of free disk.")


def test_the_first_dump_is_untested_until_it_has_loaded(database):
    database.hangs = True
    database.deploy()
    database.dump()
    database.until(lambda: database.requests)
    assert database.listed().endswith("never untested: No dump has been loaded yet.")
    assert database.problems_in(0) == set()

    database.hangs = False
    database.until(lambda: database.test.was_loaded)
    assert database.listed().endswith(("just now ok", "ago ok"))
    (request,) = database.requests
    assert request.is_test
    assert request.parts[0].snapshot.id == "first"


def test_the_next_test_is_a_week_later_or_when_the_dump_has_doubled(database):
    database.deploy()
    database.dump()
    database.until(lambda: database.test.was_loaded)
    database.dump("second", 2000)
    assert not database.is_due_in(6 * DAY_S)
    assert database.is_due_in(7 * DAY_S)
    database.dump("third", 2001)
    assert not database.is_due_in(0)
    assert database.is_due_in(HOUR_S)


def test_a_dump_that_does_not_load_alerts_and_nothing_expires(database, swarm):
    database.deploy()
    database.dump()
    database.until(lambda: database.test.was_loaded)
    loaded_s = database.test.ended_s
    database.error = BAD_LOAD
    assert swarm("backups", "test").code == 1
    assert database.test.loaded_s == loaded_s
    assert "test failed" in database.listed()
    assert "never" not in database.listed()
    assert database.problems_in(0) == {"backup_test_failed"}
    assert not database.is_due_in(HOUR_S)
    assert database.is_due_in(DAY_S)

    series = copy_of(database.series)
    series.run.policy.CopyFrom(BackupPolicy(keep={"last": 1}))
    succeed(series, BackupRecord(snapshot_id="second", target_id="t1", taken_s=loaded_s + 9 * DAY_S), zone_of)
    assert [record.snapshot_id for record in series.records] == ["first", "second"]


def test_never_ends_the_alert_of_a_default_test(database):
    database.error = BAD_LOAD
    database.deploy()
    database.dump()
    database.until(lambda: database.test.error)
    assert "never test failed: Node n1: function unaccent" in database.listed()
    assert database.problems_in(0) == {"backup_test_failed"}
    database.deploy("{database: postgres, test: never}")
    database.until(lambda: not database.test.error)
    assert database.listed().endswith("never ok")


def test_an_obstacle_is_not_a_failure_and_warns_only_if_it_lasts(database):
    database.error = NO_ROOM
    database.deploy()
    database.dump()
    database.until(lambda: database.test.obstacle)
    assert "untested: No dump has been loaded yet. Node n1: The test needs 2GB" in database.listed()
    assert database.problems_in(0) == set()
    assert "backup_test_failed" in database.problems_in(2 * DAY_S)
    assert not database.is_due_in(0)
    assert database.is_due_in(HOUR_S)
    assert len(database.requests) == 1


@pytest.mark.parametrize(
    ("default", "policy", "is_due"),
    [
        ("", "{database: postgres, test: never}", False),
        ("", "{database: postgres, test: '0 0 29 2 *'}", False),
        ("", "{dump: [dump], load: [load]}", False),
        ("never", "postgres", False),
        ("0 0 29 2 *", "postgres", False),
        ("", "redis", True),
    ],
)
def test_a_setting_takes_the_place_of_default_tests(database, swarm, default, policy, is_due):
    assert swarm("backups", "default", "--test", default).code == 0
    database.deploy(policy)
    database.dump()
    if is_due:
        database.until(lambda: database.test.was_loaded)
    assert database.is_due_in(8 * DAY_S) == is_due


@pytest.mark.parametrize(
    "line",
    [
        "backups restore --yes shop_data",
        "backups cancel shop_data",
        "backup-target rm --force offsite",
        "service scale -d shop_db=0",
        "stack rm -d shop",
    ],
)
def test_a_default_test_gives_way_without_a_result(database, swarm, line):
    database.hangs = True
    database.deploy()
    database.dump()
    database.until(lambda: database.requests)
    before = database.series
    done = swarm(*line.split())
    assert done.code == 0, done.err
    database.until(lambda: database.test.id != before.test.id)
    assert database.test.error == ""
    assert database.test.ended_s == 0
    assert "test" not in [event.action for event in events_of_series(before, database.series)]


def test_a_user_gets_a_test_of_the_latest_dump_in_place_of_the_default_one(database, swarm):
    database.hangs = True
    database.deploy()
    database.dump()
    database.until(lambda: database.requests)
    database.dump("second")
    said = swarm("backups", "test").out
    assert "second of shop_data is whole" in said
    assert "has loaded its dump" in said

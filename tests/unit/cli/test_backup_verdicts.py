"""What `ok` means, doubtful backups, and the warnings of changes that leave data less protected."""

import time

import pytest
from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.kinds import BACKUP_TARGET, VOLUME
from swarm_api.objects_pb2 import Volume
from swarm_api.types_pb2 import PATH_KIND_LOCAL, TASK_STATE_FAILED, FoundData
from swarm_manager.core.backups.checks import is_check_due, series_plan
from swarm_manager.core.overview.folders import folder_problems
from swarm_manager.core.state.objects import copy_of
from swarm_manager.http.cluster import _backup_metrics

from tests.unit.cli import test_scheduled_backups
from tests.unit.cli.test_backup_reports import alerts, check
from tests.unit.cli.test_new_replicas import preview
from tests.unit.cli.test_scheduled_backups import FILE, until
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.rest

shop = test_scheduled_backups.shop


def state(swarm):
    return swarm("backups", "ls", "--wide").out.splitlines()[1].split("  ")[-1].strip()


def recorded(shop):
    return [int(record.snapshot_id) for record in shop.series.records]


def merge(shop, **fields):
    def change():
        series = copy_of(shop.series)
        series.MergeFrom(BackupSeries(**fields))
        shop.core.put(series)

    on_loop(change)


def replace_data(shop):
    volume = copy_of(shop.cluster.get(VOLUME, "shop_data"))
    volume.data[0].created_at.seconds += 1
    volume.data[0].id = ""
    shop.cluster.put(volume)


@pytest.mark.parametrize(
    ("fields", "word", "kind"),
    [
        ({"last": {"error": "Broken."}}, "failed", "backup_failed"),
        ({"test": {"error": "Broken."}}, "test failed", "backup_test_failed"),
        ({"check": {"error": "Broken."}}, "check failed", "backup_check_failed"),
        ({"prune_error": "Broken."}, "cannot prune", "backup_prune_failed"),
        (
            {"restore": {"phase": BackupRestore.PHASE_FAILED, "ended_s": 2**33, "message": "Broken."}},
            "restore failed",
            "restore_failed",
        ),
    ],
)
def test_all_faces_show_the_same_fault(shop, swarm, fields, word, kind):
    shop.start("true")
    swarm("backups", "run")
    assert state(swarm) == "ok"
    shop.leader.cancel()
    merge(shop, **fields)
    assert state(swarm).startswith(f"{word}: Broken.")
    assert f"({word})" in swarm("volume", "ls").out
    assert f"shop_data ({word})" in check(shop).finding
    assert list(alerts(shop)) == [kind]
    metrics = {family.name: family.samples[0].value for family in _backup_metrics(shop.core.snapshot)}
    assert metrics["raftswarm_backup_ok"] == 0


def test_ok_needs_a_schedule_and_a_working_target(shop, cluster, swarm):
    swarm("backups", "default", "--off")
    shop.start("true")
    swarm("backups", "run")
    shop.start("null")
    assert state(swarm) == "not scheduled"
    shop.start("true")
    target = copy_of(cluster.get(BACKUP_TARGET, "offsite"))
    target.state.error = "The key was refused."
    cluster.put(target)
    assert state(swarm).startswith("target failing")
    removed = swarm("backup-target", "rm", "--force", "offsite").err
    assert "No backup of shop_data is left" in removed
    assert "backups of shop_data end" in removed
    assert state(swarm).startswith("no target")


def test_changed_files_and_what_a_restore_waits_for_are_shown(shop, swarm):
    shop.start("{consistency: live}")
    shop.stored |= {"changed_files": 2, "vanished_files": 1, "warnings": ["The shell cannot tell."]}
    remarks = "2 files changed and 1 file vanished during the backup."
    assert remarks in swarm("backups", "run").err
    assert state(swarm) == f"ok: {remarks} The shell cannot tell."
    merge(shop, restore={"id": "r", "message": "Waiting for n1."})
    assert state(swarm) == "restoring: Waiting for n1."


def test_a_collapsed_backup_stays_doubtful_until_it_is_accepted(shop, swarm):
    def plan(*flags):
        return swarm("backups", "restore", "shop_data", "--dry-run", *flags)

    shop.start("{keep: 1}")
    shop.stored["size_bytes"] = 900
    swarm("backups", "run")
    assert "nothing to accept" in swarm("backups", "accept", "shop_data").err
    shop.stored["size_bytes"] = 20
    for _ in range(2):
        assert "size fell from 900" in swarm("backups", "run").err
    assert (recorded(shop), list(alerts(shop))) == ([1, 2, 3], ["backup_doubtful"])
    assert swarm("backups", "ls", "shop_data").out.count("doubtful") == 2
    assert ", 900" in plan().out
    assert ", 900" in plan("--at", "0s").out
    assert "newer snapshot 00000003" in plan().err
    assert ", 20" in plan("--snapshot", "00000002").out
    assert "no snapshot" in plan("--snapshot", "latest").err
    assert "no snapshot" in swarm("backups", "accept", "shop_data", "--snapshot", "latest").err

    assert "00000003" in swarm("backups", "accept", "shop_data").out
    assert (state(swarm), alerts(shop)) == ("ok", {})
    assert ", 20" in plan().out
    assert swarm("backups", "run").err == ""
    assert recorded(shop) == [2, 4]


def test_other_data_are_doubtful_until_a_good_backup_is_restored(shop, swarm):
    shop.start("{keep: 1}")
    swarm("backups", "run")
    replace_data(shop)
    assert state(swarm).startswith("other data")
    assert "other data" in swarm("backups", "run").err
    assert recorded(shop) == [1, 2]
    done = {"phase": BackupRestore.PHASE_DONE, "ended_s": int(time.time())}
    merge(shop, restore={"id": "r", "volume": "shop_data", "snapshot_id": "00000001", **done})
    until(lambda: not alerts(shop))
    assert swarm("backups", "run").err == ""
    replace_data(shop)
    assert "other data" in swarm("backups", "run").err


def test_a_backup_of_the_folder_below_a_missing_mount_is_doubtful(shop, cluster, swarm):
    mount = "{type: bind, source: /srv/db, target: /data, bind: {create_host_path: true}, x-backup: {keep: 1}}"
    shop.path.write_text(f"services:\n  db: {{image: db, volumes: [{mount}]}}\n")
    assert swarm("stack", "deploy", "-c", str(shop.path), "shop").code == 0
    folder = copy_of(cluster.get(VOLUME, "/srv/db"))
    folder.data[0].MergeFrom(Volume.NodeData(state="STATE_PRESENT", id="disk", path_kind=PATH_KIND_LOCAL))
    cluster.put(folder)
    assert swarm("backups", "run").err == ""
    shop.stored["other_folder"] = FoundData(id="below", path_kind=PATH_KIND_LOCAL)
    assert "other data" in swarm("backups", "run").err
    assert "folder_replaced" in [problem.kind for problem, _ in folder_problems(cluster.core.snapshot)]
    shop.stored["other_folder"] = FoundData(id="disk", path_kind=PATH_KIND_LOCAL)
    assert swarm("backups", "run").err == ""
    assert not list(folder_problems(cluster.core.snapshot))


def test_files_in_place_of_a_dump_are_restored_only_on_purpose(shop, swarm):
    shop.start("{dump: [dump]}")
    swarm("service", "scale", "shop_db=0")
    assert "in place of a dump" in swarm("backups", "run").err
    assert "--snapshot 00000001" in swarm("backups", "restore", "shop_data", "--dry-run").err


@pytest.mark.parametrize("consistency", ["live", "stop"])
def test_the_backup_of_a_failing_service_is_doubtful(shop, cluster, swarm, consistency):
    shop.start(f"{{consistency: {consistency}}}")
    cluster.end_image("db", TASK_STATE_FAILED)
    on_loop(shop.core.end_task, cluster.running("shop_db")[0])
    cluster.run(12)
    assert "Service shop_db was failing" in swarm("backups", "run").err


def test_no_file_undercuts_the_minimum_age(shop, cluster, swarm, monkeypatch):
    monkeypatch.setenv("RAFTSWARM_BACKUP_PASSPHRASE", "correct horse")
    swarm("backup-target", "add", "nas", "/nas")
    assert "7 days" in swarm("backup-target", "ls").out
    assert "no unit" in swarm("backup-target", "update", "nas", "--min-age", "30").err
    shop.start("{target: nas, keep: 1}")
    for _ in range(2):
        swarm("backups", "run")
    assert recorded(shop) == [1, 2]
    assert "lower minimum age" in shop.deploy("{target: offsite, keep: 1}").err
    assert "falls from 7 days" in swarm("backup-target", "update", "nas", "--min-age", "0").err
    swarm("backups", "run", "--target", "nas")
    assert recorded(shop) == [3]


def test_a_plan_names_what_it_takes_from_the_backups(shop, swarm):
    swarm("backups", "default", "--off")

    def plan(text):
        shop.path.write_text(text)
        done = swarm("stack", "deploy", "--dry-run", "--prune", "-c", str(shop.path), "shop")
        assert "Would" in done.out, done.err
        return done.err

    shop.start("{keep: 30, consistency: stop}")
    for policy, words in {
        "null": "end",
        "false": "end",
        "{keep: 1}": "keep last=1 instead of last=30",
        "{keep: 30}": "no longer stop",
        "{keep: 30, schedule: '0 3 * * 1-5'}": "are taken less often",
        "{keep: 30, schedule: '* * * 1 *'}": "are taken less often",
        "{keep: 30, schedule: '* * * * *'}": "reach back about 30 minutes instead of 30 days",
    }.items():
        assert f"backups of shop_data {words}" in plan(FILE % ("", policy)), policy
    better = FILE % ("", "{keep: 40, consistency: stop, schedule: '0 5 * * *'}")
    assert "backups" not in plan(better)
    assert "backups" not in plan(better.replace("db: ", "database: "))


@pytest.mark.parametrize(
    "command",
    [
        "service rm shop_db",
        "service rollback -d shop_db",
        "stack rollback -d shop",
        "stack rm -d shop",
        "-p shop down -d",
    ],
)
def test_each_command_says_that_backups_end(shop, swarm, command):
    swarm("backups", "default", "--off")
    shop.start("null")
    shop.start("true")
    assert "The scheduled backups of shop_data end." in swarm(*command.split()).err


@pytest.mark.parametrize("change", [{"remove": True}, {"rollback_to": 0}])
def test_the_page_learns_it_before_it_asks(shop, change, swarm):
    swarm("backups", "default", "--off")
    shop.start("null")
    shop.start("true")
    assert preview(**change) == "The scheduled backups of shop_data end."


def test_the_default_says_what_it_takes_away(shop, swarm):
    shop.start("null")
    assert swarm("backups", "default", "--keep", "9").err == ""
    assert "shop_data keep last=2" in swarm("backups", "default", "--keep", "2").err
    assert "shop_data end" in swarm("backups", "default", "--off").err


def test_removing_one_target_neither_clears_nor_repairs_the_damage_in_another(shop, cluster, swarm):
    shop.start("true")
    cluster.put(BackupTarget(id="t2", spec={"annotations": {"name": "nas"}}))
    swarm("backups", "run", "--target", "nas")
    swarm("backups", "run", "--target", "offsite")
    shop.leader.cancel()
    now_s = int(time.time())
    merge(
        shop, check={"index": 9, "proven_index": 9, "ended_s": now_s, "error": "It is damaged.", "bad_data_in": ["t1"]}
    )
    assert swarm("backup-target", "rm", "--force", "nas").code == 0
    once_repaired = BackupTarget(id="t1", wanted_check={"index": 5, "asked_s": now_s, "repair": True})
    plan = series_plan(shop.series, once_repaired, now_s)
    assert (plan.repair, plan.has_bad_data) == (False, True)
    assert state(swarm).startswith("check failed")
    assert is_check_due(shop.series, [once_repaired], now_s)


def test_no_backup_goes_to_a_target_whose_newer_backups_are_not_known_yet(shop, cluster, swarm):
    shop.start("true")
    target = copy_of(cluster.get(BACKUP_TARGET, "offsite"))
    target.is_unread, target.state.error = True, "It cannot be reached."
    cluster.put(target)
    assert "may have newer backups" in swarm("backups", "run").err
    assert shop.requests == []

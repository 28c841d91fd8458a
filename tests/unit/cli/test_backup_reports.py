"""Backups in `volume ls`, events, problems, metrics and `doctor`."""

import time
from dataclasses import replace

from swarm_api.doctor_pb2 import Check
from swarm_manager.core.alerts.conditions import conditions
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.events.backups import events_of_series
from swarm_manager.core.overview.backups import backup_check
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.state.objects import copy_of
from swarm_manager.http.cluster import _backup_metrics

from tests.unit.cli import test_scheduled_backups
from tests.unit.served_cluster import on_loop

shop = test_scheduled_backups.shop


def alerts(shop, days=0):
    moment = Moment(shop.core.snapshot, now_ns=time.time_ns() + days * 86400 * 10**9)
    found = conditions(next_picture(Picture(), moment)).values()
    return {
        alert.kind: (alert.subject_kind, alert.subject)
        for alert in found
        if alert.kind.startswith(("backup", "restore"))
    }


def check(shop):
    return backup_check(shop.core.snapshot, covered_copies(shop.core.snapshot))


def test_a_failure_is_shown_until_a_backup_succeeds(shop, swarm):
    shop.fault = "full"
    shop.start("true")
    swarm("backups", "run")
    assert alerts(shop)["backup_failed"] == ("volume", "shop_data")
    assert "never" in swarm("volume", "ls").out
    assert "no backup yet of shop_data" in check(shop).finding
    shop.fault, failed = "", shop.series
    swarm("backups", "run")
    assert (alerts(shop), list(alerts(shop, days=2))) == ({}, ["backup_overdue"])
    listed = swarm("volume", "ls").out
    assert "LAST BACKUP" in listed and "never" not in listed
    assert check(shop).result == Check.RESULT_OK
    taken, size, failures, is_ok, _ = (family.samples[0].value for family in _backup_metrics(shop.core.snapshot))
    assert (taken > 0, size, failures, is_ok) == (True, 5, 0, 1)
    assert [event.action for event in events_of_series(failed, shop.series)] == ["backup"]
    (event,) = events_of_series(shop.series, failed)
    assert event.action == "backup-fail" and "The target is full" in event.reason


def test_a_target_out_of_reach_is_one_incident_for_all_volumes(shop, swarm):
    def causes():
        found = conditions(next_picture(Picture(), Moment(shop.core.snapshot, now_ns=time.time_ns())))
        return sorted((alert.subject, alert.cause_id) for alert in found.values() if alert.kind == "backup_failed")

    shop.fault = "unreachable"
    shop.start("true}\n  files: {x-backup: true", "  app: {image: app, volumes: ['files:/files']}\n")
    swarm("backups", "run")
    one_incident = [("offsite", ""), ("shop_data", "backup_failed/t1"), ("shop_files", "backup_failed/t1")]
    assert causes() == one_incident
    shop.fault = "cut"
    swarm("backups", "run")
    assert causes() == [("shop_data", ""), ("shop_files", "")]


def test_failed_tests_and_state_backups_are_problems(shop, swarm):
    shop.start("true")
    swarm("backups", "run")
    series, target = copy_of(shop.series), copy_of(shop.core.snapshot.backup_targets["t1"])
    series.test.error = target.state.error = "A pack is damaged."
    on_loop(shop.core.put, series)
    on_loop(shop.core.put, target)
    assert alerts(shop) == {"backup_test_failed": ("volume", "shop_data"), "backup_failed": ("backup", "offsite")}


def test_data_without_a_schedule_are_only_a_warning_of_the_doctor(shop, swarm):
    swarm("backups", "default", "--off")
    shop.start("null")
    assert (check(shop).result, alerts(shop, days=9)) == (Check.RESULT_WARNING, {})
    assert "scheduled for shop_data" in check(shop).finding
    shop.start("false")
    assert check(shop).result == Check.RESULT_OK


def test_the_doctor_suggests_no_schedule_for_a_volume_that_no_service_mounts(shop):
    shop.start("null")
    unmounted = [replace(covered, service="") for covered in covered_copies(shop.core.snapshot)]
    finding = backup_check(shop.core.snapshot, unmounted).finding
    assert "backups run NAME" in finding and "x-backup" not in finding

"""What the page says of backup targets, copies and moves."""

import pytest
from playwright.sync_api import expect
from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.kinds import BACKUP_TARGET, VOLUME
from swarm_api.restic.errors import Cause, ResticError
from swarm_manager.control.backup_repositories import prepare_target

from tests.e2e.web.test_stacks import button
from tests.unit.cli import test_scheduled_backups
from tests.unit.cli.test_backup_verdicts import merge
from tests.unit.manager import in_process_manager

shop = test_scheduled_backups.shop

URL = "/backups"


@pytest.fixture(autouse=True)
def lost_folders(monkeypatch):
    """The addresses at which the leader finds no target. The cluster is made after this."""
    lost = set()

    async def prepare(target, view):
        if target.spec.url == URL and URL in lost:
            raise ResticError(Cause.OTHER_PLACE, f"{URL} is empty")
        if target.spec.url in lost:
            await prepare_target(target, view)

    monkeypatch.setattr(in_process_manager, "_any_target_works", prepare)
    return lost


@pytest.fixture
def backed_up(shop, cluster, swarm):
    target = cluster.get(BACKUP_TARGET, "offsite")
    target.spec.url, target.credentials.passphrase = URL, "long enough for a passphrase"
    cluster.put(target)
    shop.start("true")
    assert swarm("backups", "run").code == 0
    return shop


def test_a_failed_test_of_a_target_is_a_problem(page, backed_up, lost_folders):
    page.goto("/settings/backups")
    row = page.get_by_role("row").filter(has_text="offsite")
    lost_folders.add(URL)
    button(row, "Test").click()
    expect(row).to_contain_text("failingThe target is not the one that was added")
    expect(row).not_to_contain_text("--force")
    page.goto("/")
    expect(page.get_by_role("region", name="Problems")).to_contain_text("to offsite failed")

    lost_folders.clear()
    page.go_back()
    button(row, "Test").click()
    expect(row).not_to_contain_text("failing")


def test_a_target_whose_folder_is_gone_fails_its_test(page, backed_up, lost_folders, cluster, tmp_path):
    target = cluster.get(BACKUP_TARGET, "offsite")
    target.spec.url = str(tmp_path / "renamed")
    cluster.put(target)
    lost_folders.add(target.spec.url)
    page.goto("/settings/backups")
    row = page.get_by_role("row").filter(has_text="offsite")
    button(row, "Test").click()
    expect(row).to_contain_text("failingThe leader has no folder")


def test_a_target_that_a_backup_cannot_reach_is_failing(page, backed_up, swarm):
    page.goto("/settings/backups")
    row = page.get_by_role("row").filter(has_text="offsite")
    expect(row).to_be_visible()
    backed_up.fault = "unreachable"
    assert swarm("backups", "run").code == 1
    expect(row).to_contain_text("failing")
    expect(row).to_contain_text("dial tcp")
    assert "dial tcp" in " ".join(swarm("backups", "target", "ls").out.split())


def test_old_failures_do_not_return_with_another_target(page, backed_up, swarm, tmp_path):
    backed_up.leader.cancel()
    failed = {"phase": BackupRestore.PHASE_FAILED, "ended_s": 2**33, "message": "Broken.", "snapshot_id": "00000001"}
    merge(backed_up, restore=failed, last={"error": "Out of reach.", "target_failed": True})
    problems = page.get_by_role("region", name="Problems")
    page.goto("/")
    expect(problems).to_contain_text("The restore of shop_data on n1 failed")
    assert swarm("backups", "target", "rm", "--force", "offsite").code == 0
    expect(problems).to_contain_text("The cluster has no target")
    (tmp_path / "passphrase").write_text("long enough for a passphrase")
    added = swarm("backups", "target", "add", "other", URL, "--passphrase-file", str(tmp_path / "passphrase"))
    assert added.code == 0, added.err
    expect(page.get_by_role("main")).not_to_contain_text("The cluster has no target")
    expect(page.get_by_role("main")).not_to_contain_text("The restore of")
    expect(page.get_by_role("main")).not_to_contain_text("Out of reach")
    backed_up.lead()


def test_the_deletion_of_a_given_up_copy_concerns_only_that_copy(page, backed_up, cluster):
    cluster.add_node("n2")
    volume = cluster.get(VOLUME, "shop_data")
    volume.given_up_node_ids.append("n2")
    cluster.put(volume)
    dialog = page.get_by_role("dialog")
    page.goto("/volumes/shop_data")
    button(page.get_by_role("row").filter(has_text="given-up copy"), "Delete this copy").click()
    expect(dialog).to_contain_text("Its files on n1 are kept.")
    expect(dialog).not_to_contain_text("empty volume")
    expect(dialog).not_to_contain_text("backups")


def test_the_notice_of_a_drain_offers_the_move_and_both_places_show_its_progress(page, shop, cluster):
    main, dialog = page.get_by_role("main"), page.get_by_role("dialog")
    shop.start("false")
    cluster.add_node("n2")
    page.goto("/nodes/n1")
    button(page, "Drain").click()
    button(dialog, "Move to n2").click()
    expect(dialog).to_contain_text("Moving shop_data from n1 to n2")
    expect(dialog).to_contain_text("Volume shop_data is moving to n2")
    expect(dialog).not_to_contain_text("stays on")

    volume = cluster.get(VOLUME, "shop_data")
    volume.move.phase, volume.move.message = volume.move.PHASE_FAILED, "The disk is full."
    cluster.put(volume)
    expect(dialog).to_contain_text("Nothing was movedThe disk is full.")
    dialog.locator("button[type=submit]").click()
    expect(dialog).to_have_count(0)
    button(main, "Move to n2").click()
    expect(main).to_contain_text("Moving shop_data from n1 to n2")


def test_a_refusal_does_not_capitalize_the_name_of_a_volume(page, backed_up):
    page.goto("/backups/restore?volume=shop_data&snapshot=nothing")
    expect(page.get_by_role("main")).to_contain_text("of shop_data have no snapshot")


def test_the_audit_shows_no_bookkeeping_of_a_backup_or_a_move(page, backed_up, cluster, swarm):
    cluster.add_node("n2")
    assert swarm("volume", "move", "-d", "shop_data", "n2").code == 0
    page.goto("/audit")
    for action, note in (("Run backups", "run"), ("Move volumes", "move")):
        row = page.get_by_role("row").filter(has_text=action)
        expect(row).to_contain_text("shop_data")
        assert note not in row.text_content()

"""The pages for users, the audit log and events."""

import pytest
from playwright.sync_api import Locator, Page, expect

from testbed.swarm import Swarm
from tests.e2e.web.checks import PHONE, assert_accessible, assert_fits
from tests.e2e.web.conftest import Visit

pytestmark = pytest.mark.soak

PASSWORD = "a pässword for bob"


def press(place: Page | Locator, name: str) -> None:
    place.get_by_role("button", name=name, exact=True).click()


def row(page: Page, text: str) -> Locator:
    return page.get_by_role("row").filter(has_text=text)


def test_a_user_from_creation_to_removal(page: Page, visit: Visit, swarm: Swarm) -> None:
    dialog = page.get_by_role("dialog")
    page.goto("/users")
    press(page, "New user")
    dialog.get_by_label("Name", exact=True).fill("bob@example.com")
    dialog.get_by_label("Role", exact=True).select_option("deployer")
    dialog.get_by_label("Namespace").fill("access")
    assert_accessible(page)
    press(dialog, "Create user")
    expect(page.get_by_text("deployer in access")).to_be_visible()

    press(page, "Set password")
    for text, outcome in (("short", "needs at least 12 characters"), (PASSWORD, "Set the password of")):
        dialog.get_by_label("New password").fill(text)
        dialog.get_by_label("Repeat it").fill(text)
        press(dialog, "Set password")
        expect(page.get_by_text(outcome)).to_be_visible()
    bob = visit(None)
    swarm.wait(lambda: bob.request.get("/auth/session").json()["password"], "the password on this manager", 60)
    bob.goto("/users")
    bob.get_by_label("User").fill("bob@example.com")
    bob.get_by_label("Password").fill(PASSWORD)
    press(bob, "Log in")
    expect(bob.get_by_text("You may not see users")).to_be_visible()

    expect(row(page, "by password")).to_be_visible()
    page.set_viewport_size(PHONE)
    assert_accessible(page)
    assert_fits(page)
    press(row(page, "by password"), "Revoke")
    press(dialog, "Revoke")
    expect(bob.get_by_role("heading", name="Log in to Raftswarm")).to_be_visible()
    press(page, "Disable")
    press(dialog, "Disable user")
    expect(page.get_by_text("disabled", exact=True)).to_be_visible()
    press(page, "Remove")
    press(dialog, "Remove user")
    expect(page.get_by_role("table", name="Users")).not_to_contain_text("bob@example.com")


def test_a_role_is_given_to_a_group_and_taken_away(page: Page) -> None:
    dialog, views = page.get_by_role("dialog"), page.get_by_role("navigation", name="Views")
    page.goto("/users/roles")
    press(page, "New role")
    for label, text in {"Name": "access-role", "Verbs": "get, fly", "Kinds": "service", "Names": "web-*"}.items():
        dialog.get_by_label(label, exact=True).fill(text)
    press(dialog, "Create role")
    expect(dialog).to_contain_text("'fly' is not a verb")
    dialog.get_by_label("Verbs").fill("get, update")
    press(dialog, "Create role")
    expect(row(page, "access-role")).to_contain_text("get, update: service named web-*")

    views.get_by_text("Groups").click()
    press(page, "New group")
    dialog.get_by_label("Name", exact=True).fill("access-group")
    press(dialog, "Create group")
    press(row(page, "access-group"), "Edit")
    dialog.get_by_label("Role", exact=True).select_option("access-role")
    press(dialog, "Save")
    expect(row(page, "access-group").get_by_role("cell").nth(1)).to_have_text("access-role")
    for view, noun in (("Groups", "group"), ("Roles", "role")):
        views.get_by_text(view).click()
        press(row(page, f"access-{noun}"), "Remove")
        press(dialog, f"Remove {noun}")
        expect(row(page, f"access-{noun}")).to_have_count(0)


def test_events_and_audit_records_arrive_live_and_filtered(page: Page, visit: Visit, swarm: Swarm) -> None:
    events = visit("viewer")
    events.goto("/events?kind=config&filter=access-config")
    page.goto("/audit?name=access-config")
    expect(page.get_by_text("No records")).to_be_visible()
    swarm.cli("config", "create", "access-config", __file__)
    expect(row(page, "Create config")).to_contain_text("local")
    expect(row(events, "access-config")).to_have_count(1)

    press(events, "Pause")
    swarm.cli("config", "rm", "access-config")
    expect(row(page, "access-config").first).to_contain_text("Remove config")
    expect(row(events, "access-config")).to_have_count(1)
    press(events, "Follow live")
    expect(row(events, "access-config")).to_have_count(2)
    events.get_by_label("Only problems").check()
    expect(events.get_by_text("No events")).to_be_visible()

    with page.expect_download() as export:
        press(page, "Export all")
    lines = export.value.path().read_text()
    assert "access-config" in lines
    swarm.managers[0].run(["swarm-cli", "audit", "verify", "-"], stdin=lines)
    press(row(page, "Create config"), "Inspect")
    expect(page.get_by_role("dialog")).to_contain_text('"method": "CreateConfig"')

"""Logging in and out in a browser, through a manager that forwards to the leader."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect

from testbed.host import Host
from testbed.site import Site
from testbed.swarm import Swarm
from tests.e2e.web.checks import DESKTOP, PHONE, Complaints, assert_accessible, assert_fits
from tests.e2e.web.conftest import Visit

USER, PASSWORD = "login-ann", "correct horse battery"


@pytest.fixture(scope="module")
def followers(swarm: Swarm) -> list[Host]:
    leader = swarm.leader()
    return [host for host in swarm.managers if host is not leader]


@pytest.fixture(autouse=True)
def user(swarm: Swarm, complaints: Complaints) -> Iterator[None]:
    complaints.allow(r"403.*/auth/login")
    swarm.cli("user", "create", USER, "--role", "viewer")
    yield
    swarm.cli("user", "rm", USER)


def logout_button(page: Page) -> Locator:
    return page.get_by_role("button", name="Log out")


def test_a_link_works_once_and_revocation_ends_the_open_page(
    swarm: Swarm, site: Site, visit: Visit, followers: list[Host]
) -> None:
    first, second = followers
    link = site.link(USER, first).removeprefix(site.origin(first))
    page = visit(None, host=first)
    page.goto(link.replace("#", "?next=//127.0.0.2#"))
    expect(logout_button(page)).to_be_visible()
    assert page.url == f"{site.origin(first)}/"

    # Another port of the same host gets the cookie, but not the session.
    other = page.context.new_page()
    other.goto(site.origin(second) + link)
    expect(other.get_by_role("alert")).to_contain_text("This login link has been used")

    (listed,) = (line for line in swarm.cli("token", "ls").stdout.splitlines() if USER in line and "session" in line)
    swarm.cli("token", "rm", listed.split()[0])
    expect(page.get_by_role("heading", name="Log in to Raftswarm")).to_be_visible()
    expect(page.get_by_text("Your session has ended")).to_be_visible()


def test_a_password_leads_back_to_the_deep_link_in_all_tabs(
    swarm: Swarm, site: Site, visit: Visit, followers: list[Host]
) -> None:
    host = followers[0]
    host.run(["sh", "-c", f"echo {PASSWORD} | swarm-cli user passwd {USER} --password-stdin"])
    page = visit(None, host=host, viewport=PHONE)
    swarm.wait(lambda: page.request.get("/auth/session").json()["password"], "the password on the follower", 60)
    page.goto("/nodes?filter=n1")
    other = page.context.new_page()
    other.set_viewport_size(DESKTOP)
    other.goto("/")
    expect(other.get_by_label("Password")).to_be_visible()

    page.get_by_label("User").fill(USER)
    page.get_by_label("Password").fill("a wrong guess")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alert")).to_contain_text("The password is wrong")
    assert_accessible(page)
    assert_fits(page)

    page.get_by_label("Password").fill(PASSWORD)
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="Nodes", level=1)).to_be_visible()
    assert page.url == f"{site.origin(host)}/nodes?filter=n1"

    logout_button(other).click()
    expect(other.get_by_text("You have logged out.")).to_be_visible()
    expect(page.get_by_label("Password")).to_be_visible()
    assert page.context.cookies() == []

"""The open page while the cluster changes, and loses a node, managers and its quorum."""

import contextlib
import re
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Locator, Page, expect

from testbed.host import Host
from testbed.site import Site
from testbed.swarm import Swarm
from tests.e2e.web.checks import PHONE, Complaints, assert_accessible, assert_fits
from tests.e2e.web.conftest import Visit

pytestmark = pytest.mark.soak

DATA_AGE = re.compile(r"These data are .+ old")


@contextlib.contextmanager
def service(
    swarm: Swarm, name: str, replicas: int, script: str = "sleep 3600", node: str = "", restart: str = "any"
) -> Iterator[None]:
    flags = ("--name", name, "--replicas", str(replicas), "--stop-grace-period", "0s", "--env", "SLOT={{.Task.Slot}}")
    flags += ("--restart-condition", restart)
    flags += ("--constraint", f"node.hostname=={node}") if node else ()
    swarm.cli("service", "create", "--detach", *flags, "busybox:local", "sh", "-c", script)
    try:
        yield
    finally:
        swarm.cli("service", "rm", name, check=False)


@contextlib.contextmanager
def powered_off(swarm: Swarm, *hosts: Host) -> Iterator[None]:
    for host in hosts:
        host.power_off()
    try:
        yield
    finally:
        for host in hosts:
            host.power_on()
        swarm.wait_ready(timeout_s=120)


def running(within: Page | Locator, name: str) -> Locator:
    return within.locator(f'[data-task^="{name}."][data-condition="ok"]')


def tile(page: Page, host: Host) -> Locator:
    return page.locator(f'[data-node="{host.name}"]')


def problems(page: Page) -> Locator:
    return page.get_by_role("region", name="Problems")


def test_a_task_that_does_not_start_is_one_click_from_its_log(swarm: Swarm, page: Page) -> None:
    page.goto("/")
    script = '[ "$SLOT" = 3 ] || exec sleep 3600; echo "opening table $((6 * 7))"; echo no database; exit 7'
    with service(swarm, "fault-web", 3, script):
        expect(problems(page)).to_contain_text("fault-web.3 does not start")
        expect(problems(page)).to_contain_text("code 7: no database")
        problems(page).get_by_role("link", name="Last log lines").click()
        expect(page.get_by_text("opening table 42").first).to_be_visible()
        page.goto("/events")
        page.get_by_role("row").filter(has_text="fault-web.3").get_by_role("link", name="Log", exact=True).first.click()
        expect(page.get_by_text("opening table 42").first).to_be_visible()


def test_the_log_that_an_alert_links_to_has_the_repair(swarm: Swarm, page: Page) -> None:
    page.goto("/")
    with service(swarm, "fault-once", 1, "echo no table; exit 1", restart="none"):
        problem = problems(page).locator(".notice", has_text="fault-once.1 has failed")
        problem.get_by_role("link", name="Last log lines").click()
        expect(page.get_by_role("heading", name="fault-once.1")).to_be_visible()
        page.get_by_role("button", name="Run again").click()
        page.get_by_role("button", name="Run", exact=True).click()
        expect(page.get_by_text("Another task has replaced this one.")).to_be_visible()


def test_a_scale_and_a_lost_node_are_seen_happening(swarm: Swarm, hosts: list[Host], page: Page) -> None:
    worker = hosts[-1]
    page.goto("/")
    with service(swarm, "fault-moves", 1):
        expect(running(page, "fault-moves")).to_have_count(1)
        swarm.cli("service", "scale", "--detach", "fault-moves=4")
        expect(running(page, "fault-moves")).to_have_count(4)
        expect(running(tile(page, worker), "fault-moves")).to_have_count(1)
        with powered_off(swarm, worker):
            expect(problems(page)).to_contain_text(f"Node {worker.name} is down")
            expect(tile(page, worker).locator('[data-task^="fault-moves."]')).to_have_count(0)
            expect(running(page, "fault-moves")).to_have_count(4)
            expect(problems(page)).not_to_contain_text("fault-moves")
            assert_accessible(page)
        expect(page.get_by_text(f"Node {worker.name} is down")).to_have_count(0)


def test_the_alert_of_a_lost_leader_leads_a_phone_to_what_is_down(swarm: Swarm, site: Site, visit: Visit) -> None:
    lost = swarm.leader()
    with service(swarm, "fault-db", 1, node=lost.name):
        page = visit("admin")
        page.goto("/")
        expect(running(page, "fault-db")).to_have_count(1)
        page.close()
        with powered_off(swarm, lost):
            swarm.wait(lambda: "Down because of it: fault-db" in str(swarm.ask("alert", "ls")), "the alert", 120)
            (link,) = (urlsplit(alert["link"]) for alert in swarm.ask("alert", "ls") if alert["kind"] == "node_down")
            (survivor,) = (host for host in swarm.managers if host.address == link.hostname)
            phone = visit(None, host=survivor, viewport=PHONE)
            phone.goto(link.path)
            expect(phone.get_by_role("heading", name="Log in to Raftswarm")).to_be_visible()
            phone.goto(site.link(None, survivor))
            expect(phone).to_have_url(link.path)
            problems(phone).get_by_text("2 consequences").click()  # the service, and the quorum at risk
            expect(problems(phone).get_by_text("fault-db.1 cannot be placed")).to_be_visible()
            assert_accessible(phone)

            phone.goto("/services")
            expect(phone.get_by_role("link", name="fault-db")).to_be_in_viewport()
            assert_fits(phone)
            assert_accessible(phone)
            problems(phone).get_by_role("button", name=f"Node {lost.name} is down").click()
            expect(problems(phone).get_by_text("fault-db.1 cannot be placed")).to_be_visible()

            phone.goto("/alerts")
            phone.get_by_role("link", name="Details").first.click()
            expect(phone).to_have_url(link.path)


def test_pages_outlive_the_leader_and_the_quorum(swarm: Swarm, visit: Visit, complaints: Complaints) -> None:
    complaints.allow(r"WebSocket connection to .* failed")
    leader = swarm.leader()
    survivor, third = (host for host in swarm.managers if host.name != leader.name)
    on_leader, on_survivor = pages = [visit("admin", host=host) for host in (leader, survivor)]
    for page in pages:
        page.goto("/")
        expect(tile(page, leader)).to_contain_text("leader")
    cookies = on_leader.context.cookies()

    with powered_off(swarm, leader):
        expect(problems(on_survivor)).to_contain_text(f"Node {leader.name} is down")  # news from the next leader
        expect(on_survivor.locator("[data-connection]")).to_have_count(0)
        expect(on_leader.locator('[data-connection="lost"]')).to_contain_text(DATA_AGE)
        expect(on_leader.locator("[data-connection]").get_by_role("link", name=survivor.name)).to_be_visible()
        expect(on_leader.locator("[data-node]")).to_have_count(4)
        third.power_off()
        try:
            expect_no_quorum(on_survivor, leader, third)
            on_survivor.reload()
            expect_no_quorum(on_survivor, leader, third)
            assert_accessible(on_survivor)
        finally:
            third.power_on()

    for page in pages:
        expect(page.locator("[data-connection]")).to_have_count(0)
    with service(swarm, "fault-after", 1):
        for page in pages:
            expect(running(page, "fault-after")).to_have_count(1)
    assert on_leader.context.cookies() == cookies


def expect_no_quorum(page: Page, *lost: Host) -> None:
    expect(page.locator('[data-connection="no-quorum"]')).to_contain_text(DATA_AGE)
    expect(problems(page)).to_have_text(re.compile(r"^\s*The managers have no quorum"))
    expect(problems(page)).to_contain_text(f"cannot reach {' and '.join(sorted(host.name for host in lost))}")
    expect(page.locator("[data-node]")).to_have_count(4)

"""The open page while the cluster changes, and loses a node, managers and its quorum."""

import contextlib
import re
from collections.abc import Iterator

from playwright.sync_api import Locator, Page, expect

from testbed.host import Host
from testbed.swarm import Swarm
from tests.e2e.web.checks import Complaints, assert_accessible
from tests.e2e.web.conftest import Visit

DATA_AGE = re.compile(r"These data are .+ old")


@contextlib.contextmanager
def service(swarm: Swarm, name: str, replicas: int, script: str = "sleep 3600") -> Iterator[None]:
    flags = ("--name", name, "--replicas", str(replicas), "--stop-grace-period", "0s", "--env", "SLOT={{.Task.Slot}}")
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

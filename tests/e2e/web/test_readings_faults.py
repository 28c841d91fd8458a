"""Loads, charts and the pages that ask nodes, when the leader's machine is lost."""

import re

import pytest
from playwright.sync_api import Locator, Page, expect

from testbed.swarm import Swarm
from tests.e2e.web.conftest import Visit

HOLDS_20_MIB = "dd if=/dev/zero of=/dev/shm/ballast bs=1M count=20; exec sleep 9999"


def memory_chart(page: Page, latest: str, peak: str) -> Locator:
    return page.get_by_role("img", name=re.compile(f"Memory over time: latest {latest}, .* peak {peak}"))


@pytest.mark.soak
def test_the_history_outlives_its_tasks_and_the_leader(visit: Visit, swarm: Swarm) -> None:
    leader = swarm.leader()
    follower = next(host for host in swarm.managers if host is not leader)
    options = ["--mode", "global", "--stop-grace-period", "0s", "--mount", "type=volume,source=gauge,target=/data"]
    swarm.cli("service", "create", "--name", "gauge", *options, "busybox:local", "sh", "-c", HOLDS_20_MIB)
    page, tiles = visit("admin", host=follower), visit("admin", host=follower)
    tiles.goto("/")
    page.goto("/services/gauge")
    expect(memory_chart(page, r"8\d MiB", r"8\d MiB")).to_be_visible()
    leader.power_off()
    try:
        expect(page.get_by_text(f"Readings of {leader.name} are missing. The node is down")).to_be_visible()
        expect(memory_chart(page, r"6\d MiB", r"[68]\d MiB")).to_be_visible()
        expect(tiles.get_by_title(re.compile(r"^[\d.]+ of \d+ cores?$"))).to_have_count(3)
        swarm.cli("service", "stop", "--detach", "gauge")
        expect(memory_chart(page, "no reading", "")).to_be_visible()
        page.reload()
        expect(memory_chart(page, "no reading", r"6\d MiB")).to_be_visible()

        page.goto("/images")
        expect(page.get_by_text(f"The images of {leader.name} are not shown")).to_be_visible()
        page.goto("/volumes/gauge")
        page.get_by_role("button", name="Delete", exact=True).click()
        page.get_by_label("Force the removal").check()
        expect(page.get_by_role("dialog")).to_contain_text(f"stays unused on {leader.name}")
    finally:
        leader.power_on()
        swarm.wait_ready()
        swarm.cli("service", "rm", "gauge")
        swarm.cli("volume", "rm", "gauge")

"""A route on the page, which is itself reached through a route."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import expect

from testbed.cluster import Testbed
from testbed.process import wait_until
from testbed.site import Site
from testbed.swarm import Swarm
from tests.e2e.web.checks import PHONE, Complaints, assert_accessible, assert_fits
from tests.e2e.web.conftest import Visit

STACK = """
services:
  web:
    image: busybox:local
    command: httpd -f -h /etc
    stop_signal: SIGKILL
    x-routes: [kiosk.internal]
"""


@pytest.fixture
def origin(testbed: Testbed, swarm: Swarm) -> str:
    return f"https://localhost:{testbed.forward(swarm.managers[:1], 443)}"


@pytest.fixture
def complaints(origin: str) -> Complaints:
    return Complaints([origin])


@pytest.fixture
def deployed(swarm: Swarm, tmp_path: Path) -> Iterator[str]:
    """Gives what the deploy has printed."""
    (tmp_path / "compose.yml").write_text(STACK)
    swarm.cli("route", "config", "--web-host", "localhost")
    yield swarm.cli("stack", "deploy", "-c", tmp_path / "compose.yml", "kiosk").stdout
    swarm.cli("route", "config", "--web-host", "")
    swarm.cli("stack", "rm", "kiosk")


def fetch(swarm: Swarm, url: str) -> None:
    curl = ["curl", "-fk", "--connect-to", "::127.0.0.1:", url]
    wait_until(lambda: swarm.managers[0].run(curl, check=False).returncode == 0, f"an answer of {url}", 60)


def test_a_route_with_its_requests(deployed: str, swarm: Swarm, site: Site, visit: Visit, origin: str) -> None:
    assert "kiosk_web: https://kiosk.internal" in deployed
    fetch(swarm, "https://kiosk.internal/hostname")
    fetch(swarm, "https://localhost/")
    page = visit(None, base_url=origin)
    page.goto(site.link_to(origin))
    page.get_by_role("link", name="Routes").click()
    expect(page.get_by_role("table", name="Routes")).to_contain_text("This web page")
    expect(page.get_by_role("table", name="Certificates")).to_contain_text("kiosk.internal")
    expect(page.get_by_role("table", name="Proxies")).to_contain_text("n4")
    assert_accessible(page)

    page.goto("/stacks/kiosk")
    expect(page.get_by_role("link", name="https://kiosk.internal")).to_be_visible()
    page.get_by_role("link", name="kiosk.internal", exact=True).click()
    page.get_by_role("link", name="Access log").click()
    expect(page.get_by_text("GET kiosk.internal/hostname HTTP/2.0 200")).to_be_visible()
    logged = swarm.cli("route", "logs", "kiosk").stdout
    assert re.search(r"proxy@n1 \| 127.0.0.1 GET kiosk.internal/hostname HTTP/2.0 200", logged)
    assert "localhost" not in logged
    page.get_by_label("Status", exact=True).fill("5xx")
    page.get_by_role("button", name="Filter", exact=True).click()
    expect(page.get_by_text("GET kiosk.internal/hostname HTTP/2.0 200")).to_have_count(0)
    page.get_by_label("Status", exact=True).fill("404, 2xx")
    page.get_by_role("button", name="Filter", exact=True).click()
    expect(page.get_by_text("GET kiosk.internal/hostname HTTP/2.0 200")).to_be_visible()
    assert_accessible(page)

    page.get_by_role("link", name="Overview").click()
    expect(page.get_by_role("table", name="Targets")).to_contain_text("100%")
    expect(page.get_by_role("img", name="Requests over time")).to_be_visible()
    assert_accessible(page)
    page.set_viewport_size(PHONE)
    assert_fits(page)

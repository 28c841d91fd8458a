"""Every page of the navigation, and the ways from one to another."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect

from testbed.swarm import Swarm
from tests.e2e.web.checks import PHONE, assert_accessible, assert_fits
from tests.e2e.web.conftest import Visit

SERVICE = "tour_service-with-a-name-that-is-wider-than-a-phone"
FOR_VIEWERS = {
    "Cluster", "Nodes", "Events", "Stacks", "Services", "Jobs", "Volumes", "Networks", "Images", "Secrets", "Configs",
    "Routes", "Alerts", "Backups",
}  # fmt: skip
FOR_ADMINS = FOR_VIEWERS | {"Deploy", "Settings", "Users", "Audit"}
MOST_FIRST_PAGE_BYTES = 200_000


@pytest.fixture(scope="module", autouse=True)
def stack(swarm: Swarm, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Gives the lists something to show."""
    file = tmp_path_factory.mktemp("tour") / "compose.yml"
    file.write_text(f"""
        services:
          {SERVICE.removeprefix("tour_")}:
            image: busybox:local
            command: sleep 9999
            stop_signal: SIGKILL
            configs: [settings]
        configs:
          settings: {{content: text}}
    """)
    swarm.cli("stack", "deploy", "-c", file, "tour")
    yield
    swarm.cli("stack", "rm", "tour")


def links(page: Page) -> Locator:
    return page.locator("nav[aria-label=Main] a")


def expect_loaded(page: Page, title: str) -> None:
    expect(page.get_by_role("heading", level=1)).to_contain_text(title)
    expect(page.locator(".spinner")).to_have_count(0)
    expect(page.locator("[role=alert]:not([aria-label=Problems] *)")).to_have_text([])


def tour(page: Page, titles: set[str]) -> Iterator[None]:
    """Check that the navigation has exactly these links, and stop at the page of each."""
    page.goto("/")
    expect_loaded(page, "Cluster")
    assert {text.rstrip("0123456789") for text in links(page).all_text_contents()} == titles  # less a count of problems
    for title in sorted(titles):
        if page.viewport_size == PHONE:
            page.get_by_role("button", name="Menu").click()
        links(page).filter(has_text=title).click()
        expect_loaded(page, title)
        yield


def test_every_page_is_accessible(page: Page) -> None:
    for _ in tour(page, FOR_ADMINS):
        assert_accessible(page)
        assert_fits(page)


@pytest.mark.parametrize(
    ("role", "namespace", "titles"),
    [
        pytest.param("admin", "", FOR_ADMINS, marks=pytest.mark.soak),
        pytest.param("viewer", "", FOR_VIEWERS, marks=pytest.mark.soak),
        ("deployer", "tour", FOR_VIEWERS | {"Deploy", "Settings"}),
    ],
    ids=["admin", "viewer", "deployer"],
)
def test_every_page_of_a_role_loads_and_fits_a_phone(visit: Visit, role: str, namespace: str, titles: set[str]) -> None:
    page = visit(role, namespace, viewport=PHONE)
    for _ in tour(page, titles):
        assert_fits(page)


def test_deep_links_search_and_the_back_button(page: Page) -> None:
    page.goto("/nodes/n2")
    expect_loaded(page, "n2")
    page.keyboard.press("/")
    expect(page.get_by_role("combobox", name="Search")).to_be_focused()
    page.keyboard.type("wider")
    expect(page.get_by_role("option", selected=True, name=SERVICE)).to_be_visible()
    assert_accessible(page)
    page.keyboard.press("Enter")
    expect_loaded(page, SERVICE)
    expect(page).to_have_url(f"/services/{SERVICE}")
    page.go_back()
    expect_loaded(page, "n2")
    page.go_forward()
    page.set_viewport_size(PHONE)
    page.reload()
    expect_loaded(page, SERVICE)
    assert_fits(page)


def test_a_low_window_still_shows_the_connection(page: Page) -> None:
    page.set_viewport_size({"width": 1280, "height": 600})
    page.goto("/")
    expect(page.get_by_text("Live from")).to_be_in_viewport()
    page.get_by_role("link", name="Audit", exact=True).click()
    expect(page).to_have_url("/audit")


def test_an_unknown_address_leads_back_to_the_cluster(page: Page) -> None:
    page.goto("/no/such/page")
    page.get_by_role("link", name="Show the cluster").click()
    expect(page).to_have_title(re.compile("^Cluster"))


def test_the_first_page_is_small(page: Page) -> None:
    page.goto("/")
    expect_loaded(page, "Cluster")
    sizes = page.evaluate("""async () => {
        await document.fonts.ready;
        const files = performance.getEntries().filter((entry) => entry.encodedBodySize);
        return Object.fromEntries(files.map((file) => [file.name, file.encodedBodySize]));
    }""")
    assert any(name.endswith(".js") for name in sizes)
    assert sum(sizes.values()) < MOST_FIRST_PAGE_BYTES, sizes

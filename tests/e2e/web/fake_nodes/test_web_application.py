"""Pauses of routes, previews of branches, and the notice of a newer image."""

from pathlib import Path

from playwright.sync_api import expect
from swarm_api.kinds import ROUTE_PAUSE, STACK_FOLLOW

from tests.e2e.web.checks import assert_accessible
from tests.e2e.web.test_stacks import button, confirm
from tests.unit.cli import test_previews
from tests.unit.cli.images import test_newer_images
from tests.unit.manager.follows.followed import URL

pre, shop = test_previews.pre, test_newer_images.shop

ROUTED = "services: {web: {image: web, x-routes: [{host: shop.test, port: 80}]}}"


def test_a_pause_has_its_page_and_addresses_until_it_is_resumed(page, cluster, swarm, tmp_path, monkeypatch):
    def stored():
        (rule,) = cluster.get(ROUTE_PAUSE, "shop").spec.rules
        return rule.page, list(rule.allowed_addresses)

    main, dialog = page.get_by_role("main"), page.get_by_role("dialog")
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text(ROUTED)
    Path("soon.html").write_text("<h1>Back soon</h1>")
    assert swarm("stack", "deploy", "-d", "-c", "compose.yaml", "shop").code == 0
    page.goto("/stacks/shop")
    button(page, "Pause routes").click()
    dialog.get_by_label("Page", exact=True).set_input_files("soon.html")
    dialog.get_by_label("Addresses").fill("203.0.113.7, 10.0.0.0/8")
    confirm(page, "Pause")
    expect(main).to_contain_text("shop is pausedVisitors get 503, except from 203.0.113.7, 10.0.0.0/8.")
    assert stored() == (b"<h1>Back soon</h1>", ["203.0.113.7", "10.0.0.0/8"])

    button(page, "Pause routes").click()
    expect(dialog).to_contain_text("shop is paused already")
    expect(dialog.get_by_label("Addresses")).to_have_value("203.0.113.7, 10.0.0.0/8")
    dialog.get_by_label("Stack or host").select_option("shop.test")
    expect(dialog).not_to_contain_text("already")

    page.goto("/routes")
    expect(main).to_contain_text("shop is paused")
    page.goto("/")
    button(page, "Resume routes").click()
    confirm(page, "Resume")
    expect(main).not_to_contain_text("is paused")
    assert cluster.snapshot.named(ROUTE_PAUSE, "shop") is None


def test_a_refused_filter_of_the_access_log_shows_only_its_sentence(page, swarm, tmp_path):
    main = page.get_by_role("main")
    (tmp_path / "compose.yaml").write_text(ROUTED)
    assert swarm("stack", "deploy", "-d", "-c", str(tmp_path / "compose.yaml"), "shop").code == 0
    page.goto("/stacks/shop")
    page.get_by_role("link", name="shop.test", exact=True).click()
    page.get_by_role("link", name="Access log").click()
    page.get_by_label("Status", exact=True).fill("teapot")
    button(page, "Filter").click()
    expect(main).to_contain_text("teapot")
    expect(main).not_to_contain_text("Interrupted")
    expect(main).not_to_contain_text("No log lines")


def test_previews_are_listed_and_go_with_their_branches(page, pre, cluster):
    dialog, previews = page.get_by_role("dialog"), page.get_by_role("table", name="Previews")
    pre.branches.add("preview/b")
    page.goto("/deploy")
    button(page, "Follow a repository").click()
    for label, text in {
        "Stack": "pre",
        "Repository": URL,
        "Branch": "preview/*",
        "Most previews at a time": "1",
    }.items():
        dialog.get_by_label(label, exact=True).fill(text)
    dialog.locator("button[type=submit]").click()
    expect(previews.get_by_role("row").filter(has_text="preview/a")).to_contain_text("pre-acurrent")
    expect(previews.get_by_role("row").filter(has_text="preview/b")).to_contain_text("limit of 1")
    assert_accessible(page)

    pre.branches.remove("preview/a")
    button(page, "Check now").click()
    expect(previews).not_to_contain_text("preview/a")
    assert cluster.snapshot.named(STACK_FOLLOW, "pre-a") is None
    button(page, "Check now").click()
    previews.get_by_role("link", name="pre-b").click()
    expect(page.get_by_role("main")).to_contain_text("Preview ofpre")


def test_a_newer_image_is_shown_until_it_is_deployed(page, shop):
    main, notice = page.get_by_role("main"), f"The registry has a newer {shop.image}"
    shop.publish(amd64=2)
    page.goto("/images")
    button(page, "Check for newer").click()
    expect(page.locator(".toasts")).to_contain_text("Checked 2 services, and found a newer image for 2.")
    expect(main).to_contain_text(notice)
    page.goto("/")
    expect(main).to_contain_text("The registry has a newer image for 2 servicesshop_jobsshop_web")
    for address in ("/services/shop_web", "/stacks/shop"):
        page.goto(address)
        expect(main).to_contain_text(notice)
    shop.run("up --pull always")
    expect(main).not_to_contain_text(notice)

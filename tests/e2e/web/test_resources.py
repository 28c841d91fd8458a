"""The pages of volumes, networks, images, secrets and configs, and the readings of nodes and tasks."""

import base64
import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect

from testbed.swarm import Swarm
from tests.e2e.web.checks import PHONE, assert_accessible, assert_fits
from tests.e2e.web.conftest import Visit

pytestmark = pytest.mark.soak

MARKUP = "<script>alert(1)</script>"
PREPARATION = f"""
swarm-cli network create depot_net
printf first | swarm-cli secret create --label team=depot depot_key -
printf '\\357\\273\\277{MARKUP}\\r\\n' | swarm-cli config create depot_settings -
swarm-cli service create --name depot_db --network depot_net --secret depot_key --limit-memory 32M \\
  --mount type=volume,source=depot_data,target=/data --stop-grace-period 0s --update-monitor 1ms \\
  busybox:local sh -c 'cat /run/secrets/depot_key >> /data/keys; exec sleep 9999'
"""


@pytest.fixture(scope="module", autouse=True)
def _depot(swarm: Swarm) -> Iterator[None]:
    swarm.hosts[0].run(["sh", "-ec", PREPARATION])
    yield
    made = {"service": "db", "network": "net", "secret": "key", "config": "settings", "volume": "data"}
    for noun, name in made.items():
        swarm.cli(noun, "rm", f"depot_{name}", check=False)


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def open_dialog(page: Page, name: str) -> Locator:
    button(page, name).click()
    return page.get_by_role("dialog")


def row(page: Page, text: str) -> Locator:
    return page.get_by_role("row").filter(has_text=text)


def written_keys(swarm: Swarm) -> str:
    return swarm.cli("exec", "depot_db", "cat", "/data/keys", check=False).stdout


def test_a_viewer_on_a_phone_sees_who_uses_what_and_no_action(visit: Visit) -> None:
    page = visit("viewer", viewport=PHONE)
    for section, name in (("volumes", "depot_data"), ("networks", "depot_net"), ("images", "busybox:local")):
        page.goto(f"/{section}?filter=depot_db")
        page.get_by_role("link", name=name).click()
        expect(page.get_by_role("definition").get_by_role("link", name="depot_db")).to_be_visible()
        expect(page.get_by_role("button", name=re.compile("Remove|Delete|Move"))).to_have_count(0)
        assert_fits(page)


def test_a_network_is_created_after_a_mistake_and_removed(page: Page) -> None:
    page.goto("/networks")
    dialog = open_dialog(page, "New network")
    dialog.get_by_label("Name").fill("depot_back")
    dialog.get_by_label("Subnet").fill("nonsense")
    button(dialog, "Create network").click()
    expect(dialog.get_by_role("alert")).to_contain_text("nonsense")
    dialog.get_by_label("Subnet").fill("")
    dialog.get_by_label("Internal").check()
    button(dialog, "Create network").click()
    expect(page.get_by_text("internal", exact=True)).to_be_visible()
    button(open_dialog(page, "Remove"), "Remove network").click()
    expect(row(page, "depot_net")).to_be_visible()
    expect(row(page, "depot_back").filter(has_not_text="being removed")).to_have_count(0)


def test_an_edit_of_a_config_keeps_its_byte_order_mark_and_line_ends(page: Page, swarm: Swarm) -> None:
    page.goto("/configs/depot_settings")
    expect(page.locator("pre")).to_contain_text(MARKUP)
    content = open_dialog(page, "Edit").get_by_label("Content")
    content.fill(content.input_value() + "size = 2\n")
    button(page, "Save").click()
    expect(page.locator("pre")).to_contain_text("size = 2")
    (config,) = swarm.ask("config", "ls", "--filter", "name=depot_settings")["configs"]
    assert base64.b64decode(config["spec"]["data"]).decode() == f"\ufeff{MARKUP}\r\nsize = 2\r\n"


def test_a_config_is_made_of_a_binary_file_and_removed(page: Page) -> None:
    page.goto("/configs")
    dialog = open_dialog(page, "New config")
    dialog.get_by_label("Name").fill("depot_blob")
    dialog.locator("[type=file]").set_input_files({"name": "blob", "mimeType": "image/png", "buffer": b"\xff\0\r"})
    button(dialog, "Create config").click()
    with page.expect_download() as download:
        button(page, "Download").click()
    assert download.value.path().read_bytes() == b"\xff\0\r"
    button(open_dialog(page, "Remove"), "Remove config").click()
    expect(row(page, "depot_settings")).to_be_visible()
    expect(row(page, "depot_blob")).to_have_count(0)


def test_an_image_is_removed_after_a_preview(page: Page, swarm: Swarm) -> None:
    worker = swarm.hosts[3]
    worker.run(["sh", "-c", "tar -cC /etc hostname | docker import - depot/old:1"])
    page.goto("/images")
    dialog = open_dialog(page, "Prune")
    dialog.get_by_label("by hand").check()
    expect(dialog.get_by_role("row", name="depot/old:1 n4")).to_be_visible()
    expect(dialog).not_to_contain_text("busybox")
    button(dialog, "Cancel").click()
    page.goto("/images/depot%2Fold%3A1")
    button(open_dialog(page, "Remove"), "Remove 1 image").click()
    expect(page.get_by_text("Removed 1 image.")).to_be_visible()
    assert not worker.run(["docker", "images", "-q", "depot/old"]).stdout


def test_nodes_have_a_load_and_a_service_has_charts_also_on_a_follower(visit: Visit, swarm: Swarm) -> None:
    leader = swarm.leader()
    page = visit("viewer", host=next(host for host in swarm.managers if host is not leader))
    page.goto("/")
    expect(page.get_by_title(re.compile(r"^[\d.]+ of \d+ cores?$"))).to_have_count(len(swarm.hosts))
    page.goto("/services/depot_db")
    expect(page.get_by_role("img", name=re.compile(r"Memory over time: .* peak [\d.]+ [KM]iB"))).to_be_visible()
    expect(page.get_by_text("Limit 32 MiB")).to_be_visible()


def test_a_new_version_of_a_secret_reaches_its_task_and_is_never_shown(page: Page, swarm: Swarm) -> None:
    page.goto("/secrets/depot_key")
    dialog = open_dialog(page, "New version")
    expect(dialog.get_by_role("link", name="depot_db")).to_be_visible()
    expect(dialog.get_by_label("Content")).to_be_empty()
    dialog.get_by_label("Content").fill("s3cond")
    button(dialog, "Save").click()
    expect(page.get_by_role("table", name="Earlier versions")).to_be_visible()
    expect(page.get_by_text("team=depot")).to_be_visible()
    expect(dialog).to_have_count(0)
    assert "s3cond" not in page.content()
    swarm.wait(lambda: written_keys(swarm).endswith("s3cond"), "the new secret in the task", 60)


def test_a_volume_moves_with_its_files_and_is_deleted_only_by_its_name(page: Page, swarm: Swarm) -> None:
    page.goto("/volumes/depot_data")
    copies = page.get_by_role("table", name="Data")
    target = swarm.hosts[2 if copies.get_by_role("link").inner_text() == "n4" else 3]
    choice = open_dialog(page, "Move").get_by_label("To node")
    choice.select_option(label=choice.get_by_role("option", name=target.name).inner_text())
    button(page, "Move volume").click()
    expect(copies).to_contain_text(re.compile(rf"{target.name}present.*\d (Ki)?B"))
    swarm.wait(lambda: written_keys(swarm).startswith("first"), "the task with its files", 60)

    dialog = open_dialog(page, "Delete")
    expect(dialog.get_by_role("alert")).to_contain_text("is used by depot_db.1")
    swarm.cli("service", "rm", "depot_db")
    expect(dialog).to_contain_text(f"All files of depot_data on {target.name} are deleted.")
    expect(button(dialog, "Delete volume")).to_be_disabled()
    assert_accessible(page)
    dialog.get_by_label("Type depot_data to confirm").fill("depot_data")
    button(dialog, "Delete volume").click()
    swarm.wait(lambda: "depot_data" not in target.run(["docker", "volume", "ls"]).stdout, "the deletion", 60)

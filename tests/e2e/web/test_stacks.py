"""The pages of stacks, services and jobs, and the page that deploys."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect

from testbed.swarm import Swarm
from tests.e2e.web.checks import PHONE, assert_accessible, assert_fits
from tests.e2e.web.conftest import Visit

SCRIPT = "<script>console.error('ran')</script>"
KIOSK = f"""\
services:
  web:
    image: busybox:local
    pull_policy: never
    command: sh -c 'echo "first $$PASSWORD $$(cat /run/secrets/key) $$(cat /motd)"; exec sleep 1d'
    environment:
      PASSWORD: ${{PASSWORD:-changeme}}
    secrets: [key]
    volumes: ["./motd.txt:/motd:ro"]
    labels: {{note: "{SCRIPT}"}}
    network_mode: none
    stop_grace_period: 0s
    deploy:
      update_config: {{parallelism: 0, monitor: 100ms}}
      rollback_config: {{parallelism: 0, monitor: 100ms}}
  report:
    image: busybox:local
    pull_policy: never
    network_mode: none
    command: echo the report is ready
    deploy: {{mode: replicated-job, x-schedule: "0 0 29 2 *"}}
jobs:
  migrate:
    image: busybox:local
    pull_policy: never
    network_mode: none
    command: echo the tables are new
    triggers: {{manual: true}}
secrets:
  key: {{file: key.txt}}
"""
PASTED = """\
services:
  db:
    image: busybox:${TAG}
    ports: [eighty]
    pull_policy: never
    command: sleep 1d
    stop_grace_period: 0s
    volumes: ["data:/data"]
volumes: {data: {}, other: {}}
"""
_DROP = """([name, text]) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([text], name));
    const drop = new DragEvent("drop", { dataTransfer, bubbles: true, cancelable: true });
    document.querySelector(".cm-content").dispatchEvent(drop);
}"""


@pytest.fixture(scope="module")
def kiosk(swarm: Swarm) -> Iterator[None]:
    """Deploy a stack with swarm-cli, from a folder that is gone afterwards."""
    host = swarm.managers[0]
    folder = host.run(["mktemp", "-d"]).stdout.strip()
    for name, text in {"compose.yaml": KIOSK, ".env": "PASSWORD=hunter2", "key.txt": "k3y", "motd.txt": "hi"}.items():
        host.run(["sh", "-c", 'printf %s "$1" > "$0"', f"{folder}/{name}", text])
    swarm.cli("stack", "deploy", "kiosk", "-c", f"{folder}/compose.yaml", host=host)
    host.run(["rm", "-r", folder])
    yield
    swarm.cli("stack", "rm", "kiosk")


@pytest.fixture
def next_image(swarm: Swarm) -> Iterator[str]:
    name = "kiosk:next"
    for host in swarm.hosts:
        host.run(["docker", "tag", "busybox:local", name])
    yield name
    for host in swarm.hosts:
        host.run(["docker", "rmi", name])


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def confirm(page: Page, action: str) -> None:
    button(page.get_by_role("dialog"), action).click()
    expect(page.get_by_role("dialog")).to_have_count(0)


def open_tab(page: Page, name: str) -> None:
    page.get_by_role("navigation", name="Views").get_by_role("link", name=name).click()


def type_file(page: Page, text: str) -> None:
    page.get_by_role("textbox", name="compose.yaml").press("Control+a")
    page.keyboard.insert_text(text)


def test_a_file_is_corrected_at_its_line_planned_deployed_and_removed(page: Page, swarm: Swarm) -> None:
    main, fixed = page.get_by_role("main"), PASTED.replace("eighty", "18480:80")
    page.goto("/deploy")
    page.get_by_label("Stack name").fill("pasted")
    type_file(page, PASTED)
    from_windows = "TAG=local\r\n".encode("utf-16")
    page.locator("input[type=file]").set_input_files({"name": ".env", "mimeType": "", "buffer": from_windows})
    button(page, ".env").click()
    expect(page.get_by_role("textbox", name=".env")).to_contain_text("TAG=local")
    page.get_by_role("link", name="Stacks", exact=True).click()
    page.go_back()
    button(page, "Plan").click()
    expect(main.get_by_role("alert")).to_contain_text("compose.yaml:4")
    expect(page.locator(".cm-lintRange-error")).to_have_text("ports: [eighty]")
    assert_accessible(page)

    page.evaluate(_DROP, ["docker-compose.yml", "\ufeff" + fixed.replace("\n", "\r\n")])
    expect(page.get_by_role("textbox", name="compose.yaml")).not_to_contain_text("eighty")
    button(page, "Plan").click()
    expect(main).to_contain_text("create service pasted_db starts 1 task")
    assert "pasted" not in swarm.cli("stack", "ls").stdout
    button(page, "Deploy").click()
    expect(main).to_contain_text("pasted is deployed")
    expect(main.get_by_role("link", name="18480:80")).to_have_attribute("href", re.compile(r"^http://.+:18480/"))

    type_file(page, fixed.replace("data:/data", "other:/data"))
    button(page, "Plan").click()
    expect(button(page, "Deploy")).to_be_disabled()
    page.get_by_label("Allow these changes of mounts").check()
    expect(button(page, "Deploy")).to_be_enabled()
    type_file(page, fixed)
    expect(button(page, "Deploy")).to_have_count(0)

    page.get_by_role("link", name="Stacks", exact=True).click()
    page.get_by_role("link", name="pasted", exact=True).click()
    button(page, "Remove").click()
    expect(page.get_by_role("dialog")).to_contain_text(re.compile("remove service pasted_db.*volumes are kept"))
    page.get_by_label("Also delete its volumes").check()
    expect(page.get_by_role("dialog")).to_contain_text("The data in pasted_data are deleted")
    page.get_by_label("Type pasted to confirm").fill("pasted")
    confirm(page, "Remove stack")
    swarm.wait(lambda: "pasted_data" not in swarm.cli("volume", "ls").stdout, "the volume's deletion", 60)


def test_a_failed_deploy_shows_the_last_lines(page: Page, swarm: Swarm) -> None:
    command = "[sh, -c, 'echo no such column; seq 12; exit 1']"
    page.set_viewport_size(PHONE)
    page.goto("/deploy")
    page.get_by_label("Stack name").fill("failing")
    type_file(
        page, f"services: {{sql: {{image: 'busybox:local', pull_policy: never, restart: 'no', command: {command}}}}}"
    )
    button(page, "Plan").click()
    button(page, "Deploy").click()
    try:
        expect(page.get_by_role("link", name="Last lines of failing_sql.1")).to_be_visible()
        expect(page.locator(".code-block").last).to_contain_text("no such column 1 2 3")
        assert_fits(page)
        assert swarm.cli("stack", "logs", "failing", "--no-prefix", "--grep", "^1.$").stdout == "10\n11\n12\n"
    finally:
        swarm.cli("stack", "rm", "failing")


@pytest.mark.usefixtures("kiosk")
def test_a_stack_of_the_cli_is_edited_without_its_folder_and_rolled_back(page: Page) -> None:
    main = page.get_by_role("main")
    page.goto("/stacks/kiosk")
    main.get_by_role("link", name="Edit").click()
    button(page, "Plan").click()
    expect(main).to_contain_text("No service, network, secret or config changes.")
    type_file(page, KIOSK.replace("first", "second"))
    button(page, "Plan").click()
    button(page, "Deploy").click()
    main.get_by_role("link", name="Open the stack").click()
    open_tab(page, "Logs")
    expect(main).to_contain_text("second hunter2 k3y hi")

    open_tab(page, "History")
    expect(main.get_by_role("definition")).to_have_text(re.compile(r"- .*first.*\+ .*second"))
    button(main.locator(".page-head"), "Roll back the stack").click()
    button(page.get_by_role("dialog", name="back to revision 1"), "Cancel").click()
    button(main, "Return to revision 1").click()
    expect(page.get_by_role("dialog").get_by_role("definition")).to_have_text(re.compile(r"- .*second.*\+ .*first"))
    assert_accessible(page)
    confirm(page, "Roll back")
    expect(main).to_contain_text("rollback to 1")
    expect(main).not_to_contain_text("Rolling back")


@pytest.mark.usefixtures("kiosk")
def test_a_service_is_scaled_tried_on_a_canary_and_rolled_back(page: Page, swarm: Swarm, next_image: str) -> None:
    def wait_for_images(*images: str) -> None:
        def running() -> list[str]:
            tasks = (task for task in swarm.tasks("kiosk") if task["status"]["state"] == "running")
            return sorted(task["spec"]["container"]["image"] for task in tasks)

        swarm.wait(lambda: running() == sorted(images), f"tasks of {images}", 60)

    page.goto("/services/kiosk_web")
    button(page, "Scale").click()
    page.get_by_label("Replicas").fill("2")
    confirm(page, "Scale")
    expect(page.get_by_role("main")).to_contain_text("2/2 running")
    wait_for_images("busybox:local", "busybox:local")

    button(page, "Change image").click()
    page.get_by_label("Image", exact=True).fill(next_image)
    page.get_by_label("Canary tasks").fill("1")
    confirm(page, "Update")
    expect(button(page, "Promote")).to_be_visible()
    wait_for_images("busybox:local", next_image)
    button(page, "Promote").click()
    wait_for_images(next_image, next_image)

    open_tab(page, "History")
    page.locator("section", has_text="deploy.replicas").get_by_role("button", name="Return to version").click()
    expect(page.get_by_role("dialog")).to_contain_text(f"- {next_image}+ busybox:local")
    confirm(page, "Roll back")
    wait_for_images("busybox:local", "busybox:local")


@pytest.mark.usefixtures("kiosk")
def test_a_job_is_run_and_suspended_and_its_run_has_a_log(page: Page) -> None:
    page.goto("/jobs")
    job = page.get_by_role("row").filter(has_text="kiosk_report")
    button(job, "Run now").click()
    confirm(page, "Run now")
    expect(job).to_contain_text("completed")
    button(job, "Suspend").click()
    button(job, "Resume").click()
    job.get_by_role("link", name="kiosk_report").click()
    page.get_by_role("table", name="Runs").get_by_role("link").click()
    expect(page.locator(".log-view")).to_contain_text("the report is ready")


@pytest.mark.usefixtures("kiosk")
def test_a_manual_job_is_listed_and_run(page: Page, swarm: Swarm) -> None:
    history = swarm.cli("service", "history", "--format", "json", "kiosk_migrate").stdout
    page.goto("/jobs")
    job = page.get_by_role("row").filter(has_text="kiosk_migrate")
    expect(job).to_contain_text("manual")
    expect(button(job, "Suspend")).to_have_count(0)
    button(job, "Run now").click()
    confirm(page, "Run now")
    expect(job).to_contain_text("completed")
    job.get_by_role("link", name="kiosk_migrate").click()
    page.get_by_role("table", name="Runs").get_by_role("link").click()
    expect(page.locator(".log-view")).to_contain_text("the tables are new")
    assert swarm.cli("service", "history", "--format", "json", "kiosk_migrate").stdout == history


@pytest.mark.usefixtures("kiosk")
def test_a_viewer_sees_labels_as_text_and_no_button_that_changes_anything(visit: Visit) -> None:
    page = visit("viewer", viewport=PHONE)
    main = page.get_by_role("main")
    changes = re.compile(
        "^(Scale|Restart|Stop|Remove|Edit|Change image|Roll back.*|Return to.*|Run now|Suspend|Plan|Deploy.*)$"
    )
    for address, text in (
        ("/deploy", "Your roles do not allow"),
        ("/jobs", "kiosk_report"),
        ("/stacks/kiosk/history?revision=1", SCRIPT),
        ("/stacks/kiosk/file", "Only those who may update the stack"),
        ("/services/kiosk_web", f"note={SCRIPT}"),
    ):
        page.goto(address)
        expect(main).to_contain_text(text)
        expect(main.locator(".button").filter(has_text=changes)).to_have_count(0)
        assert_fits(page)
    assert_accessible(page)


LEDGER = """\
x-common: &common {image: "busybox:local", pull_policy: never, network_mode: none, stop_grace_period: 0s}
services:
  migrate: {<<: *common, command: "true", restart: "no"}
  db:
    <<: *common
    command: sleep 1d
    volumes: ["data:/data"]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: {}}
"""


def test_a_migrated_database_counts_as_whole_and_warns_before_a_scale(page, swarm):
    swarm.managers[0].run(["sh", "-c", 'printf %s "$0" | swarm-cli stack deploy -c - ledger', LEDGER])
    try:
        page.goto("/stacks/ledger")
        expect(page.get_by_role("main")).to_contain_text("1/1 tasks running")
        page.goto("/services/ledger_db")
        button(page, "Scale").click()
        page.get_by_label("Replicas").fill("2")
        expect(page.get_by_role("dialog")).to_contain_text("run on one node, because they share the volume")
        expect(button(page.get_by_role("dialog"), "Scale")).to_be_enabled()
    finally:
        swarm.cli("down", "-v", "-p", "ledger")

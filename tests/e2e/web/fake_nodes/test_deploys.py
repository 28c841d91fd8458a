"""What an edit on the page keeps, and what the page says of a deploy."""

from pathlib import Path

import pytest
from playwright.sync_api import expect
from swarm_api.kinds import CONFIG, SECRET, STACK
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_REJECTED
from swarm_manager.leader.revision_judge import with_outcome

from tests.e2e.web.fake_nodes.steps import deploy
from tests.e2e.web.test_stacks import button, confirm, type_file
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.soak

FILE = "name: shop\nservices:\n  web: {image: 'web:%s', restart: always}\n"
WITH_DATA = """\
name: shop
services:
  web: {image: 'web:%s', configs: [site], secrets: [key]}
configs: {site: {content: first}}
secrets: {key: {file: key.txt}}
"""
LATER_DEPLOY = "shop has been deployed again since you began"


@pytest.fixture
def up(cluster, swarm, tmp_path, monkeypatch):
    """Deploys a file from the command line, and records the outcome as the leader would."""
    monkeypatch.chdir(tmp_path)
    Path("key.txt").write_text("first")

    def run(text):
        Path("compose.yaml").write_text(text)
        done = swarm("stack", "deploy", "-d", "-c", "compose.yaml", "shop")
        assert done.code == 0, done.err
        record_outcome(cluster)

    return run


def record_outcome(cluster):
    if judged := with_outcome(cluster.snapshot, cluster.get(STACK, "shop"), cluster.core.now_ns):
        cluster.put(judged)


def test_a_later_deploy_is_noticed_after_ones_own_and_ones_own_is_not(page, up):
    main = page.get_by_role("main")
    up(FILE % 1)
    page.goto("/deploy?stack=shop")
    deploy(page, FILE % 2)
    type_file(page, FILE % 3)
    page.get_by_role("link", name="Nodes", exact=True).click()
    page.go_back()
    button(page, "Plan").click()
    expect(button(page, "Deploy")).to_be_visible()
    expect(main).not_to_contain_text(LATER_DEPLOY)

    button(page, "Deploy").click()
    expect(main).to_contain_text("shop is deployed")
    up(FILE % 3 + "  cache: {image: cache}\n")
    expect(main).to_contain_text(LATER_DEPLOY)
    button(page, "Load the new file").click()
    confirm(page, "Discard")
    expect(page.get_by_role("textbox", name="compose.yaml")).to_contain_text("cache")
    expect(main).not_to_contain_text(LATER_DEPLOY)


def test_a_pasted_file_names_its_stack_which_is_watched_after_its_deploy(page, up):
    page.goto("/deploy")
    deploy(page, FILE % 1)
    expect(page.get_by_label("Stack name")).to_have_value("shop")
    up(FILE % 2)
    expect(page.get_by_role("main")).to_contain_text(LATER_DEPLOY)

    page.get_by_label("Stack name").fill("mine")
    type_file(page, FILE.replace("shop", "other") % 1)
    expect(page.get_by_role("textbox", name="compose.yaml")).to_contain_text("other")
    expect(page.get_by_label("Stack name")).to_have_value("mine")


def test_data_that_were_changed_by_hand_outlast_an_edit_and_a_rollback(page, up, cluster, swarm):
    def data():
        return cluster.get(SECRET, "shop_key").spec.data, cluster.get(CONFIG, "shop_site").spec.data

    up(WITH_DATA % 1)
    Path("new.txt").write_text("by hand")
    assert swarm("secret", "update", "shop_key", "new.txt").code == 0
    assert swarm("config", "update", "shop_site", "new.txt").code == 0
    page.goto("/deploy?stack=shop")
    deploy(page, WITH_DATA % 2)
    assert data() == (b"by hand", b"by hand")

    page.goto("/stacks/shop/history")
    button(page, "Return to revision 1").click()
    expect(page.get_by_role("dialog")).to_contain_text("The secret shop_key was changed by hand")
    confirm(page, "Roll back")
    assert data() == (b"by hand", b"by hand")

    page.goto("/deploy?stack=shop")
    deploy(page, WITH_DATA.replace("first", "edited") % 1)
    assert data() == (b"by hand", b"edited")


def test_the_start_of_a_stack_resumes_only_the_schedules_that_its_stop_has_suspended(page, up, cluster):
    def suspended():
        return [job for job in ("mail", "tidy", "idle") if cluster.service(f"shop_{job}").spec.schedule.suspended]

    job = "  %s: {image: job, deploy: {mode: replicated-job, x-schedule: {expression: '0 0 1 1 *', suspend: %s}}}\n"
    up(FILE % 1 + job % ("mail", "false") + job % ("tidy", "false") + job % ("idle", "true"))
    page.goto("/jobs")
    row = page.get_by_role("row").filter(has_text="shop_mail")
    button(row, "Suspend").click()
    expect(button(row, "Resume")).to_be_visible()
    page.goto("/stacks/shop")
    button(page, "Stop").click()
    confirm(page, "Stop")
    assert suspended() == ["mail", "tidy", "idle"]

    button(page, "Start").click()
    expect(page.locator(".toasts")).to_contain_text("stay suspended until you resume them by name")
    assert suspended() == ["mail", "idle"]
    assert cluster.running("shop_web")


def test_progress_follows_a_rollback(page, up, cluster):
    main = page.get_by_role("main")
    cluster.end_image("web:bad", TASK_STATE_FAILED)
    up(FILE % 1)
    page.goto("/deploy?stack=shop")
    deploy(page, FILE % "bad")
    expect(main).to_contain_text("Not all of shop runs as it was deployed")
    button(main, "Roll back the stack").click()
    confirm(page, "Roll back")
    expect(main).to_contain_text("shop was rolled back, and runs")
    expect(main).not_to_contain_text("tasks failed")


def test_a_release_that_begins_to_crash_after_its_deploy_fails_it_and_offers_the_rollback(page, up, cluster):
    main = page.get_by_role("main")
    up(FILE % 1)
    page.goto("/deploy?stack=shop")
    deploy(page, FILE % 2)
    expect(main).to_contain_text("shop is deployed")
    record_outcome(cluster)
    for _ in range(3):
        cluster.run(25)
        on_loop(cluster.core.end_task, *cluster.running("shop_web"))
    cluster.run(5)
    expect(main).to_contain_text("Not all of shop runs as it was deployed")

    page.goto("/")
    button(page.get_by_role("region", name="Problems"), "Roll back the stack").click()
    confirm(page, "Roll back")
    assert [task.spec.container.image for task in cluster.running("shop_web")] == ["web:1"]


@pytest.mark.parametrize(("lifetime_s", "is_blamed"), [(25, True), (1000, False)])
def test_a_crash_without_a_restart_offers_the_rollback_soon_after_a_deploy(page, up, cluster, lifetime_s, is_blamed):
    problems = page.get_by_role("region", name="Problems")
    for tag in (1, 2):
        up(FILE.replace("always", "'no'") % tag)
    cluster.run(lifetime_s)
    record_outcome(cluster)
    on_loop(cluster.core.end_task, *cluster.running("shop_web"))
    cluster.run(5)
    page.goto("/")
    expect(problems).to_contain_text("has failed")
    expect(button(problems, "Roll back the stack")).to_have_count(int(is_blamed))
    if is_blamed:
        button(problems, "Roll back the stack").click()
        confirm(page, "Roll back")
        assert [task.spec.container.image for task in cluster.running("shop_web")] == ["web:1"]


def test_no_rollback_is_advised_while_no_release_has_worked(page, cluster, swarm):
    problems = page.get_by_role("region", name="Problems")
    page.goto("/deploy")
    for tag, title in (("missing", "does not start"), ("absent", "The update of shop_web has failed")):
        cluster.end_image(f"web:{tag}", TASK_STATE_REJECTED)
        deploy(page, FILE % tag)
        expect(problems).to_contain_text(title)
        assert "roll" not in problems.text_content().lower()
        assert "rollback" not in swarm("status").out
    refused = swarm("service", "update", "--image", "web:missing", "shop_web")
    assert "then deploy a corrected version" in " ".join(refused.err.split())
    page.goto("/stacks/shop/history")
    expect(button(page, "Return to revision 1")).to_be_visible()
    expect(button(page, "Roll back the stack")).to_have_count(0)


def test_a_refusal_and_a_warning_name_no_flag(page, up):
    service = "name: shop\nservices:\n  %s: {image: web, %s}\nvolumes: {data: {}}\n"
    routed, with_data = "x-routes: [{host: shop.test, port: 80}]", "volumes: ['data:/data']"
    main = page.get_by_role("main")
    up(service % ("web", f"{routed}, {with_data}"))
    page.goto("/deploy?stack=shop")
    page.get_by_label("Remove the stack's services").uncheck()
    for keys, sentence in ((routed, "is already a route"), (with_data, "the option to remove services")):
        type_file(page, service % ("site", keys))
        button(page, "Plan").click()
        expect(main).to_contain_text(sentence)
        expect(main).not_to_contain_text("--")

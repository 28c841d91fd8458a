"""What the page says of stacks that look alike, have a finished migration, or were rolled back."""

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.soak

STACKS = ("one3x4", "two")
COMPOSE = """
services:
  migrate: {image: "busybox:local", command: "true", restart: "no"}
  web:
    image: busybox:local
    command: sh -c 'echo serving; exec sleep 9999'
    stop_signal: SIGKILL
    depends_on: {migrate: {condition: service_completed_successfully}}
    # After a crash, these leave a task that waits and never runs.
    deploy: {restart_policy: {delay: 60s}, update_config: {failure_action: pause}}
"""


@pytest.fixture(scope="module", autouse=True)
def stacks(swarm, tmp_path_factory):
    file = tmp_path_factory.mktemp("alike") / "compose.yml"
    file.write_text(COMPOSE)
    for name in STACKS:
        swarm.cli("stack", "deploy", "-c", file, name)
    yield
    swarm.cli("stack", "rm", *STACKS)


def test_blocks_name_their_stacks_and_a_migration_counts_as_done(page):
    page.goto("/")
    for name in STACKS:
        expect(page.locator(f"[data-task='{name}_web.1']")).to_have_text(f"{name}_web.1")
    expect(page.locator(".legend")).to_contain_text("two_migrate 1/1 done")
    page.goto("/stacks/two")
    expect(page.get_by_text("1/1 tasks running")).to_be_visible()
    expect(page.get_by_role("row", name="two_migrate complete")).to_contain_text("1/1 done")


def test_the_page_does_not_say_no_problems_after_a_deploy_with_a_wrong_port(page, swarm):
    serve = ("busybox:local", "httpd", "-f")
    swarm.cli("service", "create", "--name", "misled", "--init", "-p", "28080:80", *serve)
    try:
        swarm.cli("service", "update", "--publish-rm", "80", "--publish-add", "28080:81", "misled", check=False)
        page.goto("/")
        expect(page.get_by_text("misled: failed")).to_be_visible()
        expect(page.get_by_text("No problems")).to_be_hidden()
    finally:
        swarm.cli("service", "rm", "misled")


def test_no_line_is_missing_of_a_task_that_never_ran(page, swarm, tmp_path):
    (tmp_path / "bad.yml").write_text(COMPOSE.replace("exec sleep 9999", "exit 1"))
    assert swarm.cli("stack", "deploy", "-c", tmp_path / "bad.yml", "two", check=False).returncode
    swarm.cli("stack", "rollback", "two")
    page.goto("/services/two_web/logs")
    expect(page.get_by_text("serving")).to_have_count(3)
    expect(page.get_by_text("Some lines are missing")).to_be_hidden()

"""A stack follows a real git server, from the page and with swarm-cli. The engines say what runs."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from testbed.git_server import GitServer
from testbed.process import run
from testbed.swarm import Swarm
from tests.e2e.web.checks import assert_accessible

pytestmark = pytest.mark.soak

COMPOSE = """\
services:
  web:
    build: .
    command: sleep 1d
    environment: {GREETING: "${GREETING:?}"}
    network_mode: none
    stop_grace_period: 0s
    deploy:
      update_config: {monitor: 100ms}
"""
DOCKERFILE = "FROM busybox:local\nCOPY release /\n"


@pytest.fixture
def server(swarm: Swarm, tmp_path: Path) -> Iterator[GitServer]:
    """Serve a repository from the worker. Its logins are in the secrets blog_key and blog_token."""
    with GitServer(tmp_path / "git", swarm.hosts[-1]) as started:
        started.be_trusted_by(swarm.managers)
        for name, login in {"blog_key": started.deploy_key, "blog_token": started.token}.items():
            (tmp_path / name).write_text(login)
            swarm.cli("secret", "create", name, tmp_path / name)
        yield started
    swarm.cli("stack", "rm", "blog", check=False)
    swarm.cli("secret", "rm", "blog_key", "blog_token")


def running(swarm: Swarm) -> dict[str, str]:
    """Return the release and the variable that each container of the stack has, by its id."""
    return {
        listed["Id"]: host.run(["docker", "exec", listed["Id"], "sh", "-c", "echo $(cat /release) $GREETING"]).stdout
        for host in swarm.hosts
        for listed in host.engine.containers(label="swarm.service.name=blog_web")
    }


def follow_on_the_page(page: Page, server: GitServer) -> None:
    page.goto("/deploy")
    page.get_by_role("button", name="Follow a repository").click()
    dialog = page.get_by_role("dialog")
    fields = {"Stack": "blog", "Repository": server.ssh_url, "Secret": "blog_key", "Variables": "GREETING=a=b"}
    for label, text in fields.items():
        dialog.get_by_label(label, exact=True).fill(text)
    dialog.get_by_role("button", name="Fetch the host key").click()
    fingerprint = run(["ssh-keygen", "-lf", "-"], stdin=server.host_key).stdout.split()[1]
    expect(dialog).to_contain_text(fingerprint)
    submit = dialog.get_by_role("button", name="Follow and deploy")
    expect(submit).to_be_disabled()
    dialog.get_by_label("These are the server's fingerprints").check()
    submit.click()


def test_a_stack_follows_its_branch_until_a_person_stops_it(swarm: Swarm, server: GitServer, page: Page) -> None:
    first = server.commit({"compose.yaml": COMPOSE, "Dockerfile": DOCKERFILE, "release": "one"}, "Open the blog")
    follow_on_the_page(page, server)
    card = page.locator("section", has=page.get_by_role("heading", name="Repository"))
    expect(card).to_contain_text(f"{first[:7]} Open the blog")
    expect(card.locator(".status")).to_have_text("current")
    containers = running(swarm)
    assert list(containers.values()) == ["one a=b\n"]
    assert_accessible(page)

    # Over HTTPS from here on. Neither that nor a commit that changes nothing restarts anything.
    server.commit({"README": "A blog."}, "Describe the blog")
    swarm.cli("stack", "follow", "blog", server.https_url, "--secret", "blog_token", "-e", "GREETING=a=b")
    expect(card).to_contain_text("Describe the blog")
    assert running(swarm) == containers

    server.delete_branch()
    assert swarm.cli("stack", "sync", "blog", check=False).returncode == 1
    expect(card.locator(".status")).to_have_text("unreachable")
    assert running(swarm) == containers

    server.commit({}, "Bring the branch back")
    server.force_push(first)
    rewritten = server.commit({"release": "two"}, "Rewrite the history")
    card.get_by_role("button", name="Check now").click()
    expect(card).to_contain_text("Rewrite the history")
    expect(card.locator(".status")).to_have_text("current")
    assert list(running(swarm).values()) == ["two a=b\n"]
    assert rewritten[:7] in swarm.cli("stack", "history", "blog").stdout

    swarm.cli("-p", "blog", "stop")
    expect(card.locator(".status")).to_have_text("suspended")
    assert not running(swarm)
    card.get_by_role("button", name="Resume").click()
    page.get_by_role("dialog").get_by_role("button", name="Resume").click()
    swarm.wait_running("blog", 1)

    card.get_by_role("button", name="Stop following").click()
    page.get_by_role("dialog").get_by_role("button", name="Stop following").click()
    expect(card).to_have_count(0)
    assert list(running(swarm).values()) == ["two a=b\n"]


def test_a_push_gets_no_secret_of_another_stack(swarm: Swarm, server: GitServer, tmp_path: Path) -> None:
    (tmp_path / "password").write_text("of the shop")
    swarm.cli("secret", "create", "shop_password", tmp_path / "password")
    server.commit({"compose.yaml": COMPOSE, "Dockerfile": DOCKERFILE, "release": "one"})
    swarm.cli("stack", "follow", "blog", server.https_url, "--secret", "blog_token", "-e", "GREETING=hi")
    greedy = COMPOSE + "    secrets: [shop_password]\nsecrets: {shop_password: {external: true}}\n"
    server.commit({"compose.yaml": greedy, "release": "two"})
    refused = swarm.cli("stack", "sync", "blog", check=False)
    assert refused.returncode == 1
    assert "'swarm-cli stack follow blog --overwrite'" in refused.stderr
    assert list(running(swarm).values()) == ["one hi\n"]

    swarm.cli("stack", "follow", "blog", "--overwrite")
    server.commit({"release": "three"})
    swarm.cli("stack", "sync", "blog")
    assert list(running(swarm).values()) == ["three hi\n"]
    assert swarm.cli("exec", "-T", "blog_web", "cat", "/run/secrets/shop_password").stdout == "of the shop"

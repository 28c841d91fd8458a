"""Login through npm's oidc-provider, which runs on the worker."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect
from swarm_api.spec.oidc import CALLBACK_PATH

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.site import Site
from testbed.swarm import Swarm
from tests.e2e.web.checks import Complaints, assert_accessible
from tests.e2e.web.conftest import Visit
from tests.identity_provider import CLIENT_ID, write_certificate

SCRIPT = Path(__file__).with_name("oidc_provider.mjs")
PORT = 9443
SECRET = "it has: signs + 100%"
USER = "ann@example.com"


@pytest.fixture
def _provider(testbed: Testbed, hosts: list[Host], swarm: Swarm, site: Site, complaints: Complaints) -> Iterator[None]:
    host = hosts[-1]
    certificate, secret = host.folder / "provider.pem", host.folder / "client-secret"
    issuer = f"https://{host.address}:{PORT}"
    origin = f"https://localhost:{testbed.forward([host], PORT)}"  # another site than the page's, as in real life
    complaints.allow(f"request to another origin: {origin}/")
    write_certificate(certificate, host.address)
    redirects = [site.origin(manager) + CALLBACK_PATH for manager in swarm.managers]
    settings = {
        "issuer": issuer,
        "browserOrigin": origin,
        "certificateFile": str(certificate),
        "client": {"client_id": CLIENT_ID, "client_secret": SECRET, "redirect_uris": redirects},
        "groups": {"ann": ["ops"], "eve": ["<b>choir</b>"]},
    }
    secret.write_text(SECRET)
    command = host.exec_argv([shutil.which("node") or "node", SCRIPT, json.dumps(settings)])
    options = f"--issuer {issuer} --client-id {CLIENT_ID} --label Example --role ops=admin".split()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as provider:
        assert "listening\n" in (provider.stdout or ())
        printed = swarm.cli("sso", "set", *options, "--ca-file", certificate, "--client-secret-file", secret).stdout
        assert CALLBACK_PATH in printed
        yield
    swarm.cli("sso", "off", "--yes")
    swarm.cli("user", "rm", USER, check=False)


def log_in(page: Page, account: str) -> None:
    page.get_by_role("button", name="Log in with Example").click()
    page.get_by_label("Account").fill(account)
    page.get_by_role("button", name="Continue").click()


@pytest.mark.usefixtures("_provider")
def test_the_providers_groups_decide_who_gets_in(visit: Visit, swarm: Swarm) -> None:
    leader = swarm.leader()
    page = visit(None, host=next(manager for manager in swarm.managers if manager is not leader))
    swarm.wait(lambda: page.request.get("/auth/session").json()["oidc"], "the provider on the follower", 60)
    page.goto("/users/sso")
    with page.expect_request(f"**{CALLBACK_PATH}?**") as callback:
        log_in(page, "eve")
    expect(page.get_by_role("alert")).to_contain_text("No group of eve@example.com (<b>choir</b>) has access")
    page.context.clear_cookies()
    page.goto(callback.value.url)
    expect(page.get_by_role("alert")).to_contain_text("did not begin in this browser")

    page.goto("/users/sso")
    log_in(page, "ann")
    expect(page.get_by_role("table", name="Mappings")).to_contain_text("ops")
    assert_accessible(page)
    page.goto(f"/users/user/{USER}")
    expect(page.get_by_role("table", name="Sessions and tokens")).to_contain_text("by single sign-on")

    swarm.cli("sso", "set", "--unmap", "ops", "--role", "ops=viewer")
    expect(page.get_by_role("link", name="Audit", exact=True)).to_have_count(0)
    expect(page.get_by_role("link", name="Nodes")).to_be_visible()
    swarm.cli("sso", "off", "--yes")
    expect(page.get_by_role("heading", name="Log in to Raftswarm")).to_be_visible()
    page.goto("/auth/oidc/start")
    expect(page.get_by_role("alert")).to_contain_text("Single sign-on is off")
    expect(page.get_by_role("button", name="Log in with Example")).to_have_count(0)

"""One cluster and one browser for all files of this folder, which run in one process (tests/conftest.py).

    swarm        n1, n2, n3 are managers and workers, n4 is a worker; all have the image busybox:local
    site         the addresses and login links of its page: by default a follower's, which knows less than the leader
    page         a blank tab that is logged in as the admin: `page.goto("/nodes")`
    visit        opens more of them, with other roles
    complaints   what the browser reports; the test fails on all that it does not allow

Each test uses names of its own and removes what it made. Files with "faults" in their name run last.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Generator, Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Error, Page, StorageState, expect

from testbed.browser import chromium
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.site import Site
from testbed.swarm import Swarm
from tests.e2e.conftest import formed
from tests.e2e.web.checks import DESKTOP, Complaints

TIMEOUT_MS = 60_000

Visit = Callable[..., Page]
SessionOf = Callable[[str, str], StorageState]


@pytest.fixture(scope="package")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(4, ["busybox:local"])


@pytest.fixture(scope="package")
def swarm(hosts: list[Host]) -> Swarm:
    return formed(hosts)


@pytest.fixture(scope="package")
def site(testbed: Testbed, swarm: Swarm) -> Site:
    leader = swarm.leader()
    return Site(testbed, swarm, next(host for host in swarm.managers if host.name != leader.name))


@pytest.fixture(scope="package")  # no longer: asyncio tests cannot run while Playwright does
def browser() -> Iterator[Browser]:
    expect.set_options(timeout=TIMEOUT_MS)
    with chromium() as started:
        yield started


@pytest.fixture(scope="package")
def session_of(browser: Browser, site: Site, swarm: Swarm) -> SessionOf:
    """Gives the session of a user who has a role in a namespace, or everywhere. Each user logs in once."""

    @functools.cache
    def log_in(role: str, namespace: str) -> StorageState:
        user = None
        if namespace or role != "admin":
            user = f"{namespace or 'cluster'}-{role}"
            swarm.cli("user", "create", user, "--role", role, *(["--namespace", namespace] if namespace else []))
        with browser.new_context() as context:
            context.set_default_timeout(TIMEOUT_MS)
            page = context.new_page()
            page.goto(site.link(user))
            page.get_by_role("navigation").first.wait_for()
            session = context.storage_state()
        # Cookies hold for every port, but local storage only for one.
        stored = session["origins"][0]["localStorage"]
        session["origins"] = [{"origin": site.origin(host), "localStorage": stored} for host in swarm.managers]
        return session

    return log_in


@pytest.fixture
def complaints(site: Site, swarm: Swarm) -> Complaints:
    return Complaints([site.origin(host) for host in swarm.managers])


@pytest.fixture
def visit(browser: Browser, site: Site, session_of: SessionOf, complaints: Complaints) -> Iterator[Visit]:
    """Opens a blank tab for a manager's page. Without a role it is not logged in. Options go to `new_context`.

    Tests share the sessions. One that ends a session makes its own: `visit(None).goto(site.link(user))`.
    """

    def open_tab(role: str | None = "viewer", namespace: str = "", host: Host | None = None, **options: Any) -> Page:
        session = session_of(role, namespace) if role else None
        defaults = {"base_url": site.origin(host), "viewport": DESKTOP, "reduced_motion": "reduce"}
        context = browser.new_context(storage_state=session, ignore_https_errors=True, **defaults | options)
        contexts.enter_context(context)
        context.set_default_timeout(TIMEOUT_MS)
        complaints.watch(context)
        return context.new_page()

    with contextlib.ExitStack() as contexts:
        yield open_tab
    assert not complaints.unexpected(), "\n".join(complaints.unexpected())


@pytest.fixture
def page(visit: Visit) -> Page:
    return visit("admin")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add what the open pages show to the report of a test that failed."""
    report = yield
    browser = (getattr(item, "funcargs", None) or {}).get("browser")
    if report.failed and report.when == "call" and browser:
        for page in (page for context in browser.contexts for page in context.pages):
            with contextlib.suppress(Error):
                report.sections.append((page.url, page.locator("body").aria_snapshot(timeout=5000)))
    return report

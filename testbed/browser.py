"""The system's Chromium, driven by Playwright. Unlike the rest of the testbed, this needs `scripts/setup test`."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import Browser, sync_playwright

from testbed.errors import RequirementMissing

_PROGRAMS = ("chromium-headless-shell", "google-chrome", "chromium", "chromium-browser")
_FLAGS = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-quic",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",  # it reaches only loopback
    "--ignore-certificate-errors",  # each cluster has its own certificate authority
    "--disable-gpu",
)


@contextmanager
def chromium() -> Iterator[Browser]:
    """Run a headless browser. Until it ends, Playwright's event loop keeps this thread from running any other."""
    program = next(filter(None, map(shutil.which, _PROGRAMS)), None)
    if program is None:
        raise RequirementMissing("Chromium is missing: apt-get install chromium-headless-shell (or run scripts/setup)")
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=program, args=_FLAGS) as browser:
        yield browser

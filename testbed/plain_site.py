"""A site as most compose files have it, without a health check or update settings, and releases of it.

A release is the keys that it changes in the service. One that works answers with its name.
"""

from __future__ import annotations

from typing import Any

Release = dict[str, Any]

MISSING_IMAGE = "127.0.0.1:5999/site:missing"


def shell(script: str) -> Release:
    return {"command": ["sh", "-c", script]}


def good_release(name: str, start_s: int = 0) -> Release:
    """Return a release that listens on port 80 after so many seconds."""
    return shell(f"echo {name} > /index.html; sleep {start_s}; exec httpd -f -h /")


BAD_RELEASES: dict[str, Release] = {
    "never-listens": shell("exec sleep 99999"),
    "only-on-loopback": shell("echo bad > /index.html; exec httpd -f -h / -p 127.0.0.1:80"),
    "crashes-late": shell("sleep 30; exit 1"),
    "lacks-its-image": {"image": MISSING_IMAGE, "pull_policy": "missing"},
    "mistyped-command": {"command": ["htpd", "-f"]},
    "crashes-at-once": shell("exit 1"),
    "listens-and-crashes": shell("echo bad > /index.html; httpd -h /; sleep 2; exit 1"),
    "goes-to-the-background": shell("echo bad > /index.html; httpd -h /"),
}


def service(release: Release, **keys: Any) -> dict[str, Any]:
    """Return a service of a compose file that runs the release."""
    return {"image": "busybox:local", "pull_policy": "never", "init": True} | release | keys

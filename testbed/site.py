"""The web page of a cluster on a testbed, as a browser on this machine reaches it."""

from __future__ import annotations

import json
import secrets
import ssl
import urllib.request

from testbed.cluster import Testbed
from testbed.forward import LOOPBACK
from testbed.host import Host
from testbed.swarm import Swarm

WEB_PORT = 8377


class Site:
    """Gives the addresses and login links of a cluster's page."""

    def __init__(self, testbed: Testbed, swarm: Swarm, usual: Host | None = None) -> None:
        self._usual = usual
        self._testbed = testbed
        self._swarm = swarm

    def origin(self, host: Host | None = None) -> str:
        """Return the address of the page that one manager serves, by default the usual one, else the first."""
        return f"https://{LOOPBACK}:{self._testbed.forward([host or self._usual or self._swarm.managers[0]], WEB_PORT)}"

    def failover_origin(self) -> str:
        """Return an address that leads to the first manager that runs, as a load balancer's would."""
        return f"https://{LOOPBACK}:{self._testbed.forward(self._swarm.managers, WEB_PORT, WEB_PORT)}"

    def link(self, user: str | None = None, host: Host | None = None) -> str:
        """Make a one-time login link to a manager's page, by default for the admin."""
        return self.link_to(self.origin(host), user)

    def link_to(self, origin: str, user: str | None = None) -> str:
        as_user = ["--user", user] if user else []
        return self._swarm.cli("web", "--no-open", "--url", origin, *as_user).stdout.strip()


class Session:
    """Logs in with a link as the page does, without a browser. Requests raise OSError when they fail."""

    def __init__(self, link: str) -> None:
        self._origin, _, secret = link.partition("/login#")
        self._headers = {
            "Origin": self._origin,
            "Content-Type": "application/json",
            "X-Session-Key": secrets.token_hex(32),
        }
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE  # the forward leads only to our own hosts
        self._opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=tls),
            urllib.request.HTTPCookieProcessor(),
        )
        self.fetch("/auth/login", json.dumps({"link": secret}).encode())

    def fetch(self, path: str, body: bytes | None = None) -> str:
        with self._opener.open(urllib.request.Request(self._origin + path, body, self._headers), timeout=60) as answer:
            return str(answer.read().decode())

    def user(self) -> str:
        """Return who is logged in; nothing while no manager can tell."""
        try:
            return str(json.loads(self.fetch("/auth/session"))["user"])
        except OSError:
            return ""

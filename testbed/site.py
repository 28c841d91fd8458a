"""The web page of a cluster on a testbed, as a browser on this machine reaches it."""

from __future__ import annotations

import re
import secrets

from testbed.cluster import Testbed
from testbed.errors import CommandFailed
from testbed.forward import LOOPBACK
from testbed.host import Host
from testbed.swarm import Swarm

WEB_PORT = 8377


class Site:
    """Gives the addresses and login links of a cluster's page."""

    def __init__(self, testbed: Testbed, swarm: Swarm) -> None:
        self._testbed = testbed
        self._swarm = swarm

    def origin(self, host: Host | None = None) -> str:
        """Return the address of the page that one manager serves, by default the first."""
        return f"https://{LOOPBACK}:{self._testbed.forward([host or self._swarm.managers[0]], WEB_PORT)}"

    def failover_origin(self) -> str:
        """Return an address that leads to the first manager that runs, as a load balancer's would."""
        return f"https://{LOOPBACK}:{self._testbed.forward(self._swarm.managers, WEB_PORT, WEB_PORT)}"

    def link(self, user: str | None = None, host: Host | None = None) -> str:
        """Make a one-time login link to a manager's page, by default for the admin."""
        return self.origin(host) + self.login_path(user)

    def login_path(self, user: str | None = None) -> str:
        """Make a one-time login link, and return it without its origin."""
        as_user = []
        if user:
            context = f"web-{secrets.token_hex(4)}"
            self._swarm.cli("context", "create", context, "--user", user)
            as_user = ["--context", context]
        printed = self._swarm.cli(*as_user, "web", "--no-open").stdout
        if not (link := re.search(r"https://[^/\s]+(/\S*)", printed)):
            raise CommandFailed(f"swarm-cli web printed no link but: {printed[:200]!r}")
        return link[1]

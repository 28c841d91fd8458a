"""A mail server on a host, for alerts."""

import sys
from pathlib import Path

from testbed.host import Host
from testbed.process import wait_until

_PORT = 2525


class MailServer:
    """aiosmtpd, which writes what it gets into a file. It ends with its host."""

    def __init__(self, host: Host, folder: Path) -> None:
        self.url = f"smtp+plain://{host.address}:{_PORT}"
        self._host, self._log = host, folder / "mail.log"

    def start(self) -> None:
        """Return when it listens."""
        command = [sys.executable, "-u", "-m", "aiosmtpd", "--nosetuid", "--listen", f"{self._host.address}:{_PORT}"]
        self._host.spawn(command, self._log)
        wait_until(lambda: f":{_PORT}" in self._host.run(["ss", "-ltn"]).stdout, "the mail server's start", 60, 0.2)

    def channel(self) -> list[str]:
        """Return the words of `swarm-cli` that send alerts here."""
        addresses = ["--from=cluster@example.com", "--to=ops@example.com"]
        return ["alert", "channel", "add", "mail", self.url, "--kind=mail", *addresses]

    def received(self) -> str:
        """Return all messages that it has got."""
        return self._log.read_text()

    def count(self, headline: str) -> int:
        """Return how many notices with this first line it has got."""
        return self.received().splitlines().count(headline)

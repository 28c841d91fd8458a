"""The example under docker compose with its defaults, step by step. Each step checks itself against the engines."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

from testbed import clients
from testbed.clients import Docker
from testbed.cluster import Testbed
from testbed.errors import CommandFailed
from testbed.host import Host
from testbed.layout import CHECKOUT
from testbed.swarm import Swarm

_LABEL = "com.docker.compose.project=rnn"
_WAIT_S = 180


class ComposeExample:
    """A copy of examples/rnn in `folder`, and compose on a manager. The hosts need the example's images."""

    def __init__(self, testbed: Testbed, swarm: Swarm, host: Host, folder: Path, major: int) -> None:
        self._testbed, self._swarm = testbed, swarm
        self.compose = Docker(host, clients.compose(major), ("-f", _copy_for_offline_build(folder / "rnn")))
        self._living = list(swarm.hosts)

    def up(self) -> None:
        """Build and start the eight containers."""
        self.compose("up", "--build", "-d")
        self._wait_until_served(8)

    def scale(self) -> None:
        """Add a sixth worker."""
        self.compose("scale", "worker=6")
        self._wait_until_served(9)

    def outlast_power_loss(self) -> None:
        """Lose a node, if possible that of Redis, after `scale`. Then read the logs and take the project down."""
        others = [host for host in self._living if host is not self.compose.host]
        lost = max(others, key=lambda host: (_count(host, "com.docker.compose.service=redis"), _count(host)))
        self._living.remove(lost)
        lost.power_off()
        try:
            self._wait_until_served(9)
            if "Ready to accept connections" not in self.compose("logs"):
                raise CommandFailed("the project's logs lack that of Redis")
            self.compose("down")
            if left := self.compose("ps", "-aq"):
                raise CommandFailed(f"containers are left after `down`: {left}")
        finally:
            self._testbed.power_on(lost)
            self._living.append(lost)
            self._swarm.wait_ready()
        listing = ["docker", "ps", "-aq", f"--filter=label={_LABEL}"]
        self._swarm.wait(lambda: not any(host.run(listing).stdout for host in self._living), "empty engines", _WAIT_S)

    def _wait_until_served(self, count: int) -> None:
        def answers(host: Host) -> bool:
            page = self.compose.host.run(["curl", "-fsS", "-m", "5", f"http://{host.address}:8080/"], check=False)
            return "visits" in page.stdout

        self._swarm.wait(lambda: sum(map(_count, self._living)) == count, f"{count} containers", _WAIT_S)
        self._swarm.wait(lambda: all(map(answers, self._living)), "the page on every node", _WAIT_S)


def _count(host: Host, label: str = _LABEL) -> int:
    return len(host.engine.containers(label=label))


def _copy_for_offline_build(folder: Path) -> Path:
    """Return the copy's compose file. Hosts reach no mirror, so its builds begin at images that have the packages."""
    shutil.copytree(CHECKOUT / "examples" / "rnn", folder)
    for dockerfile in folder.glob("*/Dockerfile"):
        _, after_packages = dockerfile.read_text().split("/var/lib/apt/lists/*\n")
        dockerfile.write_text(f"FROM rnn-{dockerfile.parent.name}:1\n{after_packages}")
    file = folder / "docker-compose.yml"
    file.write_text(re.sub(r"(image: rnn-\w+):1", r"\1:built", file.read_text()))
    return file

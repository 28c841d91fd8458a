"""A service that writes to its volume without a pause, and what must hold after the volume was moved."""

import os
from pathlib import Path
from typing import Any

from testbed.host import Host
from testbed.swarm import Swarm
from tests.volume_files import described, fill

#: Each line has the next number and the node; a task that is stopped adds "stop" at its very end.
WRITER = (
    'n=$(cat /data/log | wc -l); say() { n=$((n+1)); echo "$n $NODE $1" >>/data/log; }; trap "over=1" TERM; '
    'until [ "$over" ]; do say; sleep 0.1; done; sleep 0.3; say stop'
)


def folder_of(host: Host, volume: str) -> Path:
    return host.folder / "docker" / "volumes" / volume / "_data"


class Database:
    """A service and a volume of this name, which begin on `host`."""

    def __init__(self, swarm: Swarm, name: str, host: Host, size_mib: int = 0) -> None:
        self.swarm, self.name = swarm, name
        swarm.cli("volume", "create", "--label", "kind=test", name)
        swarm.cli("volume", "move", name, host.name)
        flags = ["--name", name, "--mount", f"source={name},target=/data", "--env", "NODE={{.Node.Hostname}}"]
        swarm.cli("service", "create", *flags, "busybox:local", "sh", "-c", WRITER)
        files = folder_of(host, name) / "files"
        fill(files)
        with (files / "bulk").open("wb") as bulk:
            bulk.writelines(os.urandom(2**20) for _ in range(size_mib))
        self.files = described(files)

    def state(self) -> Any:
        return self.swarm.ask("volume", "inspect", self.name)[0]

    def lines(self, host: Host) -> list[list[str]]:
        log = folder_of(host, self.name) / "log"
        return [line.split() for line in log.read_text().splitlines()] if log.exists() else []

    def wait_only_on(self, host: Host, timeout_s: float = 120) -> None:
        """The move is over, the host has all data and no other has any, and the service writes there."""

        def is_over() -> bool:
            state = self.state()
            return state["move"]["phase"] in ("done", "failed") and not state["leftovers"]

        self.swarm.wait(is_over, f"the end of the move of {self.name}", timeout_s)
        assert [one for one in self.swarm.hosts if folder_of(one, self.name).parent.exists()] == [host], self.state()
        count = len(self.lines(host))
        self.swarm.wait(lambda: len(self.lines(host)) > count, f"{self.name} to write on {host.name}", timeout_s)
        numbers = [int(line[0]) for line in self.lines(host)]
        assert numbers == list(range(1, len(numbers) + 1))
        assert described(folder_of(host, self.name) / "files") == self.files

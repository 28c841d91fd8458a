"""Floating addresses on the hosts of a testbed."""

from __future__ import annotations

from testbed.host import Host
from testbed.swarm import Swarm


def holders(swarm: Swarm, address: str) -> list[str]:
    """Return the names of the hosts whose kernel has the address."""
    powered = (host for host in swarm.hosts if host.powered())
    return [host.name for host in powered if host.run(["ip", "-oneline", "address", "show", "to", address]).stdout]


def place(swarm: Swarm, address: str, host: Host) -> None:
    """Have this host hold the address, and leave it free to move."""
    swarm.cli("route", "address", "add", address, "--constraint", f"node.hostname=={host.name}")
    swarm.wait(lambda: holders(swarm, address) == [host.name], f"{address} on {host.name}", 60)
    swarm.cli("route", "address", "add", address)


def wait_whole(swarm: Swarm) -> None:
    """Wait until all nodes are ready and each manager answers, so that the next fault costs no quorum."""
    swarm.wait_ready(timeout_s=120)

    def all_answer() -> bool:
        return not any(swarm.cli("node", "ls", host=host, check=False).returncode for host in swarm.hosts)

    swarm.wait(all_answer, "an answer of each manager", 120)

"""Services that run a shell script for the time of a test."""

from collections.abc import Iterator
from contextlib import contextmanager

from testbed.swarm import Swarm


@contextmanager
def scripted_service(swarm: Swarm, name: str, script: str, *flags: str) -> Iterator[None]:
    """Create a service without waiting for its tasks, and remove it afterwards."""
    options = ("--detach", "--name", name, "--stop-grace-period", "0s", *flags)
    swarm.cli("service", "create", *options, "busybox:local", "sh", "-c", script)
    try:
        yield
    finally:
        swarm.cli("service", "rm", name)

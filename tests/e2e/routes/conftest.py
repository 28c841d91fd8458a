"""One cluster for all files of this folder, which run in one process (tests/conftest.py).

    swarm     n1, n2, n3 are managers and workers, with busybox:local and the image of testbed/echo.py
    outside   n4 is not a node: it has the name server and Pebble
    pebble    the same, once Pebble is the cluster's CA
    visitor   a client on n4 that trusts Pebble's root and the cluster's
    deploy    deploys a stack, which is removed after the test

Each test uses names of its own. Files with "faults" in their name run last, and repair what they break.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from testbed import echo
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.outside import Outside
from testbed.swarm import Swarm
from testbed.visitor import Visitor
from tests.e2e.conftest import formed

Deploy = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture(scope="package")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(3, [echo.IMAGE, "busybox:local"])


@pytest.fixture(scope="package")
def outside(testbed: Testbed, hosts: list[Host]) -> Outside:
    return Outside.of(testbed)


@pytest.fixture(scope="package")
def swarm(hosts: list[Host], outside: Outside) -> Swarm:
    return formed(hosts)


@pytest.fixture(scope="package")
def pebble(swarm: Swarm, outside: Outside) -> Outside:
    swarm.cli(*outside.acme_command)
    return outside


@pytest.fixture(scope="package")
def visitor(swarm: Swarm, outside: Outside) -> Visitor:
    outside.trust(swarm.cli("route", "ca").stdout)
    return Visitor(outside.host, outside.roots_file)


@pytest.fixture
def deploy(swarm: Swarm, tmp_path: Path) -> Iterator[Deploy]:
    """Runs `up` with these flags, for the text of a compose file or for a mapping of its services."""
    stacks: set[str] = set()

    def up(
        stack: str, services: str | dict[str, Any], *flags: str, check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        file = tmp_path / f"{stack}.yaml"
        file.write_text(services if isinstance(services, str) else json.dumps({"services": services}))
        stacks.add(stack)
        return swarm.cli("up", "-f", file, "-p", stack, *flags, check=check)

    yield up
    for stack in stacks:
        swarm.cli("stack", "rm", stack, check=False)

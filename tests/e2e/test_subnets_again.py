"""A network is removed while its containers are still stopping, and made again at once."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.swarm import Swarm

pytestmark = pytest.mark.soak

LOOP = """
services:
  db:
    image: busybox:local
    command: sleep 100000
    stop_grace_period: 6s
    healthcheck: {{test: [CMD, "{check}"], interval: 1s, retries: 1}}
    deploy: {{mode: global, restart_policy: {{condition: any}}}}
networks:
  default: {ipam}
"""


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(2, ("busybox:local",))


@pytest.fixture(scope="module")
def swarm(hosts: list[Host]) -> Swarm:
    cluster = Swarm(hosts, managers=1)
    cluster.form()
    return cluster


@pytest.mark.parametrize("ipam", ["{}", '{ipam: {config: [{subnet: "10.200.0.0/24"}]}}'])
def test_a_stack_comes_back_while_its_old_containers_still_stop(swarm: Swarm, tmp_path: Path, ipam: str) -> None:
    bad, good = tmp_path / "bad.yml", tmp_path / "good.yml"
    bad.write_text(LOOP.format(check="false", ipam=ipam))
    good.write_text(LOOP.format(check="true", ipam=ipam))
    for _ in range(2):
        swarm.cli("stack", "deploy", "--detach", "-c", bad, "loop")
        swarm.wait(lambda: _has_failed(swarm), "a failed task", 60)
        swarm.cli("stack", "rm", "loop")
        swarm.cli("stack", "deploy", "--detach", "-c", good, "loop")
        swarm.wait_running("loop", 2, timeout_s=40)
        said = "\n".join(log.read_text() for host in swarm.hosts for log in host.folder.rglob("worker.log"))
        assert "overlaps" not in said
        swarm.cli("stack", "rm", "loop")


def _has_failed(swarm: Swarm) -> bool:
    return any(task["status"]["state"] == "failed" for task in swarm.ask("stack", "ps", "loop")["tasks"])

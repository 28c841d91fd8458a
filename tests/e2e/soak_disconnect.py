"""`x-on-disconnect: stop` under real faults, judged by the times that the tasks write: `scripts/soak disconnect`."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import TEST_IMAGES
from testbed.process import wait_until
from testbed.swarm import Swarm
from tests.e2e.conftest import formed

pytestmark = pytest.mark.timeout(600)

TIMEOUT_S = 25
#: The shell is the first process, so it ignores the stop signal. All hosts have the same clock.
COMPOSE = f"""
services:
  writer:
    image: busybox:local
    command: [sh, -c, 'while :; do date +%s >> /times/$$TASK; sleep 0.2; done']
    environment: {{TASK: '{{{{.Task.ID}}}}'}}
    volumes: [{{type: bind, source: 'FOLDER', target: /times, x-any-node: true}}]
    stop_grace_period: 2s
    deploy:
      x-on-disconnect: stop
      x-disconnect-timeout: {TIMEOUT_S}s
      restart_policy: {{condition: none}}
      placement: {{constraints: ['node.hostname==~HOST']}}
"""


class Writer:
    """A service whose tasks write to a folder that all hosts share, as they would to NFS."""

    def __init__(self, swarm: Swarm, folder: Path) -> None:
        self._swarm, self._file, self._times = swarm, folder / "compose.yaml", folder / "times"
        self._times.mkdir()

    def start_on(self, host: Host) -> None:
        self._file.write_text(COMPOSE.replace("FOLDER", str(self._times)).replace("HOST", host.name))
        self._swarm.cli("stack", "deploy", "-c", self._file, "app")
        self.wait_for_task(1)
        assert host.engine.containers(label="swarm.service.name=app_writer")

    def spans(self) -> list[tuple[int, int]]:
        """Return the first and last second of each task."""
        written = (path.read_text().split() for path in self._times.iterdir())
        return sorted((int(times[0]), int(times[-1])) for times in written if times)

    def wait_for_task(self, number: int, *, for_s: float = 0) -> None:
        """Wait until exactly so many tasks have run, one after the other, and the last has written for a while."""
        until = time.time() + for_s
        wait_until(lambda: any(last > until for _, last in self.spans()[number - 1 :]), "writes", 120, period_s=0.5)
        spans = self.spans()
        assert len(spans) == number
        assert all(ended <= began for (_, ended), (began, _) in pairwise(spans))


@pytest.fixture(scope="module")
def swarm(testbed: Testbed) -> Swarm:
    return formed(testbed.renew(4, TEST_IMAGES))


@pytest.fixture
def writer(swarm: Swarm, tmp_path: Path) -> Iterator[Writer]:
    swarm.wait_ready()
    yield Writer(swarm, tmp_path)
    print(swarm.cli("service", "ps", "--no-trunc", "app_writer").stdout)
    swarm.cli("stack", "rm", "app")


@contextmanager
def cut_off(testbed: Testbed, writer: Writer, *hosts: Host) -> Iterator[None]:
    """Pull the cables. The first task must keep to its timeout, and the second must outlast the return."""
    for host in hosts:
        testbed.switch.set_port(host.name, up=False)
    cut_at = time.time()
    try:
        yield
    finally:
        for host in hosts:
            testbed.switch.set_port(host.name, up=True)
    writer.wait_for_task(2, for_s=10)
    (_, ended), (began, _) = writer.spans()
    print(f"last write {ended - cut_at:.0f} s after the cut, the successor's first after {began - cut_at:.0f} s")
    assert ended <= cut_at + TIMEOUT_S


def restart_daemon(swarm: Swarm, host: Host) -> None:
    host.kill("swarm-worker")
    swarm.start_daemon(host)


def test_an_election_and_a_restart_stop_nothing_but_a_cable_does(
    swarm: Swarm, testbed: Testbed, writer: Writer
) -> None:
    worker = swarm.hosts[3]
    writer.start_on(worker)
    swarm.leader().kill("swarm-manager")
    writer.wait_for_task(1, for_s=10)
    restart_daemon(swarm, worker)
    writer.wait_for_task(1, for_s=TIMEOUT_S)
    swarm.cli("service", "update", "--detach", "--restart-condition", "any", "app_writer")
    with cut_off(testbed, writer, worker):
        swarm.wait(lambda: "may still run" in swarm.cli("service", "ps", "--no-trunc", "app_writer").stdout, "why", 30)
        writer.wait_for_task(2)


def test_the_leaders_node_is_cut_off(swarm: Swarm, testbed: Testbed, writer: Writer) -> None:
    leader = swarm.leader()
    writer.start_on(leader)
    with cut_off(testbed, writer, leader):
        writer.wait_for_task(2)


def test_a_restarted_daemon_kills_while_the_engine_hangs(swarm: Swarm, testbed: Testbed, writer: Writer) -> None:
    worker = swarm.hosts[3]
    writer.start_on(worker)
    with cut_off(testbed, writer, worker), worker.engine.frozen():
        restart_daemon(swarm, worker)
        writer.wait_for_task(2)


def test_the_service_runs_again_after_a_lost_quorum(swarm: Swarm, testbed: Testbed, writer: Writer) -> None:
    leader = swarm.leader()
    writer.start_on(leader)
    with cut_off(testbed, writer, leader, next(host for host in swarm.managers if host.name != leader.name)):
        time.sleep(TIMEOUT_S + 3)


def test_a_removed_node_that_still_runs_is_waited_for(swarm: Swarm, writer: Writer) -> None:
    worker = swarm.hosts[3]
    writer.start_on(worker)
    swarm.cli("node", "rm", "--force", worker.name)
    writer.wait_for_task(2, for_s=5)

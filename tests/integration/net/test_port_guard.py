"""Ports are bound while the engine is slow to describe their containers: without Docker, in a bare namespace."""

from __future__ import annotations

import queue
import subprocess
import threading
from collections.abc import Collection, Iterator

import pytest
from swarm_api import naming
from swarm_worker.net.engine_networks import Attachment, Interface, NetworkDriver
from swarm_worker.net.firewall.port_guard import PortGuard
from swarm_worker.net.firewall.port_rules import TABLE
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.plan import NetworkPlan, mac_of
from swarm_worker.net.timeout_driver import TimeoutDriver

from tests.integration.net.test_rules import alone

pytestmark = pytest.mark.integration

NETWORK_ID, PLAN = "n" * 25, NetworkPlan("node")
BRIDGE = naming.bridge_name(NETWORK_ID)
FIRST, SECOND = "10.128.1.11", "10.128.1.12"
DEADLINE_S = 30


class SlowEngine(NetworkDriver):
    """Gives each answer when the test has put it in."""

    def __init__(self) -> None:
        self.answers: queue.Queue[list[Attachment]] = queue.Queue()

    def attachments(self, known: Collection[str]) -> list[Attachment]:
        return self.answers.get(timeout=DEADLINE_S)


class Node:
    """A guard whose changes are always waiting, and a container."""

    def __init__(self, pid: int) -> None:
        self.engine, self.retried, self.invalidated = SlowEngine(), threading.Event(), threading.Event()
        driver = TimeoutDriver(self.engine, self.invalidated.set)
        driver.set_timeouts(self.retried.set)
        self.guard = PortGuard(driver)
        self._pid = pid
        run(["ip", "link", "add", BRIDGE, "type", "bridge"])
        self.guard.update(PLAN, full=True)

    def connect(self, port: str) -> None:
        run(["ip", "link", "add", port, "master", BRIDGE, "type", "veth", "peer", "eth0", "netns", str(self._pid)])

    def answer(self, address: str) -> None:
        """End the lookup that the guard did not wait for."""
        self.retried.clear()
        self.engine.answers.put([Attachment("one", self._pid, {NETWORK_ID: Interface(address, mac_of(address))})])
        assert self.retried.wait(DEADLINE_S)

    def bound_after_update(self) -> list[str]:
        self.guard.update(PLAN, full=False)
        rules = run(["nft", "list", "table", "bridge", TABLE])
        return [address for address in (FIRST, SECOND) if address in rules]


@pytest.fixture
def pid() -> Iterator[int]:
    """Of a process in a network namespace of its own."""
    command = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout and process.stdout.readline()
        yield process.pid


def test_a_change_does_not_wait_for_the_engine_and_its_late_answer_binds_the_port(pid: int) -> None:
    def work() -> None:
        node = Node(pid)
        node.connect("veth1")
        assert node.bound_after_update() == node.bound_after_update() == []
        assert not node.guard.is_current()
        node.answer(FIRST)
        assert node.bound_after_update() == [FIRST]
        assert node.guard.is_current()
        assert not node.invalidated.is_set(), "nothing has failed"

    alone(work)


def test_the_port_of_another_bridge_is_read_again_only_in_a_full_check(pid: int) -> None:
    def work() -> None:
        def is_foreign_after_update(*, full: bool) -> bool:
            node.guard.update(PLAN, full=full)
            return "veth1" in run(["nft", "list", "set", "bridge", TABLE, "foreign"])

        node = Node(pid)
        node.connect("veth1")
        run(["ip", "link", "add", "other", "type", "bridge"])
        run(["ip", "link", "set", "veth1", "master", "other"])
        assert is_foreign_after_update(full=False)
        run(["ip", "link", "set", "veth1", "nomaster"])
        assert is_foreign_after_update(full=False)
        assert not is_foreign_after_update(full=True)

    alone(work)


def test_a_late_answer_does_not_give_its_address_to_a_newer_port(pid: int) -> None:
    def work() -> None:
        node = Node(pid)
        node.connect("veth1")
        assert node.bound_after_update() == []
        node.answer(FIRST)
        run(["ip", "link", "delete", "veth1"])
        node.connect("veth2")
        assert node.bound_after_update() == []
        node.answer(SECOND)
        assert node.bound_after_update() == [SECOND]

    alone(work)

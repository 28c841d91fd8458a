"""The hosts of a run, what should be on them, and whether it is. Engines and processes are asked from outside."""

import time
from collections import Counter
from collections.abc import Callable, Sequence
from typing import TypeVar

from swarm_api.client.errors import ClientError
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Reachability
from swarm_api.types_pb2 import NodeState, TaskState

from testbed.cluster import Testbed
from testbed.engine import task_of
from testbed.errors import TestbedError
from testbed.host import Host
from testbed.swarm import Swarm
from tests.nemesis.operating.judge import Container, Ledger, Violation, check_containers, check_writes
from tests.nemesis.operating.writers import connect, runs, written

T = TypeVar("T")

IMAGE = "busybox:local"
DEADLINE_S = 120.0  # it only ends a hang
MOVABLE = "movable"  # a service with one replica; the others are global


class NotYet(Exception):
    """What is waited for is not the case."""


def expect(holds: object, otherwise: str) -> None:
    if not holds:
        raise NotYet(otherwise)


def eventually(what: str, attempt: Callable[[], T]) -> T:
    """Repeat the attempt until it raises nothing. A violation ends the wait at once."""
    began = time.monotonic()
    while True:
        try:
            return attempt()
        except (NotYet, ClientError, TestbedError) as error:
            waited_s = time.monotonic() - began
            if waited_s > DEADLINE_S:
                raise Violation(f"waited {DEADLINE_S:.0f} s for {what}: {error}") from error
            time.sleep(min(0.3 + waited_s / 20, 2))


class Site:
    """Begins as a cluster with one manager."""

    def __init__(self, bed: Testbed, hosts: Sequence[Host]) -> None:
        self.bed, self.hosts = bed, list(hosts)
        self.swarm = Swarm(hosts, managers=1)
        self.first = self.hosts[0]
        self.managers = [self.first]
        self.ledger = Ledger()
        self.replicated: set[str] = set()  # the writes that every manager was seen to have
        self._global_services: list[str] = []
        self._pinned: set[Container] = set()
        self._began = time.monotonic()

    def tell(self, line: str) -> None:
        print(f"{time.strftime('%X')} {time.monotonic() - self._began:4.0f} s  {line}", flush=True)

    def form(self) -> None:
        self.swarm.form()
        self._create(MOVABLE)
        self.add_global_service("early")

    def add_global_service(self, name: str) -> None:
        """Its containers must run for as long as their machines are on and in the cluster."""
        self._create(name, "--mode", "global")
        self._global_services.append(name)
        self.wait_whole()

    def _create(self, name: str, *flags: str) -> None:
        words = ("service", "create", "-d", "--name", name, "--init", *flags, IMAGE, "sleep", "9999")

        def create() -> None:
            self.swarm.cli(*words, host=self.managers[0], check=False)
            with connect(self.managers[0]) as client:
                client.services.get(name)

        eventually(f"the service {name}", create)

    def release_containers(self, host: Host) -> None:
        """Allow the containers of this host to stop."""
        self._pinned = {container for container in self._pinned if container.host != host.name}

    def others(self, host: Host) -> list[Host]:
        """Return the other managers."""
        return [manager for manager in self.managers if manager is not host]

    def workers(self) -> list[Host]:
        return [host for host in self.hosts if host not in self.managers]

    def leader(self) -> Host | None:
        """Return a manager that takes itself for the leader."""
        for host in self.hosts:
            try:
                with connect(host, stale=True, budget_s=1) as client:
                    info = client.info(stale=True)
            except (ClientError, TestbedError):
                continue
            if info.leader_id == info.node_id:
                return host
        return None

    def nodes(self, asked: Host) -> dict[str, bool]:
        """Return the nodes' names, and whether each is ready."""
        with connect(asked) as client:
            return {node_name(node): node.status.state == NodeState.NODE_STATE_READY for node in client.nodes.list()}

    def expect_members(self, asked: Host) -> None:
        with connect(asked) as client:
            members = client.info().managers
        working = [
            one.hostname for one in members if one.voter and one.reachability == Reachability.REACHABILITY_REACHABLE
        ]
        expect(len(working) == len(members), f"{asked.name} counts only {working} of {len(members)} managers")
        expect(sorted(working) == sorted(host.name for host in self.managers), f"{asked.name} has managers {working}")

    def expect_not_green(self, asked: Host) -> None:
        done = self.swarm.cli("status", host=asked, check=False)
        expect(done.returncode, f"status on {asked.name} is green:\n{done.stdout}")

    def wait_whole(self) -> None:
        """Wait until all is as it should be, and `status` says so. Nothing may be lost meanwhile."""
        owed_before = self.ledger.owed()
        count_before = len(self.ledger.acknowledged)

        def is_whole() -> None:
            running = self._containers()
            check_containers(self._pinned, running)
            for host in self.managers:
                self.expect_members(host)
            self._expect_workers()
            self._expect_tasks(running)
            self.expect_writes(self.managers, count_before)
            for host in self.managers:
                expect(owed_before <= written(host, stale=True), f"the copy of {host.name} lacks writes")
            self._expect_green(self.managers[-1])
            self._pinned = {container for container in running if container.service != MOVABLE}

        eventually("a whole cluster", is_whole)
        self.replicated = owed_before

    def _expect_green(self, asked: Host) -> None:
        done = self.swarm.cli("status", host=asked, check=False)
        expect(done.returncode == 0, f"status exits with {done.returncode}:\n{done.stdout}{done.stderr}")

    def expect_writes(self, managers: Sequence[Host], count_before: int) -> None:
        """Each of these managers has acknowledged a write since the ledger had so many, and shows all."""
        for host in managers:
            owed = self.ledger.owed()
            check_writes(owed, written(host), host.name)
            is_writing = any(name.startswith(f"{host.name}-") for name in self.ledger.acknowledged[count_before:])
            expect(is_writing, f"{host.name} acknowledges no write")

    def _expect_workers(self) -> None:
        nodes = self.nodes(self.managers[0])
        expect(nodes == {host.name: True for host in self.hosts}, f"the nodes, and whether they are ready: {nodes}")
        for host in self.workers():
            expect(not runs(host, "swarm-manager"), f"the worker {host.name} runs a manager")

    def _expect_tasks(self, running: set[Container]) -> None:
        counts = Counter(container.service for container in running)
        wanted = {MOVABLE: 1} | dict.fromkeys(self._global_services, len(self.hosts))
        expect(counts == wanted, f"the engines run {dict(counts)}")
        with connect(self.managers[0]) as client:
            tasks = [task for task in client.tasks.list() if task.desired_state == TaskState.TASK_STATE_RUNNING]
        known = {task.id for task in tasks if task.status.state == TaskState.TASK_STATE_RUNNING}
        expect(
            known == {container.task_id for container in running}, "the engines run other tasks than the managers list"
        )

    def _containers(self) -> set[Container]:
        return {
            Container(host.name, found["Labels"]["swarm.service.name"], task_of(found), found["Id"])
            for host in self.hosts
            for found in host.engine.containers(label="swarm.task.id")
        }

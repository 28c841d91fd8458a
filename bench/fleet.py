"""A cluster of real managers on loopback, with a fleet of fake workers in a few processes of their own."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, fields, replace
from pathlib import Path
from typing import IO

from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.types_pb2 import NODE_STATE_READY, TASK_STATE_RUNNING

from bench.cores import on_cores
from bench.fake_workers import Standing, Wanted
from bench.side import BenchError
from tests.integration.manager.processes import ManagerProcess, api_ports, grow

ROOT = Path(__file__).resolve().parents[1]
PROCESSES = 4
BUDGET_S = 60.0


class Fleet:
    """The fake workers of a cluster, as their processes tell."""

    def __init__(
        self,
        managers: Sequence[ManagerProcess],
        count: int,
        folder: Path,
        processes: int = PROCESSES,
        *,
        at_once: bool = False,
    ) -> None:
        """They join a few at a time, or all `at_once`."""
        self._changed = threading.Condition()
        self._standings: dict[int, Standing] = {}
        self._children: list[subprocess.Popen[str]] = []
        token, ca_pem = managers[0].tokens()["worker"], managers[0].credentials.ca_pem.decode()
        addresses = [manager.address for manager in managers]
        for number in range(processes):
            first, last = count * number // processes, count * (number + 1) // processes
            wanted = Wanted(addresses, token, ca_pem, first + 1, last - first)
            self._spawn(replace(wanted, joins_at_once=count) if at_once else wanted, folder / f"workers{number}.log")

    def _spawn(self, wanted: Wanted, log: Path) -> None:
        with log.open("ab") as errors:
            argv = [sys.executable, "-m", "bench.fake_workers"]
            child = subprocess.Popen(
                argv, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True
            )
        self._children.append(child)
        self._write(child, json.dumps(asdict(wanted)))
        assert child.stdout is not None
        threading.Thread(target=self._read, args=(len(self._children), child.stdout), daemon=True).start()

    def _write(self, child: subprocess.Popen[str], line: str) -> None:
        assert child.stdin is not None
        child.stdin.write(line + "\n")
        child.stdin.flush()

    def _read(self, number: int, stream: IO[str]) -> None:
        for line in stream:
            with self._changed:
                self._standings[number] = Standing(**json.loads(line))
                self._changed.notify_all()

    def silence(self, count: int = 1) -> None:
        """Let so many workers fall silent."""
        self._write(self._children[0], str(count))

    def now(self) -> Standing:
        """All of them together; `at_ns` is when the last of them changed."""
        with self._changed:
            return self._total()

    def _total(self) -> Standing:
        all_of_them = self._standings.values()
        totals = {field.name: sum(getattr(one, field.name) for one in all_of_them) for field in fields(Standing)}
        return Standing(**totals | {"at_ns": max((one.at_ns for one in all_of_them), default=0)})

    def wait(self, reached: Callable[[Standing], bool], what: str, timeout_s: float) -> int:
        """Wait until they stand as they should; when that was, in ns since the epoch. BenchError: it never came."""
        deadline = time.monotonic() + timeout_s
        with self._changed:
            while not reached(standing := self._total()):
                left_s = deadline - time.monotonic()
                if left_s <= 0:
                    raise BenchError(f"waited {timeout_s:g} s for {what}; last seen: {standing}")
                if any(child.poll() is not None for child in self._children):
                    raise BenchError(f"a process of fake workers ended while {what} was waited for; see its log")
                self._changed.wait(min(left_s, 1.0))
            return standing.at_ns

    def wait_returned(self, before: Standing, timeout_s: float) -> int:
        """Wait as `wait` does, until all have a session again after the loss of the leader that they had `before`."""
        opened = before.opened + before.joined
        return self.wait(lambda now: now.sessions == now.joined and now.opened >= opened, "new sessions", timeout_s)

    @contextlib.contextmanager
    def on_a_core(self) -> Iterator[None]:
        """Meanwhile their processes have a core each, as workers on machines of their own would. It needs root."""
        with contextlib.ExitStack() as stack:
            for child in self._children:
                stack.enter_context(on_cores(child.pid, 1))
            yield

    def stop(self) -> None:
        """End all of them."""
        for child in self._children:
            child.kill()
            child.wait()


@contextlib.contextmanager
def managers_up(folder: Path, count: int = 3) -> Iterator[list[ManagerProcess]]:
    """Real managers with their disks in `folder`, the first of which leads at first."""
    cluster = [ManagerProcess(folder / f"m{n}", port) for n, port in enumerate(api_ports(count), 1)]
    try:
        grow(cluster)
        yield cluster
    finally:
        for manager in cluster:
            manager.stop()


def pid_of(manager: ManagerProcess) -> int:
    """The process id of a manager that runs."""
    assert manager.process is not None
    return manager.process.pid


def client_of(managers: Sequence[ManagerProcess]) -> Client:
    """A client that knows the local sockets of all of them, and waits as long as it takes: that is what is measured."""
    sockets = tuple(Endpoint(f"unix:{manager.run_dir}/manager.sock") for manager in managers)
    return Client(Access(sockets), budget_s=BUDGET_S)


def ready_since(client: Client) -> set[tuple[str, int]]:
    """Each node that is ready, and since when: one that was down in between, however briefly, has another time."""
    ready = (node for node in client.nodes.list() if node.status.state == NODE_STATE_READY)
    return {(node.id, node.status.since.ToNanoseconds()) for node in ready}


def placed_tasks(client: Client) -> set[str]:
    """The ids of the tasks that run and are meant to. A task that moves gets another id."""
    tasks = client.tasks.list()
    return {task.id for task in tasks if task.desired_state == task.status.state == TASK_STATE_RUNNING}

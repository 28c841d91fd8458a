"""How long no write is accepted while the leading manager is restarted or killed, again and again.

Cluster    three real managers on loopback, and --workers fake workers that run --services services of 10 replicas;
           --writes writes fill the log first
Faults     --rounds in all: two of SIGTERM, two of SIGKILL, and so on. The manager is started again when it has ended.
           The next fault comes as soon as the leader shows all managers as reachable, so some still replay their log.
Client     one, which knows all managers, and creates and removes configs of 1 KB, up to 100 writes a second
Measured   in each round, the longest time between two accepted writes
Checked    every config that was created can be removed, and no task is replaced
"""

from __future__ import annotations

import itertools
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from swarm_api.client.client import Client, replicated
from swarm_api.objects_pb2 import REACHABILITY_REACHABLE
from swarm_api.specs_pb2 import ConfigSpec

from bench.arena import parser
from bench.figures import Check, Figure, Limit, Report
from bench.fleet import BUDGET_S, Fleet, client_of, managers_up, placed_tasks
from testbed.process import wait_until
from tests.integration.manager.processes import ManagerProcess

REPLICAS = 10
FAULTS = (signal.SIGTERM, signal.SIGTERM, signal.SIGKILL, signal.SIGKILL)
LIMITS = (Limit("worst", 2.5),)
_FILLING_CLIENTS = 8
_WRITE_PAUSE_S = 0.01
_POLL_S = 0.1


class Writer:
    """Writes from `start` until `stop`, and notes when each write was accepted."""

    def __init__(self, managers: Sequence[ManagerProcess]) -> None:
        self._managers = managers
        self._accepted_at = [time.monotonic()]
        self._judged = 0  # the place in `_accepted_at` at which the next round begins
        self._stopping = threading.Event()
        self._writing: Future[None] = Future()

    def start(self, pool: ThreadPoolExecutor) -> None:
        self._writing = pool.submit(self._write)

    def stop(self) -> None:
        self._stopping.set()

    def longest_gap_s(self) -> float:
        """Wait for one more write, and return the longest time between two since the last call."""
        count = len(self._accepted_at)
        wait_until(lambda: len(self._accepted_at) > count or self._writing.done(), "a write", BUDGET_S)
        if self._writing.done():
            self._writing.result()
        times = self._accepted_at[self._judged : count + 1]
        self._judged = count
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def _write(self) -> None:
        with client_of(self._managers) as client:
            for accepted_at in _writes(client, "during"):
                self._accepted_at.append(accepted_at)
                if self._stopping.wait(_WRITE_PAUSE_S):
                    return


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=50, workers=20, services=200, writes=6000).parse_args(argv)
    report = Report("leader_gap")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder, managers_up(Path(folder)) as managers:
        fleet = Fleet(managers, options.workers, Path(folder), processes=1)
        try:
            fleet.wait(lambda now: now.sessions == options.workers, "all sessions", BUDGET_S)
            with client_of(managers) as client:
                _fill_log(managers, options.writes)
                tasks = _deploy(client, options.services)
                gaps_s = _play(managers, client, options.rounds)
                replaced = tasks - placed_tasks(client)
        finally:
            fleet.stop()
    for what, fault in (("restarted", signal.SIGTERM), ("killed", signal.SIGKILL)):
        report.figures.append(Figure(f"leader {what}, time without a write", "s", gaps_s[fault], limits=LIMITS))
    report.checks.append(Check("no task was replaced", not replaced, f"{len(replaced)} of {len(tasks)}"))
    report.print()
    return 1 if report.failed else 0


def _deploy(client: Client, services: int) -> set[str]:
    """Create the services, and return their tasks when all run."""
    for number in range(services):
        client.services.create(replicated(f"service-{number}", "busybox", replicas=REPLICAS))
    wait_until(lambda: len(placed_tasks(client)) == services * REPLICAS, "all tasks", BUDGET_S, period_s=1.0)
    return placed_tasks(client)


def _fill_log(managers: Sequence[ManagerProcess], writes: int) -> None:
    def write_share(number: int) -> None:
        with client_of(managers) as client:
            list(itertools.islice(_writes(client, f"before{number}"), writes // _FILLING_CLIENTS))

    with ThreadPoolExecutor(_FILLING_CLIENTS) as pool:
        list(pool.map(write_share, range(_FILLING_CLIENTS)))


def _writes(client: Client, prefix: str) -> Iterator[float]:
    """Create and remove configs without end, and yield the time at which each write was accepted."""
    for number in itertools.count():
        spec = ConfigSpec(data=bytes(1024))
        spec.annotations.name = f"{prefix}-{number}"
        client.configs.create(spec)
        yield time.monotonic()
        client.configs.remove(spec.annotations.name)
        yield time.monotonic()


def _play(managers: Sequence[ManagerProcess], client: Client, rounds: int) -> dict[signal.Signals, list[float]]:
    """Return the longest gap of each round, by its fault."""
    gaps_s: dict[signal.Signals, list[float]] = {fault: [] for fault in FAULTS}
    writer = Writer(managers)
    with ThreadPoolExecutor(1) as pool:
        writer.start(pool)
        try:
            for fault in itertools.islice(itertools.cycle(FAULTS), rounds):
                leader_id = client.info().leader_id
                leader = next(manager for manager in managers if manager.node_id == leader_id)
                leader.kill(fault)
                leader.start()
                wait_until(lambda: _reachable(client) == len(managers), "all managers", BUDGET_S, _POLL_S)
                gaps_s[fault].append(writer.longest_gap_s())
                print(f"  {fault.name} to {leader.folder.name}: {gaps_s[fault][-1]:.2f} s", file=sys.stderr, flush=True)
        finally:
            writer.stop()
    return gaps_s


def _reachable(client: Client) -> int:
    return sum(node.manager_status.reachability == REACHABILITY_REACHABLE for node in client.nodes.list())


if __name__ == "__main__":
    sys.exit(main())

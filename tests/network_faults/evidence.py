"""Keeps what helps to find the cause of a violation, in a folder for the fault that had it.

    violations.txt   each with its time, and the addresses and ports of its connection
    containers.txt   which containers served, and when
    HH-MM-SS.mmm/    the tasks, and each host's rules, tracked connections, neighbours and forwarding entries then
    logs/            of each host's worker, manager and resolver

Times are in UTC.  A verdict comes only when its fault is over, and by then the kernels have moved on.  So they are also
read as soon as a request fails that nothing excuses so far.
"""

from __future__ import annotations

import contextlib
import shutil
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from math import isinf
from pathlib import Path

from swarm_api.client.errors import ClientError
from swarm_api.types_pb2 import TaskState

from testbed.errors import TestbedError
from testbed.host import Host
from tests.network_faults.judge import Mistake
from tests.network_faults.stage import Stage

_LISTINGS = {  # what changes soonest comes first
    "conntrack": "conntrack -L; conntrack -S",
    "neighbours": "ip -s neigh show nud all",
    "fdb": "bridge -s fdb",
    "nftables": "nft list ruleset",
    "links": "ip -s addr; ip route; nstat -as",
}
_POLL_INTERVAL_S = 0.25
# Reading takes processor time from the cluster, whose bounds go on.
_EARLY_READINGS, _PAUSE_S = 3, 2.0


class Evidence:
    """The evidence of one fault. Its folder is removed at the end unless `keep` was called."""

    def __init__(self, stage: Stage, folder: Path) -> None:
        self.folder = folder
        self._stage = stage
        self._began = time.monotonic()
        self._is_kept = False

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        """Watch for failed requests meanwhile."""
        stopped = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            watching = pool.submit(self._watch, stopped)
            try:
                yield
            finally:
                stopped.set()
                watching.result()
                if not self._is_kept:
                    shutil.rmtree(self.folder, ignore_errors=True)

    def keep(self, violations: Sequence[Mistake] = (), error: BaseException | None = None) -> None:
        """Add violations or an error, and the cluster as it is now."""
        self._is_kept = True
        self._read_cluster()
        lines = [f"{_clock(time.monotonic())} {error!r}"] if error else []
        for mistake in violations:
            sample = mistake.sample
            lines.append(f"{_clock(sample.sent)} to {_clock(sample.received)}, {sample.ends}: {mistake}")
        with (self.folder / "violations.txt").open("a") as file:
            file.write(_text(lines))
        (self.folder / "containers.txt").write_text(_text(self._containers()))
        (self.folder / "logs").mkdir(exist_ok=True)
        for host in self._stage.swarm.hosts:
            for log in self._stage.swarm.logs(host):
                shutil.copy(log, self.folder / "logs" / f"{host.name}-{log.name}")

    def _watch(self, stopped: threading.Event) -> None:
        failures, readings = self._stage.probes.failures, 0
        failures.clear()
        while readings < _EARLY_READINGS and not stopped.is_set():
            samples = [failures.popleft() for _ in range(len(failures))]
            stopped.wait(_POLL_INTERVAL_S)  # until the start or end of a container that excuses them is known
            if samples and self._stage.violations_so_far(samples, self._began):
                self._read_cluster()
                readings += 1
                stopped.wait(_PAUSE_S)

    def _read_cluster(self) -> None:
        folder = self.folder / _clock(time.monotonic()).replace(":", "-")
        folder.mkdir(parents=True, exist_ok=True)
        with ThreadPoolExecutor() as pool:
            readings = [pool.submit(_read_host, host, folder) for host in self._stage.swarm.hosts]
            try:
                tasks = _text(self._tasks())
            except ClientError as error:
                tasks = f"{error}\n"
            (folder / "tasks.txt").write_text(tasks)
            for reading in readings:
                reading.result()

    def _tasks(self) -> Iterator[str]:
        client = self._stage.client
        nodes = {node.id: node.description.hostname for node in client.nodes.list()}
        services = {service.id: service.spec.annotations.name for service in client.services.list()}
        for task in client.tasks.list():
            state, wanted = TaskState.Name(task.status.state), TaskState.Name(task.desired_state)
            since = task.status.timestamp.ToJsonString()
            addresses = " ".join(attachment.address for attachment in task.networks)
            name, node = f"{services.get(task.service_id)}.{task.slot}", nodes.get(task.node_id)
            yield f"{task.id} {name} on {node}: {state} since {since}, wanted {wanted}; {addresses}"

    def _containers(self) -> Iterator[str]:
        for life in self._stage.containers.lives(self._began):
            end = "" if isinf(life.until) else f" until {_clock(life.until)}: {life.end}"
            start = "before the fault" if isinf(life.since) else _clock(life.since)
            yield f"{life.name} of {life.service} on {life.host} at {life.address}, since {start}{end}"


def _read_host(host: Host, folder: Path) -> None:
    for name, command in _LISTINGS.items():
        try:
            done = host.run(["sh", "-c", command], check=False, timeout_s=10)
            text = done.stdout + done.stderr
        except (TestbedError, OSError) as error:  # the fault may have powered it off
            text = f"{error}\n"
        (folder / f"{host.name}-{name}.txt").write_text(text)


def _clock(monotonic: float) -> str:
    moment = datetime.fromtimestamp(time.time() - time.monotonic() + monotonic, UTC)
    return moment.time().isoformat("milliseconds")


def _text(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)

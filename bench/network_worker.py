"""What one change costs a worker in a large cluster, and on a node that tracks many connections; a part of network.py.

Worker     a real one with its kernel, nftables, resolver and HAProxy, which gets a leader's messages from this module.
           The other nodes' addresses are on a bridge without ports, so no packet leaves the host
Large      10,000 tasks of 1,000 services in ten networks on 500 nodes, with 100 published ports and 300 routes. A task
           with a port and a route is replaced, which is four changes. Memory is read afterwards
Busy       100 tasks, and 100,000 tracked connections that do not concern them. Endpoints with a connection go
Measured   the CPU time of the worker, nft, the resolver and HAProxy together, until the worker confirms the change.
           For connections, that of the worker alone
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import resource
import socket
import subprocess
import sys
import time
from argparse import Namespace
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Sequence
from pathlib import Path

import structlog
from swarm_api.dispatcher_pb2 import Assignment, SessionMessage
from swarm_api.node_paths import NodePaths
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.containers import DockerRuntime
from swarm_worker.engine.networks import DockerNetworks
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.net.network import NodeNetwork
from swarm_worker.proxy.service import Proxy
from swarm_worker.tasks.agent import Agent
from swarm_worker.tasks.assignments_file import AssignmentsFile
from swarm_worker.tasks.files import TaskFiles

from bench.arena import hosts_up
from bench.figures import Figure, Report
from bench.network_assignments import OWN_ADDRESS, OWN_PREFIX_LENGTH, Cluster
from bench.side import BenchError

_LARGE = Cluster(nodes=500, networks=10, services=1_000, tasks=10_000, ports=100, routes=300)
_SMALL = Cluster(nodes=10, networks=1, services=10, tasks=100, ports=1, routes=0)
_CONNECTIONS = 100_000
_PATHS = NodePaths(Path("/var/lib/raftswarm/bench"), Path("/run/bench"))
_CONNTRACK_SETTINGS = Path("/proc/sys/net/netfilter")

Samples = dict[str, list[float]]  # by the unit and the name of a figure, with a space between them


def measure(options: Namespace, report: Report) -> None:
    with hosts_up(options.testbed, 1) as arena:
        (host,) = arena.hosts
        host.run(["ip", "link", "add", "nodes", "up", "type", "bridge"])
        host.run(["ip", "address", "add", f"{OWN_ADDRESS}/{OWN_PREFIX_LENGTH}", "dev", "nodes"])
        for case in _CASES:
            output = host.run([sys.executable, "-m", __name__, case, str(options.rounds)], timeout_s=600).stdout
            for title, samples in json.loads(output).items():
                unit, _, what = title.partition(" ")
                report.figures.append(Figure(what, unit, samples))


class _Worker:
    """The parts of a worker that follow its assignments."""

    def __init__(self) -> None:
        api = DockerApi("unix:///var/run/docker.sock")
        driver = DockerNetworks(api)
        # On a clock that stands still, it never reads everything back in the middle of a measurement.
        self._network = NodeNetwork(driver, "own", OWN_ADDRESS, _PATHS.state_dir, _PATHS.run_dir, clock=lambda: 0.0)
        self.agent = Agent(
            DockerRuntime(api, driver, "own", RunFiles(_PATHS.ended_runs_dir)),
            self._network,
            AssignmentsFile(_PATHS.state_dir),
            TaskFiles(_PATHS.run_dir),
            node_id="own",
            cluster_id="bench",
            on_programmed=lambda items, position: self.proxy.follow(items, position),
        )
        self.proxy: Proxy = Proxy(_PATHS, self.agent.assignments, self.agent.on_proxy)

    async def send(self, items: Iterable[Assignment] = (), removed: Sequence[Assignment] = ()) -> None:
        """Send the session's next message, and wait until the worker would confirm it."""
        assignments = self.agent.assignments
        sequence = assignments.received.sequence + 1
        keys = [item.key for item in removed]
        message = SessionMessage(session_id="s", term=1, sequence=sequence, full=sequence == 1, set=items, removed=keys)
        self.agent.apply(message)
        while assignments.applied_in("s") < sequence:
            self.agent.has_applied.clear()
            await self.agent.has_applied.wait()

    def check(self, cluster: Cluster) -> None:
        """Raise BenchError unless the node has all of the cluster's networks and routes."""
        problems = self._network.apply(self.agent.assignments.items.values(), confirmed=True)
        if problems or self.proxy.problem or len(self.proxy.servers()) != cluster.routes:
            raise BenchError(f"the worker has not applied its assignments: {problems} {self.proxy.problem}")


@contextlib.asynccontextmanager
async def _worker_in(cluster: Cluster) -> AsyncIterator[_Worker]:
    for folder in (_PATHS.run_dir, _PATHS.log_dir, _PATHS.worker_dir):
        folder.mkdir(parents=True, exist_ok=True)
    worker = _Worker()
    async with asyncio.TaskGroup() as group:
        running = [group.create_task(worker.agent.run()), group.create_task(worker.proxy.run())]
        await worker.agent.described.wait()
        await worker.send(cluster.assignments())
        yield worker
        worker.check(cluster)
        await worker.proxy.leave()
        await worker.agent.leave_networks()
        for task in running:
            task.cancel()


async def _in_large_cluster(rounds: int) -> Samples:
    changes = []
    async with _worker_in(_LARGE) as worker:
        helpers = _helper_processes()
        for old in range(3 * rounds):
            new = _LARGE.tasks + old
            before_ms = _cpu_ms(helpers)
            await worker.send(_LARGE.endpoints(new))
            await worker.send(_LARGE.endpoints(old, unready=True))
            await worker.send(_LARGE.endpoints(new, unready=True), removed=_LARGE.endpoints(old))
            await worker.send(_LARGE.endpoints(new, serving=True))
            changes.append((_cpu_ms(helpers) - before_ms) / 4)
        (resolver,) = (process for process in helpers if "net.dns" in (process / "cmdline").read_text())
        return {
            "ms one change among 10,000 tasks: CPU": changes,
            "MiB among 10,000 tasks: the worker's memory": [_resident_mib(Path("/proc/self"))],
            "MiB among 10,000 tasks: the resolver's memory": [_resident_mib(resolver)],
        }


async def _on_busy_node(rounds: int) -> Samples:
    samples: Samples = defaultdict(list)
    cases = {"a task": [1], "a task with a published port": [0], "twenty tasks": list(range(20))}
    async with _worker_in(_SMALL) as worker:
        samples["MiB among 100 tasks: the worker's memory"].append(_resident_mib(Path("/proc/self")))
        (_CONNTRACK_SETTINGS / "nf_conntrack_udp_timeout").write_text("600")
        _track((f"127.1.0.{1 + number % 250}", 1024 + number // 250) for number in range(_CONNECTIONS))
        for _ in range(3 * rounds):
            for case, tasks in cases.items():
                endpoints = [item for task in tasks for item in _SMALL.endpoints(task, serving=True)]
                _track((item.endpoint.address, 9) for item in endpoints)
                before_s = time.process_time()
                await worker.send(removed=endpoints)
                samples[f"ms removing {case} among 100,000 connections: CPU"].append(
                    (time.process_time() - before_s) * 1000
                )
                await worker.send(endpoints)
        _check_connections()
    return samples


def _track(targets: Iterable[tuple[str, int]]) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        for target in targets:
            sender.sendto(b"", target)


def _check_connections() -> None:
    listing = subprocess.run(["conntrack", "-L", "-p", "udp"], capture_output=True, text=True, check=True).stdout
    others, stale = listing.count(" dst=127.1.0."), listing.count(" dport=9 ")
    if others < _CONNECTIONS or stale:
        raise BenchError(f"{others} of the other connections are left, and {stale} to removed endpoints")


def _helper_processes() -> list[Path]:
    """Return the folders of the resolver and HAProxy in /proc."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            command = (process / "cmdline").read_text()
            if "net.dns" in command or "haproxy" in command:
                found.append(process)
    return found


def _cpu_ms(helpers: Sequence[Path]) -> float:
    """Return the CPU time of this process, its ended children and the helpers."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    threads = (file for process in helpers for file in process.glob("task/*/schedstat"))
    helpers_ns = sum(int(file.read_text().split()[0]) for file in threads)
    return (time.process_time() + children.ru_utime + children.ru_stime) * 1000 + helpers_ns / 1e6


def _resident_mib(process: Path) -> float:
    return int((process / "statm").read_text().split()[1]) * resource.getpagesize() / 2**20


_CASES = {"large": _in_large_cluster, "busy": _on_busy_node}

if __name__ == "__main__":
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))
    print(json.dumps(asyncio.run(_CASES[sys.argv[1]](int(sys.argv[2])))))

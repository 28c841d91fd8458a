"""What greedy clients do to a quiet one, and to the cluster. It needs root. The parts:

readers    --clients programs list all tasks at the leader without pause
watchers   they watch every change, while a service is scaled up and down
waiters    they wait for a service through a follower
deploy     a stack of 100 services with 500 tasks is deployed and removed
swarm      the readers and the writer on Docker Swarm's leader, with three managers; its 240 tasks are pending

Cluster    three real managers, and 24 simulated workers with 240 tasks (bench/fake_workers.py)
Cores      each part runs with the leader on each of --cores. A control group gives it that share, and no more
Writer     creates a config five times a second, at the same manager and with the same certificate as the greedy
Measured   the writer's longest wait, and how long a new `swarm-cli service ls` takes in the middle of the load
Fails      on an election, a false alarm, a moved task, or a failed write or command (bench/calm.py)
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from swarm_api.client.access import Access, Credentials, Endpoint
from swarm_api.client.client import Client, replicated
from swarm_api.client.errors import ClientError
from swarm_api.ids import new_id
from swarm_api.specs_pb2 import ConfigSpec
from swarm_api.types_pb2 import Annotations

from bench.arena import hosts_up, parser
from bench.calm import judged
from bench.cores import on_cores
from bench.docker_swarm import DockerSwarm
from bench.figures import Check, Figure, Limit, Report, worst
from bench.fleet import BUDGET_S, ROOT, Fleet, client_of, managers_up, pid_of
from testbed.engine import EngineError
from testbed.process import cpu_seconds
from tests.integration.manager.processes import ManagerProcess

PARTS = ("readers", "watchers", "waiters", "deploy", "swarm")
WORKERS, SERVICES, REPLICAS = 24, 24, 10
TASKS = SERVICES * REPLICAS
LARGE_SERVICES, LARGE_REPLICAS = 100, 5
_WRITE_PAUSE_S = 0.2
_SETTLE_S = 180.0
_CLI = Path(sys.executable).with_name("swarm-cli")


@contextlib.contextmanager
def _quiet_writer(write: Callable[[], object]) -> Iterator[list[float | None]]:
    """Write during the block, and collect how long each write took; None for one that failed."""
    waits_s: list[float | None] = []
    over = threading.Event()

    def keep_writing() -> None:
        while not over.wait(_WRITE_PAUSE_S):
            began = time.monotonic()
            try:
                write()
            except (ClientError, EngineError, OSError) as error:
                _say(f"a write failed: {error}")
                waits_s.append(None)
            else:
                waits_s.append(time.monotonic() - began)

    writer = threading.Thread(target=keep_writing)
    writer.start()
    try:
        yield waits_s
    finally:
        over.set()
        writer.join()


@contextlib.contextmanager
def _greedy(kind: str, count: int, *where: str) -> Iterator[None]:
    argv = [sys.executable, "-m", "bench.greedy_clients", kind, str(count), *where]
    with subprocess.Popen(argv, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        assert child.stdout is not None
        with on_cores(child.pid, 1):
            child.stdout.readline()
            yield
            _say(f"answers to the {kind}: {child.communicate()[0].strip()}")


class Loads:
    """The cluster under measurement, and the loads on it."""

    def __init__(self, managers: list[ManagerProcess], fleet: Fleet, folder: Path, options: argparse.Namespace) -> None:
        self._managers = managers
        self._fleet = fleet
        self._options = options
        self._client = client_of(managers)
        self._admin = managers[0].admin
        self._credentials = folder / "admin"
        self._admin.save(self._credentials)

    def prepare(self) -> None:
        """Let the workers join, and start the tasks."""
        self._fleet.wait(lambda now: now.sessions == WORKERS, "the workers' sessions", _SETTLE_S)
        for number in range(SERVICES):
            self._client.services.create(replicated(f"s{number}", "app:1", replicas=REPLICAS))
        self._client.services.create(replicated("restless", "app:1", replicas=0))
        self._wait_running(TASKS)

    def measure(self, part: str, cores: float, report: Report) -> list[float | None]:
        """Run one load, add its checks to the report, and return the writer's waits."""
        load, leader_id = _name(part, cores), self._client.info().leader_id
        leader, *followers = sorted(self._managers, key=lambda manager: manager.node_id != leader_id)
        asked = followers[0] if part == "waiters" else leader
        with judged(self._managers, load, report.checks), contextlib.ExitStack() as stack:
            for follower in followers:
                stack.enter_context(on_cores(pid_of(follower), 1))
            writer = stack.enter_context(self._connect(asked))
            with on_cores(pid_of(leader), 1):  # on a tenth, the handshakes alone would take all of the time
                writer.connection.cluster_version()
                if part != "deploy":
                    stack.enter_context(_greedy(part, self._options.clients, asked.address, str(self._credentials)))
            stack.enter_context(on_cores(pid_of(leader), cores))
            began, spent_s = time.monotonic(), cpu_seconds(pid_of(leader))
            with _quiet_writer(lambda: writer.configs.create(_config())) as waits_s, self._changes(part):
                time.sleep(self._options.seconds / 2)
                took_s, said = _first_command(asked)
                time.sleep(max(0.0, self._options.seconds / 2 - took_s))
            share = (cpu_seconds(pid_of(leader)) - spent_s) / (time.monotonic() - began)
        _say(f"{load}: the leader used {share:.2f} cores; {report.checks[-1].seen}")
        report.figures.append(Figure(f"{load}: a new command", "s", [took_s]))
        seen = f"{waits_s.count(None)} of {len(waits_s)} writes failed; {said or 'the command worked'}"
        report.checks.append(Check(f"{load}: quiet clients are served", None not in waits_s and not said, seen))
        return waits_s

    def _connect(self, manager: ManagerProcess) -> Client:
        credentials = Credentials(self._admin.ca_pem, self._admin.certificate_pem, self._admin.key_pem)
        return Client(Access((Endpoint(manager.address, credentials),)), budget_s=BUDGET_S)

    @contextlib.contextmanager
    def _changes(self, part: str) -> Iterator[None]:
        if part == "deploy":
            service = {"image": "app:1", "deploy": {"replicas": LARGE_REPLICAS}}
            text = json.dumps({"services": {f"s{number}": service for number in range(LARGE_SERVICES)}})
            self._client.stacks.deploy_compose(stack := f"large-{new_id()[:6]}", text)
            yield
            self._wait_running(TASKS + LARGE_SERVICES * LARGE_REPLICAS)
            self._client.stacks.remove(stack)
        elif part == "watchers":
            self._client.services.scale("restless", REPLICAS)
            yield
            self._client.services.scale("restless", 0)
        else:
            yield
        self._wait_running(TASKS)

    def _wait_running(self, tasks: int) -> None:
        self._fleet.wait(lambda now: now.running == tasks, f"{tasks} running tasks", _SETTLE_S)


def _config() -> ConfigSpec:
    return ConfigSpec(annotations=Annotations(name=f"c{new_id()}"), data=b"x")


def _first_command(manager: ManagerProcess) -> tuple[float, str]:
    """Return how long a command took, and its error if it failed."""
    argv = [str(_CLI), "--state-dir", str(manager.state_dir), "--run-dir", str(manager.run_dir), "service", "ls"]
    began = time.monotonic()
    with (
        subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as command,
        on_cores(command.pid, 1),
    ):
        said = command.communicate()[1].strip()
    return time.monotonic() - began, f"exit {command.returncode}: {said}" if command.returncode else ""


def _ours(parts: Sequence[str], options: argparse.Namespace, report: Report) -> dict[str, list[float | None]]:
    """Return the writer's waits by the name of each load."""
    with tempfile.TemporaryDirectory(prefix="overload-", dir="/var/tmp") as name, managers_up(Path(name)) as managers:
        fleet = Fleet(managers, WORKERS, Path(name), processes=1)
        try:
            loads = Loads(managers, fleet, Path(name), options)
            with fleet.on_a_core():
                loads.prepare()
                return {
                    _name(part, cores): loads.measure(part, cores, report) for cores in options.cores for part in parts
                }
        finally:
            fleet.stop()


def _peer(options: argparse.Namespace) -> tuple[str, dict[str, list[float | None]]]:
    """Return the peer's name, and the waits of its writer by the name of each load."""
    found = {}
    with hosts_up(options.testbed, 3) as arena:
        peer = DockerSwarm(arena.hosts)
        peer.form()
        task = {"ContainerSpec": {"Image": arena.image_id}, "Placement": {"Constraints": ["node.labels.none==1"]}}
        for number in range(SERVICES):
            body = {"Name": f"s{number}", "TaskTemplate": task, "Mode": {"Replicated": {"Replicas": REPLICAS}}}
            peer.leader().engine.request("POST", "/services/create", body=body)
        for cores in options.cores:
            engine = (leader := peer.leader()).engine

            def write(request: Callable[..., object] = engine.request) -> None:
                request("POST", "/configs/create", body={"Name": f"c{new_id()}", "Data": "eA=="}, timeout_s=BUDGET_S)

            with contextlib.ExitStack() as stack:
                stack.enter_context(_greedy("readers", options.clients, str(engine.socket)))
                for host in arena.hosts:
                    (pid,) = peer.processes_of_manager(host)
                    stack.enter_context(on_cores(pid, cores if host is leader else 1))
                with _quiet_writer(write) as waits_s:
                    time.sleep(options.seconds)
            found[_name("readers", cores)] = waits_s
    return peer.name, found


def _name(part: str, cores: float) -> str:
    return f"{part}, {cores:g} core"


def _say(text: str) -> None:
    print(f"  {text}", file=sys.stderr, flush=True)


def main(argv: Sequence[str] | None = None) -> int:
    arguments = parser(__doc__, clients=300, seconds=14)
    arguments.add_argument("parts", nargs="*", metavar="PART", help="default: all")
    arguments.add_argument("--cores", type=float, nargs="+", default=[1, 0.1], help="default: 1 0.1")
    options = arguments.parse_args(argv)
    if unknown := sorted(set(options.parts) - set(PARTS)):
        arguments.error(f"there is no part {', '.join(unknown)}: there is {', '.join(PARTS)}")
    parts, report = options.parts or PARTS, Report("overload")
    own_parts = [part for part in parts if part != "swarm"]
    with on_cores(os.getpid(), os.cpu_count() or 1):  # the writer must not wait for other programs on this machine
        ours = _ours(own_parts, options, report) if own_parts else {}
        peer_name, theirs = _peer(options) if "swarm" in parts else ("", {})
    for load in ours | theirs:
        aims = [Limit("worst", 1.0)] if load == _name("readers", 1) else []
        if aims and theirs:
            aims.append(Limit("ratio", 0.5))
        longest = _longest(ours.get(load, ())), _longest(theirs.get(load, ()))
        report.figures.append(Figure(f"{load}: the writer's longest wait", "s", *longest, peer_name, aims))
    report.print()
    return int(report.failed)


def _longest(waits_s: Sequence[float | None]) -> list[float | None]:
    return [worst(waits_s)] if waits_s else []


if __name__ == "__main__":
    sys.exit(main())

"""What a stack costs its leader, at a usual size and at ten times that: one real manager, and simulated workers.

Stack      --services services of --replicas tasks in one network. Each has variables, every fifth a volume, and every
           tenth a published port. A team's deployer updates it, so the policy for teams judges that
Measured   the manager's CPU time to deploy it until its tasks run, to deploy it unchanged, to update all services until
           they have converged, and to remove it; and for each read, as the mean of --reads, through each way in.
           `--reads 0` leaves them out
Floor      the same for a tenth of the services. A ratio above ten grows faster than the job
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import json
import os
import socket
import ssl
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from swarm_api.client.client import Client
from swarm_api.node_paths import NodePaths
from swarm_api.specs_pb2 import WebConfig

from bench.figures import Figure, Limit, Report
from bench.fleet import Fleet, client_of, managers_up
from bench.side import BenchError
from testbed.process import cpu_seconds, run
from tests.integration.manager.processes import ManagerProcess
from tests.ports import free_ports

STACK, WORKERS, GROWTH = "shop", 5, 10
WAIT_S = 300.0
_CLI = Path(sys.executable).with_name("swarm-cli")


def compose_file(services: int, replicas: int, release: int) -> str:
    """Return the stack's file, in which every service names the release."""
    written: dict[str, object] = {}
    volumes: dict[str, object] = {}
    for number in range(services):
        deploy = {"replicas": replicas}
        environment = {"RELEASE": str(release), "PASSWORD": "hush"}
        service = {"image": "app:1", "restart": "always", "environment": environment, "deploy": deploy}
        if number % 5 == 0:
            service["volumes"] = [f"data{number}:/data"]
            volumes[f"data{number}"] = {}
        if number % 10 == 1:
            service["ports"] = [f"{20000 + number}:80"]
        written[f"s{number}"] = service
    return json.dumps({"services": written, "volumes": volumes})


class Site:
    """A manager, its ways in, and the CPU time that each step has taken."""

    def __init__(self, manager: ManagerProcess, fleet: Fleet) -> None:
        assert manager.process is not None
        self.used_ms: dict[str, float] = {}
        self._manager, self._fleet, self._pid = manager, fleet, manager.process.pid
        self._admin = client_of([manager])
        self._port = free_ports(1)[0]
        self._admin.edit_cluster(lambda spec: spec.web.CopyFrom(WebConfig(enabled=True, port=self._port)))
        self._cli("user", "create", "team", "--role", "deployer", "--namespace", STACK)
        self._token = self._cli("token", "create", "--user", "team").strip()
        self._team = Client.connect(token=self._token, budget_s=WAIT_S)

    def measure(self, services: int, replicas: int, reads: int) -> dict[str, float]:
        """Deploy, read, update and remove a stack. Return the milliseconds of each step."""
        self.used_ms = {}
        first, second = (compose_file(services, replicas, release) for release in (1, 2))
        with self._step("first deploy"):
            self._deploy(self._admin, first)  # a team gets only images that its namespace has run
        with self._step("unchanged deploy"):
            self._team.stacks.deploy_compose(STACK, first)
        with self._step("plan of an update"):
            self._team.stacks.deploy_compose(STACK, second, dry_run=True)
        if reads:
            self._measure_reads(reads)
        with self._step("update of all services"):
            self._deploy(self._team, second)
        with self._step("removal"):
            self._team.stacks.remove(STACK)
            self._fleet.wait(lambda now: now.running == 0, "the end of all tasks", WAIT_S)
        return self.used_ms

    def _measure_reads(self, times: int) -> None:
        for name, read in self._reads().items():
            read()  # the first one imports modules
            with self._step(name, times):
                for _ in range(times):
                    read()

    def _deploy(self, client: Client, text: str) -> None:
        version = client.stacks.deploy_compose(STACK, text).version
        client.wait_converged(client.services.of_stack(STACK), since_version=version, timeout_s=WAIT_S)

    def _reads(self) -> dict[str, Callable[[], object]]:
        return {
            "CLI: status": partial(self._cli, "status", check=False),
            "CLI: stack ps": partial(self._cli, "stack", "ps", STACK),
            "CLI: volume ls": partial(self._cli, "volume", "ls"),
            "gRPC: services": self._team.services.list,
            "gRPC: backups": self._admin.backups.list,
            "page: overview": self._team.overview,
            "JSON: ListServices": partial(self._post, "Control/ListServices"),
            "JSON: ListTasks": partial(self._post, "Control/ListTasks"),
            "Docker: /services": partial(self._get, "/services"),
            "Docker: /tasks": partial(self._get, "/tasks"),
        }

    @contextlib.contextmanager
    def _step(self, name: str, times: int = 1) -> Iterator[None]:
        before_s = cpu_seconds(self._pid)
        yield
        self.used_ms[name] = 1000 * (cpu_seconds(self._pid) - before_s) / times
        print(f"  {name}: {self.used_ms[name]:.0f} ms", file=sys.stderr, flush=True)

    def _cli(self, *words: str, check: bool = True) -> str:
        environment = os.environ | {"RAFTSWARM_RUN_DIR": str(self._manager.run_dir)}
        return run([_CLI, *words], env=environment, check=check, timeout_s=WAIT_S).stdout

    def _post(self, method: str) -> None:
        context = ssl.create_default_context(cadata=self._manager.credentials.ca_pem.decode())
        connection = http.client.HTTPSConnection("127.0.0.1", self._port, context=context)
        connection.request("POST", f"/api/v1/{method}", headers={"Authorization": f"Bearer {self._token}"})
        _read_answer(connection)

    def _get(self, path: str) -> None:
        connection = http.client.HTTPConnection("docker")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(str(NodePaths(self._manager.state_dir, self._manager.run_dir).docker_socket))
        connection.request("GET", path)
        _read_answer(connection)


def _read_answer(connection: http.client.HTTPConnection) -> None:
    with contextlib.closing(connection):
        answer = connection.getresponse()
        body = answer.read()
    if answer.status != http.client.OK:
        raise BenchError(f"a read was answered with {answer.status}: {body[:200]!r}")


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, number in {"services": 100, "replicas": 2, "reads": 5}.items():
        parser.add_argument(f"--{name}", type=int, default=number, help=f"default: {number}")
    options, report = parser.parse_args(argv), Report("stacks")
    few = options.services // GROWTH
    with tempfile.TemporaryDirectory(prefix="stacks-") as folder, managers_up(Path(folder), 1) as managers:
        fleet = Fleet(managers, WORKERS, Path(folder), processes=1)
        try:
            fleet.wait(lambda now: now.sessions == WORKERS, "the workers' sessions", WAIT_S)
            site = Site(managers[0], fleet)
            usual = site.measure(few, options.replicas, options.reads)
            large = site.measure(options.services, options.replicas, options.reads)
        finally:
            fleet.stop()
    limits = (Limit("ratio", GROWTH),)
    report.figures += [Figure(name, "ms", [large[name]], [usual[name]], f"{few} services", limits) for name in large]
    report.print()
    return 0


if __name__ == "__main__":
    sys.exit(main())

"""A cluster whose nodes change their versions under load, as docs/upgrading.md says."""

import itertools
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager

from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import UpdateStatus
from swarm_manager.core.state.codec import SCHEMA_VERSION

from testbed import locked_environment
from testbed.host import Host
from testbed.load import Load
from testbed.process import wait_until
from testbed.releases import Build
from testbed.swarm import STATE_DIR, Swarm
from tests.e2e.writers import Writer

PORT = 8080
TIMEOUT_S = 120
_SERVE = "mkdir -p /www && echo here > /www/index.html && exec httpd -f -p 80 -h /www"
#: What a manager of the previous release logs about a finalized cluster.
UNKNOWN_SCHEMA = f"schema version {SCHEMA_VERSION}"
_numbers = itertools.count()


class Upgrading:
    """Forms a cluster of the old build, with the service `web` on a published port."""

    def __init__(self, hosts: list[Host], old: Build) -> None:
        self.swarm, self._old = Swarm(hosts), old
        for host in hosts:
            old.install(host)
        self.swarm.form()
        self.swarm.cli("context", "create", "load")
        inits = filter(None, (host.init() for host in self.swarm.managers))
        sockets = (Endpoint(f"unix:/proc/{init.pid}/root/run/raftswarm/manager.sock", None) for init in inits)
        self.client = Client(Access(tuple(sockets)), budget_s=30)
        flags = ("--replicas", str(len(hosts)), "-p", f"{PORT}:80", "--update-monitor", "1s", "--init")
        self.swarm.cli("service", "create", "--name", "web", *flags, "busybox:local", "sh", "-c", _SERVE)
        for host in hosts:
            host.run(["curl", "-fm2", "--retry", "20", "--retry-all-errors", f"{host.address}:{PORT}"])

    def new_cli(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run the checkout's swarm-cli on the first host, whatever is installed there."""
        return self.swarm.hosts[0].run([locked_environment.environment() / "bin/swarm-cli", *words], check=False)

    def old_cli(self, *words: str) -> subprocess.CompletedProcess[str]:
        """The same for the old build's."""
        return self.swarm.hosts[0].run([*self._old.python, self._old.folder / "bin" / "swarm-cli", *words], check=False)

    def restart(self, host: Host, build: Build, stop: signal.Signals = signal.SIGTERM) -> None:
        """Do what the package does: replace the files, then restart the daemon."""
        build.install(host)
        self.stop_daemon(host, stop)
        self.swarm.start_daemon(host)
        wait_until(lambda: any(one.name == "swarm-worker" for one in host.processes()), "the daemon's start", TIMEOUT_S)

    @staticmethod
    def stop_daemon(host: Host, stop: signal.Signals = signal.SIGTERM) -> None:
        host.kill("swarm-worker", stop)
        wait_until(lambda: all(one.name != "swarm-worker" for one in host.processes()), "the daemon's end", TIMEOUT_S)

    def move(self, host: Host, build: Build) -> None:
        """Take one node to the build, and wait until it is back."""
        self.restart(host, build)
        self.client.upgrade.wait_for(host.name, build.version, TIMEOUT_S)

    def roll(self, build: Build, count: int | None = None) -> None:
        """Take the first `count` nodes of the plan to the build, or all."""
        hosts = {host.name: host for host in self.swarm.hosts}
        for node in self.client.upgrade.plan(build.version)[:count]:
            self.move(hosts[node_name(node)], build)

    def containers(self, prefix: str = "") -> set[tuple[str, str]]:
        """The containers that run and whose names begin so, and since when."""
        listed = ((host.engine, container) for host in self.swarm.hosts for container in host.engine.containers())
        found = (
            (engine, container["Id"]) for engine, container in listed if container["Names"][0][1:].startswith(prefix)
        )
        return {
            (name, engine.request("GET", f"/containers/{name}/json")["State"]["StartedAt"]) for engine, name in found
        }

    @contextmanager
    def load(self, budget_s: float, requests_a_second: float) -> Iterator[None]:
        """Assert that no write or read of an old and a new client fails, nor a request to any node's published port."""
        options = ("--read", f"--budget={budget_s}")
        writers = [
            Writer.start(self.swarm.hosts[0], f"load{next(_numbers)}", "load", options=options, python=python)
            for python in (self._old.python, (locked_environment.python(),))
        ]
        try:
            with Load(self.swarm.hosts, PORT, requests_a_second) as visitors:
                began = time.monotonic()
                yield
                took_s = time.monotonic() - began
                for writer in writers:
                    writer.wait_for(3, TIMEOUT_S)
                fared = visitors.stop()
        finally:
            errors = [error for writer in writers for error in writer.stop()]
        failures = [(host, *failure) for host, one in fared.items() for failure in one.failures]
        rounds, requests = sum(len(one.answers()) for one in writers), sum(one.requests for one in fared.values())
        print(
            f"\n{took_s:.1f} s; failed: {len(errors)} of {rounds} rounds of create, read and remove; {len(failures)} "
            f"of {requests} requests through the mesh (slowest: {max(one.slowest_s for one in fared.values()):.2f} s)"
        )
        assert (errors, failures) == ([], []), f"{errors}\n{failures}"

    @contextmanager
    def service_update(self, delay: str) -> Iterator[None]:
        """Begin an update of `web`, and assert that it completes with one new task for each slot."""
        before, variable = self.containers("web."), f"UPDATE={next(_numbers)}"
        self.swarm.cli("service", "update", "-d", "--env-add", variable, "--update-delay", delay, "web")
        yield

        def is_complete() -> bool:
            return self.client.services.get("web").update_status.state == UpdateStatus.STATE_COMPLETED

        wait_until(is_complete, "the end of the update", TIMEOUT_S, period_s=0.3)
        assert sum(variable in task.spec.container.env for task in self.client.tasks.list()) == len(before)
        assert not self.containers() & before

    def wait_for_log(self, host: Host, text: str) -> str:
        """The first line with this text that the host's manager logs."""
        find = ("grep", "-Fm1", text, STATE_DIR / "log/manager.log")
        self.swarm.wait(lambda: bool(host.run(find).stdout), text, TIMEOUT_S)
        return host.run(find).stdout

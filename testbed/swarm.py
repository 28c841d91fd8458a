"""A Raftswarm cluster on the hosts of a testbed, formed and asked as a person would: with swarm-cli, on the hosts.

The first hosts are managers and workers, the others workers. Nothing of the product is imported here, so that what
tests and the demo see is what users see.
"""

from __future__ import annotations

import json
import shlex
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from testbed import fork_server
from testbed.cluster import in_parallel
from testbed.errors import CommandFailed, HostUnavailable
from testbed.host import Host
from testbed.machine import Machine
from testbed.process import checked, wait_until

API_PORT = 2377
STATE_DIR = Path("/var/lib/raftswarm")
#: No traffic between hosts leaves this machine. A later flag can still turn encryption on.
INIT = ("swarm-cli", "init", "--overlay-encryption", "off")
DAEMON = ("swarm-worker",)
READY = "ready"
ASK_EVERY_S = 0.3  # more queries would take processor time from what they wait for
_LONGEST_PAUSE_S = 1.5
_CLI_MODULES = (
    "swarm_cli.main",
    "swarm_api.client.client",
    *(f"swarm_cli.commands.{name}" for name in ("info", "network", "node", "service", "stack", "up")),
    *(f"swarm_cli.commands.service_{name}" for name in ("details", "scaling", "specs")),
)

Document = dict[str, Any]


class Swarm:
    """The cluster on these hosts. It holds no state: any object made for the same hosts sees the same cluster."""

    def __init__(self, hosts: Sequence[Host], managers: int = 3) -> None:
        self.hosts = list(hosts)
        self.managers = self.hosts[:managers]

    # -- life

    def form(self, *init_flags: str) -> None:
        """Make the cluster: init on the first host, join the others; all hosts ready. Idempotent.

        A host that was a node before (its disk says so) gets its daemon started again instead.
        """
        in_parallel(self._start_known_daemon, self.hosts)
        first = self.hosts[0]
        if not self._is_node(first):
            first.run([*INIT, "--advertise-addr", first.address, *init_flags])
            self._start_at_boot(first)
        newcomers = [host for host in self.hosts[1:] if not self._is_node(host)]
        if newcomers:
            tokens = {role: self.cli("join-token", "-q", role).stdout.strip() for role in ("manager", "worker")}
            in_parallel(
                lambda host: self._join(host, tokens["manager" if host in self.managers else "worker"]), newcomers
            )
        self.wait_ready()

    def start_daemon(self, host: Host) -> None:
        """Start a node's daemon, as the machine's init system would after it died."""
        host.spawn(DAEMON, host.folder / "daemon.log")

    # -- asking

    def cli(
        self, *words: str | Path, host: Host | None = None, check: bool = True, timeout_s: float = 120
    ) -> subprocess.CompletedProcess[str]:
        """Run swarm-cli on a host, or on the first manager that can run it. In tests it starts from a fork server."""
        host = host or self._some_manager()
        if not fork_server.is_enabled() or isinstance(host, Machine) or host.own_installation.exists():
            return host.run(["swarm-cli", *words], check=check, timeout_s=timeout_s)
        arguments = [str(word) for word in words]
        shown = f"{host.name}: `swarm-cli {shlex.join(arguments)}`"
        try:
            done = fork_server.run(_CLI_MODULES, arguments, timeout_s, host)
        except subprocess.TimeoutExpired as error:
            raise CommandFailed(f"{shown} did not end within {timeout_s:g} s") from error
        except OSError as error:  # the host failed meanwhile
            done = subprocess.CompletedProcess(arguments, -signal.SIGKILL, "", str(error))
        return checked(done, shown) if check else done

    def ask(self, *words: str, host: Host | None = None) -> Any:
        """What a reading command answers, as data."""
        said = self.cli(*words, "--format", "json", host=host).stdout
        try:
            return json.loads(said)
        except json.JSONDecodeError as error:
            raise CommandFailed(f"swarm-cli {' '.join(words)} printed no JSON but: {said[:200]!r}") from error

    def nodes(self) -> list[Document]:
        found: list[Document] = self.ask("node", "ls")["nodes"]
        return found

    def leader(self) -> Host:
        """The host whose manager leads. Raises HostUnavailable while there is none."""
        for node in self.nodes():
            if (node.get("manager_status") or {}).get("leader"):
                return self._host(node["description"]["hostname"])
        raise HostUnavailable("the cluster has no leader at this moment")

    def tasks(self, stack: str) -> list[Document]:
        """The stack's tasks that are wanted running."""
        found: list[Document] = self.ask("stack", "ps", stack)["tasks"]
        return [task for task in found if task["desired_state"] == "running"]

    def running(self, stack: str) -> int:
        return [task["status"]["state"] for task in self.tasks(stack)].count("running")

    # -- waiting

    def wait_ready(self, count: int | None = None, timeout_s: float = 60) -> float:
        """Wait until so many nodes (all, by default) are ready; return the seconds that took."""
        wanted = len(self.hosts) if count is None else count

        def ready() -> bool:
            return [node["status"]["state"] for node in self.nodes()].count(READY) == wanted

        return self.wait(ready, f"{wanted} ready nodes", timeout_s)

    def wait_running(self, stack: str, count: int, timeout_s: float = 60) -> float:
        """Wait until exactly so many tasks of a stack run; return the seconds that took."""
        return self.wait(lambda: self.running(stack) == count, f"{count} running tasks of {stack}", timeout_s)

    def wait(self, probe: Callable[[], bool], what: str, timeout_s: float) -> float:
        """Wait for a state; while no manager can be asked (an election) the answer is `not yet`."""

        began = time.monotonic()

        def answered() -> bool:
            time.sleep(min((time.monotonic() - began) / 10, _LONGEST_PAUSE_S))  # a long wait asks more rarely
            try:
                return probe()
            except (CommandFailed, HostUnavailable):
                return False

        return wait_until(answered, what, timeout_s, period_s=ASK_EVERY_S)

    def describe(self, lines: int = 15) -> str:
        """What a person needs to see when something went wrong: nodes, and the end of every log."""
        parts = [f"node ls:\n{self._try('node', 'ls')}"]
        for host in self.hosts:
            for log in self.logs(host):
                text = log.read_text(errors="replace").splitlines()[-lines:]
                parts.append(f"{host.name} {log.name}:\n" + "\n".join(text))
        return "\n\n".join(parts)

    # -- inside

    def _join(self, host: Host, token: str) -> None:
        host.run(["swarm-cli", "join", "--token", token, f"{self.hosts[0].address}:{API_PORT}"])
        self._start_at_boot(host)

    def _start_at_boot(self, host: Host) -> None:
        host.forget_boot_commands()
        if not isinstance(host, Machine):  # there, systemd does it
            host.at_boot(DAEMON)

    def _start_known_daemon(self, host: Host) -> None:
        runs = any(process.name == DAEMON[0] for process in host.processes())
        if self._is_node(host) and not runs:
            self.start_daemon(host)

    def _is_node(self, host: Host) -> bool:
        return host.run(["test", "-e", STATE_DIR / "node" / "node.json"], check=False).returncode == 0

    def _some_manager(self) -> Host:
        for host in self.managers:
            if host.powered() and not host.cgroup.frozen():
                return host
        raise HostUnavailable("no host with a manager is powered on")

    def _host(self, name: str) -> Host:
        return next(host for host in self.hosts if host.name == name)

    def _try(self, *words: str) -> str:
        try:
            done = self.cli(*words, check=False, timeout_s=15)
        except (CommandFailed, HostUnavailable) as error:
            return str(error)
        return done.stdout + done.stderr

    def logs(self, host: Host) -> list[Path]:
        init = host.init()
        inside = Path(f"/proc/{init.pid}/root{STATE_DIR}/log") if init else host.folder / "raftswarm" / "log"
        ours = (host.folder / name for name in ("boot.log", "daemon.log"))
        return [*sorted(inside.glob("*.log")), *(log for log in ours if log.exists())]

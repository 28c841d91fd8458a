"""The two sides that play the same days: docker compose on one engine, and a cluster."""

import time
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed import clients
from testbed.cluster import Testbed, in_parallel
from testbed.engine import DEFAULT_OPTIONS
from testbed.host import Host
from testbed.process import checked
from testbed.registry import USER
from testbed.swarm import Document, Swarm
from tests.e2e.applications.outside import PASSWORD, Outside, Refused
from tests.e2e.applications.users import COMMAND_TIMEOUT_S, Done, User

_NODES = 3
_ENGINE, _STORE = "28", "containerd"


class Side(ABC):
    """Hosts that run compose projects. Each command and its output go to the file `transcript`."""

    name: str
    author: User  # has the first checkout of each project

    def __init__(self, testbed: Testbed, hosts: Sequence[Host], outside: Outside, folder: Path) -> None:
        self.testbed = testbed
        self.hosts = list(hosts)
        self.outside = outside
        self.transcript = folder / f"{self.name}.log"
        outside.registry.be_trusted_by(hosts)

    def project(self, source: Path, name: str, variables: Mapping[str, str]) -> "Project":
        """Give this side its own copy of a project, which belongs to an ordinary user."""
        return Project(self, self.author, self.author.start_repository(source, name, variables))

    def command(self, *words: str | Path, user: User | None = None) -> Done:
        """Run docker compose or swarm-cli, for a user or for root. Raises CommandFailed unless it succeeds."""
        began = time.monotonic()
        done = self._run(words, user)
        shown = " ".join(map(str, words))
        ending = f"exit code {done.returncode} after {time.monotonic() - began:.0f} s"
        with self.transcript.open("a") as file:
            file.write(f"{time.strftime('%X')} $ {shown}\n{done.stdout}{done.stderr}{ending}\n\n")
        return checked(done, f"`{shown}`")

    def powered(self) -> list[Host]:
        return [host for host in self.hosts if host.powered()]

    def cut_power(self) -> None:
        in_parallel(Host.power_off, self.hosts)
        in_parallel(self.testbed.power_on, self.hosts)

    @abstractmethod
    def labels(self, project: str) -> tuple[str, str]:
        """Return the label that a project's containers have, and the key of the one that names their service."""

    @abstractmethod
    def _run(self, words: Sequence[str | Path], user: User | None) -> Done: ...


class Compose(Side):
    """The oracle."""

    name = "compose"

    def __init__(self, testbed: Testbed, host: Host, outside: Outside, folder: Path) -> None:
        super().__init__(testbed, [host], outside, folder)
        self.author = User.create(host, "ann", 1000)
        self._compose = clients.Docker(host, clients.compose(5), socket=clients.ENGINE_SOCKET, has_buildx=False)
        docker = clients.Docker(host, socket=clients.ENGINE_SOCKET, has_buildx=False)
        docker("login", "--username", USER, "--password-stdin", outside.registry.address, stdin=PASSWORD)

    def labels(self, project: str) -> tuple[str, str]:
        return f"com.docker.compose.project={project}", "com.docker.compose.service"

    def _run(self, words: Sequence[str | Path], user: User | None) -> Done:
        """Run compose as root, as the user would with sudo."""
        return self.hosts[0].run(self._compose.argv(*words), check=False, timeout_s=COMMAND_TIMEOUT_S)


class Cluster(Side):
    """Three managers that are logged in to the registry, and back up all data to a shared folder.

    Its two users deploy from the host outside, so no node has the path of a project.
    """

    name = "cluster"

    def __init__(self, testbed: Testbed, hosts: Sequence[Host], outside: Outside, folder: Path) -> None:
        super().__init__(testbed, hosts, outside, folder)
        self.swarm = Swarm(hosts)
        self.swarm.form()
        self.command("cluster", "update", "--node-down-after", "15s")  # a busy machine is no lost one
        login = ["swarm-cli", "registry", "login", "--username", USER, "--password-stdin", outside.registry.address]
        hosts[0].run(login, stdin=PASSWORD)
        target, passphrase = folder / "backups", folder / "passphrase"
        target.mkdir()
        passphrase.write_text(PASSWORD)
        self.command("backup-target", "add", "shared", target, "--passphrase-file", passphrase)
        self.command("backups", "default", "--target", "shared")
        self.author = self._admit("ann", 1000, folder)
        self.colleague = self._admit("bob", 1001, folder)

    def cut_power(self) -> None:
        super().cut_power()
        self.swarm.wait_ready(timeout_s=COMMAND_TIMEOUT_S)

    def remove_volumes(self) -> None:
        """Delete what `down --volumes` keeps: the volumes of the projects' folders."""
        volumes = self.swarm.ask("volume", "ls").get("volumes", [])
        if names := [volume["spec"]["annotations"]["name"] for volume in volumes]:
            self.command("volume", "rm", "--force", *names)

    def replace(self, lost: Host) -> None:
        """Have a blank machine join in the place of a destroyed one."""
        survivors = self.powered()
        self.testbed.up(1 + _NODES, store=_STORE)
        self.outside.registry.be_trusted_by([lost])
        Swarm([*survivors, lost]).form()

    def labels(self, project: str) -> tuple[str, str]:
        return f"com.docker.stack.namespace={project}", "swarm.service.name"

    def _admit(self, name: str, uid: int, folder: Path) -> User:
        """Create a user outside, who has a context for this cluster."""
        user = User.create(self.outside.host, name, uid)
        exported = folder / f"{name}.context"
        self.command("context", "create", name)
        self.command("context", "export", name, exported)
        self.command("context", "rm", name)
        user.run("cp", exported, user.home)
        self.command("context", "import", name, exported.name, user=user)
        self.command("context", "use", name, user=user)
        return user

    def _run(self, words: Sequence[str | Path], user: User | None) -> Done:
        if user:
            return user.run("swarm-cli", *words, check=False)
        return self.swarm.cli(*words, check=False, timeout_s=COMMAND_TIMEOUT_S)


@dataclass(frozen=True)
class Project:
    """A compose project on one side. What runs is read from the engines, not from compose or the managers."""

    side: Side
    user: User
    folder: Path  # on the user's host

    def command(self, *words: str) -> Done:
        return self.side.command("-f", self.folder / "compose.yaml", *words, user=self.user)

    def up(self, *words: str) -> Done:
        """Deploy as each side's users do: compose would stay attached without `-d`; swarm-cli waits less with it."""
        return self.command("up", *(["-d"] if isinstance(self.side, Compose) else []), *words)

    def containers(self) -> dict[str, tuple[Host, Document]]:
        """Return the running container of each service, with its host."""
        of_project, service_key = self.side.labels(self.folder.name)
        return {
            listed["Labels"][service_key].removeprefix(f"{self.folder.name}_"): (host, listed)
            for host in self.side.powered()
            for listed in host.engine.containers(label=of_project)
        }

    def releases(self) -> dict[str, int]:
        """Return the release of the image that each service runs."""
        return {service: int(listed["Labels"]["release"]) for service, (_, listed) in self.containers().items()}

    def execute(self, service: str, *command: str) -> str:
        containers = self.containers()
        if service not in containers:
            raise Refused(f"{service} has no running container")
        host, listed = containers[service]
        return host.run(["docker", "exec", listed["Id"], *command]).stdout

    def http(
        self,
        port: int,
        path: str,
        body: str | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_s: float = 30,
    ) -> str:
        """Ask a published port from outside."""
        address = self.side.powered()[0].address, port
        return self.side.outside.request(address, path, body, headers or {}, timeout_s)


def set_up(testbed: Testbed, folder: Path, *, with_cluster: bool = True) -> list[Side]:
    """Boot the oracle n1, the nodes n2 to n4, and n5 outside. Return the oracle's side first."""
    testbed.down()
    outside_host = Host(testbed.layout, testbed.switch, testbed.layout.host_name(2 + _NODES))
    options = [*DEFAULT_OPTIONS, f"--dns={outside_host.address}"]  # an engine would fall back to public name servers
    oracle, *nodes = testbed.up(1 + _NODES if with_cluster else 1, options, engine=_ENGINE, store=_STORE)
    outside = Outside(outside_host, folder / "registry")
    compose = Compose(testbed, oracle, outside, folder)
    return [compose, Cluster(testbed, nodes, outside, folder)] if with_cluster else [compose]

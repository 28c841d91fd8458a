"""The cluster, the team's laptop with its checkout, and what the engines say of the application."""

import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from testbed.cluster import Testbed, in_parallel
from testbed.git_server import GitServer
from testbed.host import Host
from testbed.registry import Registry
from testbed.swarm import Swarm
from tests.e2e.manual_reader import DEADLINE_S, Reader
from tests.e2e.month.images import IMAGES
from tests.e2e.month.visitors import Browser

PAGE = "use/web-application.md"
DOMAIN = "notes.test"
SITE = f"www.{DOMAIN}"
NODES = 3


class Premises:
    """Three managers, and a host outside with the registry, the git server, the checkout and the visitors."""

    def __init__(self, testbed: Testbed, folder: Path) -> None:
        self.testbed = testbed
        self.nodes = testbed.renew(NODES)
        self.laptop = Host(testbed.layout, testbed.switch, testbed.layout.host_name(NODES + 1))
        self.laptop.power_on(None)
        self.registry = self._start_registry(folder / "registry")
        self.git = GitServer(folder / "git", self.laptop)
        self.git.set_token("")
        self.git.be_trusted_by(self.nodes)
        self.swarm = Swarm(self.nodes)
        self._form(folder)
        self.reader = Reader([PAGE], self.git.work)
        self._check_out()
        roots_file = folder / "routes.pem"
        roots_file.write_text(self.swarm.cli("route", "ca").stdout)
        self.browser = Browser(self.laptop, self.nodes, roots_file)
        self._roots_file = roots_file

    def follow(self, section: str, block: int = 0) -> str:
        """Type a block of the page, and return its output."""
        return self.reader.follow(f"{PAGE}#{section}", self.laptop, block)

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        return self.reader.type(script + "\n", self.laptop)

    def run(self, script: str) -> str:
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}: {done.stderr}"
        return done.stdout

    def wait(self, probe: Callable[[], object], what: str) -> None:
        self.swarm.wait(lambda: bool(probe()), what, DEADLINE_S)

    def browser_on(self, host: Host) -> Browser:
        return Browser(host, self.nodes, self._roots_file)

    def containers(self, service: str) -> list[tuple[Host, str]]:
        """Return the containers of a service that run, as the engines have them."""
        listing = ["docker", "ps", "-q", f"--filter=label=swarm.service.name={service}"]
        powered = [node for node in self.nodes if node.powered()]
        return [(node, container) for node in powered for container in node.run(listing).stdout.split()]

    def node_of(self, service: str) -> Host:
        return self.containers(service)[0][0]

    def inside(self, service: str, *command: str) -> str:
        """Run a command in a container of the service, by its engine."""
        node, container = self.containers(service)[0]
        return node.run(["docker", "exec", container, *command]).stdout

    def sql(self, statement: str, stack: str = "notes") -> list[str]:
        return self.inside(f"{stack}_postgres", "psql", "-Atc", statement).splitlines()

    def rows(self, stack: str = "notes") -> dict[str, str]:
        """Return the texts of all notes and the names of all customers, each with the name of its file."""
        query = "SELECT text, file FROM notes_note UNION ALL SELECT name, '' FROM notes_customer"
        return dict(line.split("|") for line in self.sql(query, stack))

    def uploads(self, stack: str = "notes") -> dict[str, str]:
        """Return the SHA-256 of each file in the volume."""
        sums = self.inside(f"{stack}_nginx", "find", "/srv/media", "-type", "f", "-exec", "sha256sum", "{}", "+")
        return {name: digest for digest, name in re.findall(r"(\w+) +/srv/media/(.*)", sums)}

    def _start_registry(self, folder: Path) -> Registry:
        folder.mkdir()
        registry = Registry(self.laptop, 5000, folder)
        registry.start(tls=True)
        registry.be_trusted_by(self.nodes)
        for name, image in IMAGES.items():
            registry.publish(image.build(name))
        # The BuildKit of Docker 20.10 ignores a registry's own certificate, so the nodes get the base image beforehand.
        in_parallel(lambda node: node.run(["docker", "pull", f"{registry.address}/python:3"]), self.nodes)
        return registry

    def _form(self, folder: Path) -> None:
        self.swarm.form()
        self.swarm.cli("cluster", "update", "--node-down-after", "20s")  # a busy machine is no lost one
        target, passphrase, context = folder / "backups", folder / "passphrase", folder / "ann.context"
        target.mkdir()
        passphrase.write_text("a month of notes")
        self.swarm.cli("backups", "target", "add", "shared", target, "--passphrase-file", passphrase)
        self.swarm.cli("context", "create", "ann")
        self.swarm.cli("context", "export", "ann", context)
        self.swarm.cli("context", "rm", "ann")
        self.swarm.cli("context", "import", "ann", context, host=self.laptop)
        self.swarm.cli("context", "use", "ann", host=self.laptop)

    def _check_out(self) -> None:
        """Put the application and the page's files into the checkout. Its images come from our registry."""
        checkout, registry = self.reader.folder, self.registry.address
        shutil.copytree(Path(__file__).with_name("project"), checkout, dirs_exist_ok=True)
        (checkout / "gitignore").rename(checkout / ".gitignore")
        dockerfile = checkout / "Dockerfile"
        dockerfile.write_text(dockerfile.read_text().replace("FROM ", f"FROM {registry}/"))
        self.reader.own_values |= {f"image: {name}": f"image: {registry}/{name}" for name in IMAGES}
        self.reader.own_values |= {"https://git.example.com/notes.git": self.git.https_url, "example.com": DOMAIN}
        self.reader.save(f"{PAGE}#the-project", "compose.yaml")
        self.reader.save(f"{PAGE}#the-project", ".env", 1)
        self.reader.save(f"{PAGE}#deploy", "deploy.sh")

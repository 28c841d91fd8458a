"""The Docker engine of this computer, through the `docker` command."""

import json
import os
import socket
import subprocess
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from swarm_cli.errors import CliError
from swarm_cli.local_cluster.plan import LABEL, LOOPBACK, NETWORK, engine_refusal

# These would choose another engine, builder or platform.
_IGNORED = ("DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "BUILDX_BUILDER", "DOCKER_DEFAULT_PLATFORM")
_NEEDS = "a local cluster needs Docker Desktop, or Docker Engine as root, on this computer"
_LAST_LINES = 6


class DockerError(CliError):
    """A `docker` command failed."""


@dataclass(frozen=True)
class Engine:
    """The engine at a socket, which is given as `unix://PATH`."""

    host: str

    @classmethod
    def find(cls) -> Self:
        """Return the engine that `docker` uses; CliError if nodes cannot run on it."""
        if "podman" in _docker(["--version"], os.environ).lower():
            raise CliError(f"The 'docker' command is Podman; {_NEEDS}.")
        host = _docker(["context", "inspect", "--format={{.Endpoints.docker.Host}}"], os.environ)
        choose = f"{_NEEDS}. Choose one with 'docker context use', or with DOCKER_HOST."
        if not host.startswith("unix://"):
            raise CliError(f"The engine at {host} may be on another machine; {choose}")
        found = cls(f"unix://{os.path.realpath(host.removeprefix('unix://'))}")
        try:
            version = json.loads(found.run("version", "--format={{json .Server}}"))
            options = json.loads(found.run("info", "--format={{json .SecurityOptions}}"))
        except DockerError as error:
            raise CliError(f"{error} Start Docker, and check that you may use its socket.") from error
        if refusal := engine_refusal(version, options or ()):
            raise CliError(f"The engine at {host} {refusal}; {choose}")
        return found

    def run(self, *words: str, data: bytes = b"", variables: Mapping[str, str] | None = None) -> str:
        """Return what a `docker` command prints; DockerError if it fails."""
        environment = {name: value for name, value in os.environ.items() if name not in _IGNORED}
        return _docker(words, {**environment, **(variables or {}), "DOCKER_HOST": self.host}, data)

    def listed(self, noun: str, *fields: str, kind: str = "") -> list[list[str]]:
        """Return these fields of the local cluster's containers, volumes, networks or images."""
        label = f"{LABEL}={kind}" if kind else LABEL
        template = "\t".join(f"{{{{{field}}}}}" for field in fields)
        everything = ["--all"] if noun == "container" else []
        said = self.run(noun, "ls", *everything, f"--filter=label={label}", f"--format={template}")
        return [line.split("\t") for line in said.splitlines()]

    def start_on_free_port(
        self,
        ports: Iterable[int],
        arguments: Callable[[int], Sequence[str]],
        variables: Mapping[str, str] | None = None,
    ) -> int:
        """Start a container with the `arguments` for the first of the local ports that can be had, and return that."""
        common = ["--init", "--restart=unless-stopped", "--pull=never", f"--network={NETWORK}"]
        common += [f"--env={name}" for name in variables or ()]  # a proxy's password stays off the command line
        for port in ports:
            if _is_served(port):  # on a Mac, Docker would take the port from a program that listens on all addresses
                continue
            container = self.run("create", *common, *arguments(port), variables=variables)
            try:
                self.run("start", container)
            except DockerError as error:
                self.run("rm", "--force", container)
                if f":{port}" not in str(error):
                    raise
            else:
                return port
        raise CliError(f"The ports {', '.join(map(str, ports))} of {LOOPBACK} are all taken; free one of them.")


def _is_served(port: int) -> bool:
    try:
        socket.create_connection(("localhost", port), timeout=1).close()
    except OSError:
        return False
    return True


def _docker(words: Sequence[str], environment: Mapping[str, str], data: bytes = b"") -> str:
    command = ["docker", *words]
    try:
        done = subprocess.run(command, input=data, env=environment, capture_output=True, check=False)
    except OSError as error:
        raise CliError(f"The 'docker' command cannot be run ({error.strerror}); {_NEEDS}.") from error
    if done.returncode:
        lines = (done.stdout + done.stderr).decode(errors="replace").splitlines()
        raise DockerError(f"'docker {words[0]}' failed: {' '.join(lines[-_LAST_LINES:]).strip().rstrip('.')}.")
    return done.stdout.decode(errors="replace").strip()

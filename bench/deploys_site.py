"""One stack with a plain site on either orchestrator: how it is deployed, and what its visitors get."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.arena import IMAGE, Arena, hosts_up
from bench.docker_swarm import DockerSwarm
from bench.raftswarm import Raftswarm
from bench.side import BenchError, Side
from testbed import plain_site
from testbed.host import Host
from testbed.plain_site import Release
from testbed.process import wait_until
from testbed.visitor import FAILURES, Visitor

FIRST_RELEASE = "old"
_ENGINE = "28"  # Debian's `docker stack deploy` cannot wait
_COMMAND_LIMIT_S = 330  # longer than swarm-cli waits; Docker has no limit
_REQUEST_LIMIT_S = 5
_CALL = f"timeout {_REQUEST_LIMIT_S} wget -qO- http://web/ || echo failed"


@contextlib.contextmanager
def sides_up(testbed: str) -> Iterator[tuple[Arena, Side, Side]]:
    """Form both orchestrators on three hosts. A fourth host is the visitors'."""
    with hosts_up(testbed, 4, engine=_ENGINE) as arena:
        ours, peer = Raftswarm(arena.hosts[:3]), DockerSwarm(arena.hosts[:3])
        ours.form()
        peer.form()
        yield arena, ours, peer


@dataclass(frozen=True)
class Site:
    """A stack whose service `web` is reached by its name and, on Raftswarm, by a route and a published port.

    Docker Swarm's mesh and virtual IPs need IPVS, which not every kernel has. So its `web` is in dnsrr mode.
    """

    arena: Arena
    side: Side
    number: int
    replicas: int
    has_caller: bool = False  # a service that keeps asking by name

    @property
    def urls(self) -> dict[str, str]:
        """The site's address for each way from outside."""
        route = f"http://{self._stack}.test"
        return {"route": route, "published port": f"{route}:{self._port}"} if self._is_ours else {}

    def open(self, keys: Release | None = None) -> None:
        """Deploy the first release with these further keys, and wait until it answers in every way."""
        done = self.deploy(plain_site.good_release(FIRST_RELEASE) | (keys or {}))
        if done.returncode:
            raise BenchError(f"{self.side.name} did not deploy {self._stack}: {done.stderr}")
        self.wait_for(FIRST_RELEASE)
        if self.has_caller:
            wait_until(lambda: self.answers_by_name()[-6:] == [FIRST_RELEASE] * 6, "answers by name", 120, 1)

    def deploy(self, release: Release) -> subprocess.CompletedProcess[str]:
        """Run the command that deploys the release and waits for it."""
        file = self.side.hosts[0].folder / f"{self._stack}.yaml"
        file.write_text(json.dumps({"services": self._services(release)}))
        flags = [] if self._is_ours else ["--detach=false", "--resolve-image=never"]
        return self._stack_command("deploy", "--quiet", *flags, "-c", str(file))

    def wait_for(self, release: str) -> None:
        wait_until(lambda: set(self.ask_everywhere()) == {release}, f"the answers of {self._stack}", 120, 1)

    def remove(self) -> None:
        self._stack_command("rm")

    def ask(self, url: str, via: Host) -> str:
        """Return the name of the release that answers on a new connection, or else what the visitor sees."""
        try:
            with Visitor(self.arena.hosts[-1], Path(os.devnull)).connect(url, via, _REQUEST_LIMIT_S) as connection:
                answer = connection.ask()
        except FAILURES as error:
            return type(error).__name__
        return answer.text.strip() if answer.is_ok() else str(answer.status)

    def ask_everywhere(self) -> list[str]:
        """Ask through every node, or by name if no way leads in from outside."""
        if not self.urls:
            return self._ask_caller("exec", "sh", "-c", f"for _ in 1 2 3; do {_CALL}; done")
        return [self.ask(url, node) for url in self.urls.values() for node in self.side.hosts]

    def answers_by_name(self) -> list[str]:
        """Return all that the caller has got so far."""
        return self._ask_caller("logs")

    def _ask_caller(self, command: str, *arguments: str) -> list[str]:
        for host in self.side.hosts:
            for container in host.engine.containers(label=f"{self.side.service_label}={self._stack}_caller"):
                return host.run(["docker", command, container["Id"], *arguments]).stdout.split()
        raise BenchError(f"the caller of {self._stack} does not run")

    @property
    def _is_ours(self) -> bool:
        return isinstance(self.side, Raftswarm)

    @property
    def _port(self) -> int:
        return (8100 if self._is_ours else 8200) + self.number

    @property
    def _stack(self) -> str:
        return f"site{self._port}"

    def _services(self, release: Release) -> dict[str, Any]:
        services = {"web": plain_site.service(release, deploy={"replicas": self.replicas})}
        if self.has_caller:
            services["caller"] = plain_site.service(plain_site.shell(f"while sleep 0.25; do {_CALL}; done"))
        if self._is_ours:
            services["web"] |= {"ports": [f"{self._port}:80"], "x-routes": [self.urls["route"]]}
            return services
        services.setdefault("caller", plain_site.service(plain_site.shell("exec sleep 99999")))
        for service in services.values():
            service.setdefault("deploy", {})["endpoint_mode"] = "dnsrr"
            del service["pull_policy"]  # Docker Swarm refuses the key
            if service["image"] == IMAGE:
                service["image"] = self.arena.image_id
        return services

    def _stack_command(self, *words: str) -> subprocess.CompletedProcess[str]:
        program = "swarm-cli" if self._is_ours else "docker"
        command = ["timeout", str(_COMMAND_LIMIT_S), program, "stack", *words, self._stack]
        return self.side.hosts[0].run(command, check=False, timeout_s=2 * _COMMAND_LIMIT_S)

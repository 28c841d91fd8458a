"""Whether real projects survive: each is deployed on four hosts, updated, and loses the node with most of its volumes.

Replaced   by an override file: images, commands and health checks (busybox's web server), the user, and what would give
           privileges or needs higher limits. Networks, ports, volumes, files and order are the project's
Checked    after each step: every service runs; it reaches those that it depends on by name; each of its volumes has
           the files that all users of the volume wrote at the beginning. While the node is off, what needs none of
           its volumes, and depends on nothing that does, runs elsewhere
"""

from __future__ import annotations

import sys
import tempfile
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from shlex import quote

from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import Project, load
from swarm_api.compose.validate import dependencies
from swarm_api.naming import SERVICE_NAME_LABEL, name_in_stack
from swarm_api.spec.networks import is_network
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import Mount, RestartPolicy

from bench.arena import IMAGE, Arena, hosts_up, parser
from bench.figures import Check, Report
from bench.side import BenchError
from testbed.errors import TestbedError
from testbed.host import Host
from testbed.layout import CHECKOUT
from testbed.process import wait_until
from testbed.swarm import Swarm

PORT = 65000
TIMEOUT_S = 420
RESET = ("build", "command", "pull_policy", "platform", "ulimits", "privileged", "cap_add", "devices", "healthcheck")


def main(argv: Sequence[str] | None = None) -> int:
    arguments = parser(__doc__)
    arguments.add_argument(
        "--file", type=Path, action="append", help="a compose file in its project (default: an example)"
    )
    options = arguments.parse_args(argv)
    report = Report("compose_projects")
    for file in options.file or [CHECKOUT / "examples" / "blog" / "compose.yaml"]:
        with hosts_up(options.testbed, 4) as arena, tempfile.TemporaryDirectory() as folder:
            try:
                holds, seen = True, Trial(arena, file.absolute(), Path(folder, "override.yaml")).run()
            except (TestbedError, ComposeError) as error:
                holds, seen = False, str(error)
        print(f"  {file}: {seen}", file=sys.stderr, flush=True)
        report.checks.append(Check(file.absolute().parent.name, holds, seen))
    report.print()
    return int(report.failed)


class Trial:
    """One project on a cluster of its own."""

    def __init__(self, arena: Arena, file: Path, override: Path) -> None:
        self._arena, self._file, self._override = arena, file, override
        self._swarm = Swarm(arena.hosts)
        self._project = load([str(file)], environ={})
        self._shorts = {name_in_stack(self._project.name, short): short for short in self._project.services}
        self._one_shots = awaited_one_shots(self._project)
        request = convert(self._project, self._project.name).request
        self._external_volumes = request.external_volumes
        specs = {spec.annotations.name: spec for spec in request.services}
        never = RestartPolicy.CONDITION_NONE
        self._one_shots |= {self._shorts[name] for name, spec in specs.items() if spec.task.restart.condition == never}
        self._specs = {name: spec for name, spec in specs.items() if self._shorts[name] not in self._one_shots}

    def run(self) -> str:
        """What was seen; TestbedError says what did not hold."""
        start = time.monotonic()
        self._swarm.form()
        self._swarm.cli("cluster", "update", "--policy", "privileged")
        for name in self._external_volumes:
            self._swarm.cli("volume", "create", name)
        self._deploy(1)
        for name, (host, container) in self._containers().items():
            if marks := [f"{mount.target}/{name}" for mount in _volumes(self._specs[name]) if not mount.read_only]:
                host.run(["docker", "exec", container, "touch", *marks])
        self._check(1)
        self._deploy(2)
        self._check(2)
        loss = self._lose_a_node()
        volumes = {mount.source for spec in self._specs.values() for mount in _volumes(spec)}
        return (
            f"{len(self._project.services)} services, {len(volumes)} volumes; {loss}; {self._check(2)} checks "
            f"held after each step; {time.monotonic() - start:.0f} s"
        )

    def _deploy(self, version: int) -> None:
        services = {}
        for name, service in self._project.services.items():
            program = "'true'" if name in self._one_shots else f"httpd -f -p {PORT} -h /etc"
            services[name] = stand_in(service, program, version)
        self._override.write_text(override_file(services))
        files = ("-c", self._file, "-c", self._override)
        self._swarm.cli(
            "stack", "deploy", *files, "--timeout", str(TIMEOUT_S), self._project.name, timeout_s=TIMEOUT_S + 60
        )

    def _containers(self) -> dict[str, tuple[Host, str]]:
        """A running container of each service, as the engines say."""
        return {
            one["Labels"][SERVICE_NAME_LABEL]: (host, one["Id"])
            for host in filter(Host.powered, self._arena.hosts)
            for one in host.engine.containers(label=SERVICE_NAME_LABEL)
            if one["Labels"][SERVICE_NAME_LABEL] in self._specs
        }

    def _lose_a_node(self) -> str:
        places = {name: host for name, (host, _) in self._containers().items()}
        weights = Counter(host for name, host in places.items() for _ in _volumes(self._specs[name]))
        victim = max(self._arena.hosts, key=lambda host: weights[host])
        lost = {name for name, host in places.items() if host is victim}

        def waits(name: str) -> bool:
            if name not in lost:
                return False
            return bool(_volumes(self._specs[name])) or any(waits(one.service) for one in self._specs[name].depends_on)

        waiting = set(filter(waits, lost))
        victim.run(["sync"])
        victim.power_off()
        self._swarm.wait_ready(len(self._arena.hosts) - 1)
        wait_until(lambda: set(self._containers()) >= lost - waiting, "services on other nodes", TIMEOUT_S, 1)
        self._arena.testbed.power_on(victim)
        self._swarm.wait_ready()
        self._deploy(2)  # changes nothing, and waits until all runs
        return f"with {victim.name}, {len(lost - waiting)} moved and {len(waiting)} waited"

    def _check(self, version: int) -> int:
        containers, count = self._containers(), 0
        for name, spec in self._specs.items():
            if name not in containers:
                raise BenchError(f"{name} does not run")
            checks = [f"test $TRIAL = {version}", *self._reads(spec), *self._requests(spec)]
            host, container = containers[name]
            host.run(["docker", "exec", container, "sh", "-exc", "; ".join(checks)])
            count += len(checks)
        return count

    def _reads(self, spec: ServiceSpec) -> list[str]:
        return [
            f"test -e {quote(mount.target)}/{writer}"
            for mount in _volumes(spec)
            for writer, other in self._specs.items()
            if any(one.source == mount.source and not one.read_only for one in _volumes(other))
        ]

    def _requests(self, spec: ServiceSpec) -> list[str]:
        needed = (one.service for one in spec.depends_on if one.service in self._specs)
        reached = (name for name in needed if _networks(spec) & _networks(self._specs[name]))
        return [
            f"timeout 20 wget -Y off -q -O /dev/null http://{self._shorts[name]}:{PORT}/hostname" for name in reached
        ]


def awaited_one_shots(project: Project) -> set[str]:
    """Return the services whose completion others wait for."""
    return {
        name
        for service in project.services.values()
        for name, options in dependencies(service).items()
        if options.get("condition") == "service_completed_successfully"
    }


def stand_in(service: Mapping[str, object], program: str, version: int) -> dict[str, str]:
    """Return the keys that make a service run a program of busybox. The program and the values are YAML."""
    keys = dict.fromkeys(RESET, "!reset null") | {"image": IMAGE, "entrypoint": program, "user": "root"}
    keys |= {"stop_signal": "SIGKILL", "environment": f"{{TRIAL: {version}}}"}
    if service.get("healthcheck"):
        keys["healthcheck"] = "!override {test: [CMD, 'true'], interval: 10s}"
    return keys


def override_file(services: Mapping[str, Mapping[str, str]]) -> str:
    lines = ["services:"]
    for name, keys in services.items():
        lines += [f"  {name}:", *(f"    {key}: {value}" for key, value in keys.items())]
    return "\n".join(lines)


def _volumes(spec: ServiceSpec) -> list[Mount]:
    return [mount for mount in spec.task.container.mounts if mount.type == Mount.TYPE_VOLUME and mount.source]


def _networks(spec: ServiceSpec) -> set[str]:
    return set(filter(is_network, (attachment.target for attachment in spec.task.networks)))


if __name__ == "__main__":
    sys.exit(main())

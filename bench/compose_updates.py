"""Whether good updates of other people's projects go through: none may fail or hang.

Chosen     --projects files below --corpus, in a seeded order. Each has a service without a health check, needs nothing
           from its machine or from other stacks, and passes a dry run
Replaced   as in compose_projects. Each program listens on the ports that its service publishes or exposes and on one
           that no file names, at which those that depend on it keep calling it. The cluster picks the published numbers
Checked    an update of all services exits with 0, and the engines then run only the new release, of every service
"""

from __future__ import annotations

import json
import random
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path

from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.compose.validate import dependencies
from swarm_api.naming import SERVICE_NAME_LABEL, name_in_stack
from swarm_api.types_pb2 import Mount, PortConfig

from bench.arena import hosts_up, parser
from bench.compose_projects import awaited_one_shots, override_file, stand_in
from bench.figures import Check, Figure, Limit, Report
from bench.side import BenchError
from testbed.errors import TestbedError
from testbed.layout import CHECKOUT
from testbed.swarm import Swarm

FIRST_UNNAMED_PORT = 21000
TIMEOUT_S = 360
_OF_OTHER_MACHINES = ("dns", "extra_hosts", "runtime")


def main(argv: Sequence[str] | None = None) -> int:
    arguments = parser(__doc__, projects=30, at_once=4)
    arguments.add_argument("--corpus", type=Path, action="append", help="a folder (default: the examples)")
    options = arguments.parse_args(argv)
    folders = options.corpus or [CHECKOUT / "examples"]
    files = sorted(file for folder in folders for file in folder.absolute().rglob("*.y*ml"))
    random.Random(0).shuffle(files)
    report = Report("compose_updates")
    with hosts_up(options.testbed, 3) as arena, ThreadPoolExecutor(options.at_once) as pool:
        swarm = Swarm(arena.hosts, managers=1)
        swarm.form()
        report.checks += pool.map(Trial.run, islice(_trials(swarm, files), options.projects))
    failed = sum(not check.holds for check in report.checks)
    what = f"of {len(report.checks)} updates: failed or hung"
    report.figures.append(Figure(what, "projects", [failed], limits=[Limit("worst", 0)]))
    report.print()
    return int(report.failed)


def _trials(swarm: Swarm, files: Sequence[Path]) -> Iterator[Trial]:
    for number, file in enumerate(files):
        try:
            trial = Trial(swarm, file, f"project{number}")
        except ComposeError:
            continue
        if trial.is_suitable():
            yield trial


class Trial:
    """One project, as a stack next to others."""

    def __init__(self, swarm: Swarm, file: Path, stack: str) -> None:
        self._swarm, self._file, self._stack = swarm, file, stack
        project = load([str(file)], environ={})
        self._services = project.services
        self._servers = sorted(set(project.services) - awaited_one_shots(project))
        self._specs = {spec.annotations.name: spec for spec in convert(project, stack).request.services}

    def is_suitable(self) -> bool:
        if all(self._services[name].get("healthcheck") for name in self._servers):
            return False
        if any(service.get("network_mode") == "host" for service in self._services.values()):
            return False
        if any(mount.type == Mount.TYPE_BIND for spec in self._specs.values() for mount in spec.task.container.mounts):
            return False
        plan = self._swarm.cli(*self._deploy_command(1), "--dry-run", check=False)
        return self._stack in plan.stdout

    def run(self) -> Check:
        try:
            self._deploy(1)
            check = Check(self._title, True, f"{len(self._services)} services updated in {self._deploy(2):.0f} s")
        except TestbedError as error:
            check = Check(self._title, False, str(error))
        print(f"  {check.what}: {check.seen}", file=sys.stderr, flush=True)
        self._swarm.cli("stack", "rm", self._stack, check=False)
        return check

    @property
    def _title(self) -> str:
        return "/".join(self._file.parts[-2:])

    def _deploy(self, version: int) -> float:
        """Deploy a version, and ask the engines whether it runs. Return the seconds that the command took."""
        start = time.monotonic()
        self._swarm.cli(*self._deploy_command(version), "--quiet", timeout_s=TIMEOUT_S)
        taken_s = time.monotonic() - start
        for name in self._servers:
            label = f"{SERVICE_NAME_LABEL}={name_in_stack(self._stack, name)}"
            containers = [container for host in self._swarm.hosts for container in host.engine.containers(label=label)]
            versions = {container["Labels"]["trial"] for container in containers}
            if versions != {str(version)}:
                raise BenchError(f"after the deploy of version {version}, {name} runs {sorted(versions)}")
        return taken_s

    def _deploy_command(self, version: int) -> list[str | Path]:
        override = self._swarm.hosts[0].folder / f"{self._stack}-{version}.yaml"
        override.write_text(override_file({name: self._keys(name, version) for name in self._services}))
        return ["stack", "deploy", "-c", self._file, "-c", override, self._stack]

    def _keys(self, name: str, version: int) -> dict[str, str]:
        ports = self._specs[name_in_stack(self._stack, name)].endpoint.ports
        targets = sorted({port.target_port for port in ports if port.protocol == PortConfig.PROTOCOL_TCP})
        script = self._script(name, targets) if name in self._servers else "true"
        keys = stand_in(self._services[name], json.dumps(["sh", "-c", script]), version)
        keys |= dict.fromkeys(_OF_OTHER_MACHINES, "!reset null")
        return keys | {"pull_policy": "never", "ports": f"!override {targets}", "labels": f"[trial={version}]"}

    def _script(self, name: str, targets: Sequence[int]) -> str:
        service = self._services[name]
        unnamed = {server: port for port, server in enumerate(self._servers, FIRST_UNNAMED_PORT)}
        exposed = [int(port) for port in service.get("expose") or () if str(port).isdigit()]
        servers = [f"httpd -p {port} -h /etc" for port in sorted({*targets, *exposed, unnamed[name]})]
        needed = [other for other in dependencies(service) if other in unnamed]
        calls = [f"timeout 5 wget -Y off -qO /dev/null http://{other}:{unnamed[other]}/hostname" for other in needed]
        return "; ".join([*servers, "while true", "do sleep 1", *calls, "done"])


if __name__ == "__main__":
    sys.exit(main())

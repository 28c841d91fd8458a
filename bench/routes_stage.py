"""The cluster that the parts of the routes benchmark share: three managers, and an outside host with Pebble."""

from __future__ import annotations

import argparse
import contextlib
import json
import re
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.arena import IMAGE, TOOLS_IMAGE
from testbed import echo, requirements
from testbed.cluster import Testbed
from testbed.outside import Outside
from testbed.process import run
from testbed.swarm import Swarm
from testbed.visitor import Answer, Visitor


@dataclass(frozen=True)
class Stage:
    """What a part measures on. Its stacks are removed after it."""

    options: argparse.Namespace
    testbed: Testbed
    swarm: Swarm
    outside: Outside
    visitor: Visitor

    def deploy(self, stack: str, services: dict[str, Any], *flags: str, **sections: Any) -> None:
        """Run `up` for a compose file with these services and further top-level keys."""
        file = self.outside.host.folder / f"{stack}.yaml"
        file.write_text(json.dumps({"services": services, **sections}))
        self.swarm.cli("up", "-f", file, "-p", stack, *flags)

    def wait_everywhere(self, url: str, wanted: Callable[[Answer], bool] = Answer.is_ok) -> None:
        for node in self.swarm.hosts:
            self.visitor.wait_for(url, node, wanted, period_s=0.03)

    def new_certificate(self, site: str, issuer: str = "bench") -> Path:
        """Make a self-signed certificate that the visitor trusts, and return a file with it and its key."""
        file = self.outside.host.folder / f"{site}.pem"
        request = "openssl req -x509 -nodes -days 90 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout"
        names = ["-subj", f"/CN={issuer}", "-addext", f"subjectAltName=DNS:{site}"]
        certificate = run([*request.split(), file, *names]).stdout
        self.outside.trust(certificate)
        file.write_text(certificate + file.read_text())
        return file

    def remove_stacks(self) -> None:
        for file in self.outside.host.folder.glob("*.yaml"):
            self.swarm.cli("stack", "rm", file.stem, check=False)
            file.unlink()


@dataclass(frozen=True)
class WrkResult:
    """What wrk reports at its end."""

    requests: int
    per_second: float
    errors: list[str]

    @classmethod
    def parse(cls, output: str) -> WrkResult:
        requests = int(output.partition(" requests in")[0].split()[-1])
        per_second = float(output.partition("Requests/sec:")[2].split()[0])
        return cls(requests, per_second, re.findall(r"(?:Socket errors|Non-2xx).*", output))

    @property
    def failed(self) -> int:
        return sum(int(count) for line in self.errors for count in re.findall(r"\d+", line.partition(":")[2]))


@contextlib.contextmanager
def stage_up(options: argparse.Namespace) -> Iterator[Stage]:
    requirements.add_sbin_to_path()
    if not shutil.which("wrk"):
        raise SystemExit("bench: wrk is not installed: apt-get install wrk")
    with Testbed(options.testbed) as testbed:
        swarm = Swarm(testbed.renew(3, [IMAGE, TOOLS_IMAGE, echo.IMAGE]))
        outside = Outside.of(testbed)
        swarm.form()
        swarm.cli(*outside.acme_command)
        outside.trust(swarm.cli("route", "ca").stdout)
        yield Stage(options, testbed, swarm, outside, Visitor(outside.host, outside.roots_file))

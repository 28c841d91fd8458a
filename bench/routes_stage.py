"""The cluster that the parts of the routes benchmark share: three managers, and an outside host with Pebble."""

from __future__ import annotations

import argparse
import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from bench.arena import IMAGE, TOOLS_IMAGE
from testbed import echo, requirements
from testbed.cluster import Testbed
from testbed.outside import Outside
from testbed.swarm import Swarm
from testbed.visitor import Visitor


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

    def remove_stacks(self) -> None:
        for file in self.outside.host.folder.glob("*.yaml"):
            self.swarm.cli("stack", "rm", file.stem, check=False)
            file.unlink()


@contextlib.contextmanager
def stage_up(options: argparse.Namespace) -> Iterator[Stage]:
    requirements.add_sbin_to_path()
    with Testbed(options.testbed) as testbed:
        swarm = Swarm(testbed.renew(3, [IMAGE, TOOLS_IMAGE, echo.IMAGE]))
        outside = Outside.of(testbed)
        swarm.form()
        swarm.cli(*outside.acme_command)
        outside.trust(swarm.cli("route", "ca").stdout)
        yield Stage(options, testbed, swarm, outside, Visitor(outside.host, outside.roots_file))

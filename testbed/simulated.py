"""A run of `swarm-cli cluster simulate`, for the demo, benchmarks and tests. It needs no root."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from testbed.errors import TestbedError
from testbed.process import run


class SimulatedCluster:
    """A simulated cluster that is ready."""

    def __init__(self, program: Path, process: subprocess.Popen[str]) -> None:
        self._program = program
        self._process = process
        ready = self._answer()
        self.token: str = ready["token"]
        self.link: str = ready["web"]
        others = {name: value for name, value in os.environ.items() if not name.startswith("SWARM_")}
        self.environment = others | {"SWARM_TOKEN": self.token}

    def cli(self, *words: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run swarm-cli against this cluster."""
        return run([self._program, *words], env=self.environment, check=check, timeout_s=120)

    def order(self, line: str) -> str:
        """Give an order such as `kill leader`, and return the name of its node."""
        print(line, file=self._process.stdin, flush=True)
        return str(self._answer()["node"])

    def _answer(self) -> dict[str, Any]:
        assert self._process.stdout is not None
        answer: dict[str, Any] = json.loads(self._process.stdout.readline() or '{"error": "It has ended."}')
        if "error" in answer:
            raise TestbedError(f"the simulated cluster has failed: {answer['error']}")
        return answer


@contextmanager
def simulated_cluster(program: Path) -> Iterator[SimulatedCluster]:
    """Start a cluster with this `swarm-cli`, and remove it afterwards."""
    argv = [str(program), "cluster", "simulate", "--format", "json"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield SimulatedCluster(program, process)

"""The managers' core as the Debian package has it: on Debian's Python 3.14, against this machine's Python.

Measured   the CPU time to plan a service of 2,000 tasks on 50 nodes, apply the plan and plan again. The
           interpreters take turns, --rounds times after one that is not counted
Also       the same without the compiled `immutables`, as in a package that a client has built
"""

from __future__ import annotations

import argparse
import os
import platform
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from swarm_cli.packaging import deb, environment

from bench.figures import Figure, Limit, Report
from testbed import artifacts
from testbed.apt import Apt
from testbed.layout import CHECKOUT
from testbed.process import run

_PYTHON, _RELEASE = "python3.14", "forky"
_WORK = """
import sys, time
from bench.scheduler import NOW, snapshot_of
from swarm_api.ids import new_id
from swarm_manager.core import planner
from swarm_manager.core.state import machine
from swarm_manager.store import change_sets, gc_tuning

start = snapshot_of(50, 0, constrained=False)
(service,) = start.services.values()
service.spec.replicated.replicas = 2000
gc_tuning.tune_gc()
for _ in sys.stdin:
    began = time.process_time()
    changes = planner.plan(start, NOW, {service.id}, iter(new_id, "")).changes
    after, _ = machine.apply(start, start.index + 1, change_sets.change_set(changes, at=NOW))
    planner.plan(after, NOW, {service.id}, iter(new_id, ""))
    assert len(after.tasks) == 2000
    print((time.process_time() - began) * 1000, flush=True)
"""
_WITHOUT_COMPILED = "import sys; sys.modules['immutables._map'] = None"


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=9, help="default: 9")
    rounds = parser.parse_args(argv).rounds
    report = Report("pythons")
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        run(["dpkg-deb", "--extract", artifacts.deb(), root])
        newest = _unpack_python(root)
        commands = [
            ["/usr/bin/python3", "-S", "-c", _WORK],
            [*newest, "-S", "-c", _WORK],
            [*newest, "-S", "-c", _WITHOUT_COMPILED + _WORK],
        ]
        own, packaged, plain = _in_turns(commands, environment.site_packages(root, deb.PYTHONS[0]), rounds)
    peer = f"Python {platform.python_version()}"
    report.figures += [
        Figure("the core on Python 3.14, as packaged", "ms", packaged, own, peer, [Limit("ratio", 1.0)]),
        Figure("the same with immutables in plain Python", "ms", plain, own, peer),
    ]
    report.print()
    return 0


def _unpack_python(root: Path) -> list[str]:
    """Return the command that starts it with its own C library, which may be newer than this machine's."""
    Apt(root / "apt", _RELEASE).download_with_dependencies([_PYTHON, "libstdc++6"])
    for package in (root / "apt").glob("*.deb"):
        run(["dpkg-deb", "--extract", package, root])
    libraries = root / f"usr/lib/{platform.machine()}-linux-gnu"
    loader = next(libraries.glob("ld-linux-*"))
    return [str(loader), "--library-path", str(libraries), str(root / "usr/bin" / _PYTHON)]


def _in_turns(commands: list[list[str]], packages: Path, rounds: int) -> list[list[float]]:
    variables = {**os.environ, "PYTHONPATH": f"{packages}:{CHECKOUT}"}
    with ExitStack() as stack:
        started = (
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=variables, bufsize=0)
            for command in commands
        )
        children = [stack.enter_context(child) for child in started]
        turns = [[_sample(child) for child in children] for _ in range(rounds + 1)]
    return [list(samples) for samples in zip(*turns[1:], strict=True)]


def _sample(child: subprocess.Popen[bytes]) -> float:
    assert child.stdin is not None
    assert child.stdout is not None
    child.stdin.write(b"\n")
    return float(child.stdout.readline())


if __name__ == "__main__":
    sys.exit(main())

"""How long a simulated cluster takes to start, and to deploy examples/rnn. It needs no root.

Start    from the start of `swarm-cli cluster simulate` until it prints its token. Floor: one Python that imports the
         manager; the start has to wait for three of those in a row (init, the first manager, the others)
Deploy   `swarm-cli stack deploy` until it ends, with eight tasks running. Floor: `swarm-cli node ls`
"""

from __future__ import annotations

import argparse
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from bench.figures import Check, Figure, Limit, Report
from testbed.demo import COMPOSE, REPLICAS, STACK, running_tasks
from testbed.process import run
from testbed.simulated import simulated_cluster

_CLI = Path(sys.executable).with_name("swarm-cli")


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5, help="default: 5")
    times: dict[str, list[float]] = defaultdict(list)
    counts = []
    for _ in range(parser.parse_args(argv).rounds):
        with _timed(times["import"]):
            run([sys.executable, "-c", "import swarm_manager.server"])
        with ExitStack() as stack:
            with _timed(times["start"]):
                cluster = stack.enter_context(simulated_cluster(_CLI))
            with _timed(times["deploy"]):
                cluster.cli("stack", "deploy", "-c", COMPOSE, STACK)
            with _timed(times["list"]):
                cluster.cli("node", "ls")
            counts.append(running_tasks(cluster))
    report = Report("simulated")
    report.figures += [
        Figure("start", "s", times["start"], times["import"], "importing the manager", (Limit("median", 5),)),
        Figure("deploy", "s", times["deploy"], times["list"], "swarm-cli node ls", (Limit("median", 2),)),
    ]
    report.checks.append(Check("all tasks run", set(counts) == {sum(REPLICAS.values())}, f"{counts}"))
    report.print()
    return int(report.failed)


@contextmanager
def _timed(samples_s: list[float]) -> Iterator[None]:
    began = time.monotonic()
    yield
    samples_s.append(time.monotonic() - began)


if __name__ == "__main__":
    sys.exit(main())

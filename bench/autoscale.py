"""How soon replicas follow a rising load, and whether requests fail when they are taken away again.

Rise     nginx behind a route has 2 replicas and 7.6 requests a second, with a target of 4.  Then it gets five times as
         many.  From then until enough replicas run to be within the tolerance of the target; --rounds times
Shrink   meanwhile an application that exits at once on SIGTERM has 6 replicas and a load that needs one.  Its clients
         send POSTs, fast ones and ones that take 3 s, on kept and on new connections, until 10 s after it has shrunk
CPU      a replica that uses more than its small target gets others

The three run side by side, because a service shrinks only after five minutes.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from swarm_api.naming import SERVICE_NAME_LABEL

from bench.arena import IMAGE, TOOLS_IMAGE, parser
from bench.figures import Check, Figure, Limit, Report
from testbed import echo, requirements
from testbed.cluster import Testbed
from testbed.process import wait_until
from testbed.swarm import Swarm
from testbed.visitor import Visitor

TARGET, USUAL_RATE, RISE = 4, 7.6, 5
ENOUGH = math.ceil(RISE * USUAL_RATE / TARGET / 1.1)
USUAL_FOR_S = 30  # as long as a reading looks back
SLOW_MS = 3000


def main(argv: Sequence[str] | None = None) -> int:
    options, report = parser(__doc__, rounds=3).parse_args(argv), Report("autoscale")
    requirements.add_sbin_to_path()
    with Testbed(options.testbed) as testbed:
        *nodes, outside = testbed.renew(4, [IMAGE, TOOLS_IMAGE, echo.IMAGE])
        swarm, visitor = Swarm(nodes), Visitor(outside, Path(os.devnull))
        swarm.form()
        falling = echo.echo(_route("fall"), deploy={"replicas": 6, "x-autoscale": {"max": 6, "requests": 100}})
        _deploy(swarm, visitor, "fall", falling)
        with (
            visitor.load("http://fall.test/", nodes, pause_s=0.5) as fast,
            visitor.load(f"http://fall.test/?ms={SLOW_MS}", nodes) as slow,
        ):
            report.checks.append(_follows_cpu(swarm))
            rises = [_rise(swarm, visitor, number) for number in range(options.rounds)]
            wait_until(lambda: _containers(swarm, "fall") == 1, "the end of five replicas", 400, 1)
            time.sleep(10)
        failures, answered = [*fast.failures, *slow.failures], fast.answers.total() + slow.answers.total()
        seen = f"{len(failures)} failed, {answered} answered, {slow.answers.total()} of them slow {failures[:3] or ''}"
        report.checks.append(Check("no request fails while 6 replicas shrink to 1", not failures, seen))
        report.figures.append(
            Figure(f"load rises fivefold, to {ENOUGH} replicas", "s", rises, limits=[Limit("worst", 60)])
        )
        print(swarm.cli("service", "ls").stdout)
        events = swarm.cli("events", "--since", "1h", "--until", "0s").stdout.splitlines()
        print(*(line for line in events if "autoscaling" in line), sep="\n")
    report.print()
    return 1 if report.failed else 0


def _route(stack: str) -> dict[str, str]:
    return {"host": f"{stack}.test", "schemes": "http"}


def _deploy(swarm: Swarm, visitor: Visitor | None, stack: str, web: dict[str, Any]) -> None:
    """Deploy a stack of one service. With a visitor, wait until its route answers on all nodes."""
    file = swarm.hosts[0].folder / f"{stack}.yaml"
    file.write_text(json.dumps({"services": {"web": web}}))
    swarm.cli("up", "--detach", "-f", file, "-p", stack)
    if visitor is not None:
        for node in swarm.hosts:
            visitor.wait_for(f"http://{stack}.test/", node)


def _containers(swarm: Swarm, stack: str) -> int:
    """Ask the engines how many containers of the stack's service run."""
    found = (node.engine.containers(label=f"{SERVICE_NAME_LABEL}={stack}_web") for node in swarm.hosts)
    return sum(map(len, found))


def _follows_cpu(swarm: Swarm) -> Check:
    busy = {"image": IMAGE, "init": True, "command": ["sh", "-c", "while :; do /bin/sleep 0.05; done"]}
    _deploy(swarm, None, "cpu", busy | {"deploy": {"x-autoscale": {"max": 2, "cpu": 0.001}}})
    began = time.monotonic()
    wait_until(lambda: _containers(swarm, "cpu") == 2, "a second replica", 120, 1)
    seen = f"after {time.monotonic() - began:.0f} s"
    swarm.cli("stack", "rm", "--detach", "cpu")
    return Check("a new replica above its target of CPU gets a second one", True, seen)


def _rise(swarm: Swarm, visitor: Visitor, number: int) -> float:
    stack, settings = f"rise{number}", {"min": 2, "max": 12, "requests": TARGET}
    _deploy(
        swarm, visitor, stack, {"image": TOOLS_IMAGE, "x-routes": [_route(stack)], "deploy": {"x-autoscale": settings}}
    )
    with _paced(swarm, visitor, stack, USUAL_RATE):
        time.sleep(USUAL_FOR_S + 5 * (number % 3))  # each round meets the leader's period at another point
    with _paced(swarm, visitor, stack, RISE * USUAL_RATE):
        began = time.monotonic()
        wait_until(lambda: _containers(swarm, stack) >= ENOUGH, "enough replicas", 150, 0.5)
        taken_s = time.monotonic() - began
    swarm.cli("stack", "rm", "--detach", stack)
    return taken_s


@contextlib.contextmanager
def _paced(swarm: Swarm, visitor: Visitor, stack: str, rate: float) -> Iterator[None]:
    """Send so many requests a second through all nodes in turn, and catch up after a slow answer."""
    ended, began = threading.Event(), time.monotonic()

    def keep_asking() -> None:
        sent = 0
        while not ended.wait(began + sent / rate - time.monotonic()):
            visitor.get(f"http://{stack}.test/", swarm.hosts[sent % len(swarm.hosts)])
            sent += 1

    with ThreadPoolExecutor(1) as pool:
        client = pool.submit(keep_asking)
        try:
            yield
        finally:
            ended.set()
    client.result()


if __name__ == "__main__":
    sys.exit(main())

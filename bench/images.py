"""How fast an image spreads, and what that costs.

Measured   seconds of `swarm-cli image push` on the node that has a new image of three layers: in a cluster of two, in
           one of five, and after a change of 1 MB; how much the workers' memory grows at its peak; how often a registry
           sends an image that five nodes need at once
Floor      `docker save | docker load` to the same engines at once, without a network
Hosts      share this machine's processors and disk, so four receivers would take four times as long as one. For that
           comparison each host is limited to a sixth of the processors, as if it were a slow machine of its own
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from bench.arena import hosts_up, parser
from bench.figures import Figure, Limit, Report
from testbed.cluster import in_parallel
from testbed.host import Host
from testbed.images.random_layers import make_image
from testbed.registry import Registry
from testbed.swarm import DAEMON, Swarm

HOSTS = 6  # five nodes and a registry
FLOOR = "save | load"


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=3, size_mb=300).parse_args(argv)
    report, layers_mb = Report("images"), [options.size_mb // 3] * 3
    with hosts_up(options.testbed, HOSTS) as arena:
        *hosts, outside = arena.hosts
        swarm = Swarm(hosts[:2], managers=1)
        swarm.form()
        at_rest = [_memory_mb(host, "VmRSS") for host in hosts[:2]]
        one, one_floor, _ = zip(*(_round(swarm, layers_mb) for _ in range(options.rounds)), strict=True)
        one_apart = [_push_on_own_processors(swarm, layers_mb) for _ in range(options.rounds)]
        swarm = Swarm(hosts, managers=1)
        swarm.form()
        at_rest += [_memory_mb(host, "VmRSS") for host in hosts[2:]]
        four, floor, changed = zip(*(_round(swarm, layers_mb) for _ in range(options.rounds)), strict=True)
        four_apart = [_push_on_own_processors(swarm, layers_mb) for _ in range(options.rounds)]
        grown = max(_memory_mb(host, "VmHWM") - before for host, before in zip(hosts, at_rest, strict=True))
        sent = _sent_by_registry(swarm, outside, layers_mb)
    report.figures += [
        Figure("to one node", "s", one, one_floor, FLOOR),
        Figure("to four nodes", "s", four, floor, FLOOR, (Limit("ratio", 1 / 0.7),)),
        Figure("four against one, shared processors", "s", four, one, "to one node"),
        Figure("four against one, own processors", "s", four_apart, one_apart, "to one node", (Limit("ratio", 1.6),)),
        Figure("a change of 1 MB to four nodes", "s", changed, limits=(Limit("median", 2),)),
        Figure("a registry sends it to five nodes", "times", [sent], limits=(Limit("median", 2),)),
        Figure("most growth of a worker", "MB", [grown], limits=(Limit("median", 40),)),
    ]
    report.print()
    return 0


def _round(swarm: Swarm, layers_mb: Sequence[int]) -> tuple[float, float, float]:
    first, *others = swarm.hosts
    make_image(first, "big:1", *layers_mb)
    make_image(first, "big:2", 1, base="big:1")
    start = time.monotonic()
    pipe = "docker save big:1 | docker -H unix://{} load"
    in_parallel(lambda host: first.run(["sh", "-c", pipe.format(host.engine.socket)], timeout_s=600), others)
    floor_s = time.monotonic() - start
    in_parallel(lambda host: host.run(["docker", "rmi", "big:1"]), others)
    whole_s, changed_s = _push(swarm, "big:1"), _push(swarm, "big:2")
    in_parallel(lambda host: host.run(["docker", "rmi", "big:2", "big:1"]), swarm.hosts)
    return whole_s, floor_s, changed_s


def _push_on_own_processors(swarm: Swarm, layers_mb: Sequence[int]) -> float:
    make_image(swarm.hosts[0], "big:1", *layers_mb)
    with ExitStack() as limits:
        for host in swarm.hosts:
            limits.enter_context(host.cgroup.cpu_limit(len(os.sched_getaffinity(0)) / HOSTS))
        taken_s = _push(swarm, "big:1")
    in_parallel(lambda host: host.run(["docker", "rmi", "big:1"]), swarm.hosts)
    return taken_s


def _push(swarm: Swarm, name: str) -> float:
    start = time.monotonic()
    swarm.cli("image", "push", name, timeout_s=600)
    return time.monotonic() - start


def _sent_by_registry(swarm: Swarm, host: Host, layers_mb: Sequence[int]) -> float:
    (folder := host.folder / "registry").mkdir()
    registry = Registry(host, 5000, folder)
    registry.start(tls=True)
    registry.be_trusted_by([host, *swarm.hosts])
    name = f"{registry.address}/big:1"
    make_image(host, name, *layers_mb)
    host.run(["docker", "push", name], timeout_s=600)
    before = host.sent_bytes()
    swarm.cli("service", "create", "--name", "big", "--mode", "global", "--timeout", "600", name, timeout_s=600)
    return (host.sent_bytes() - before) / 1e6 / sum(layers_mb)


def _memory_mb(host: Host, field: str) -> float:
    pid = next(process.pid for process in host.processes() if process.name == DAEMON[0])
    return int(Path(f"/proc/{pid}/status").read_text().partition(f"{field}:")[2].split()[0]) * 1024 / 1e6


if __name__ == "__main__":
    sys.exit(main())

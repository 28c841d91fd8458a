"""What a write costs, against Docker Swarm 28 on the same three hosts. `raft --rows api` has etcd as the floor.

Measured   the CPU time of the leader's process for each write, and the writes a second. Both leaders are asked over
           their local sockets, by Python clients. The sides take turns, --rounds times after one that is not counted
Writes     configs of 1 KB from one client and from 16, and services without replicas from one client
"""

from __future__ import annotations

import base64
import itertools
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from swarm_api.client.client import replicated
from swarm_api.specs_pb2 import ConfigSpec
from swarm_api.types_pb2 import Annotations

from bench.arena import Arena, hosts_up, parser
from bench.docker_swarm import DockerSwarm
from bench.figures import Figure, Limit, Report
from bench.raftswarm import MANAGER, Raftswarm, pids
from testbed.process import cpu_seconds

_ENGINE = "28"
_CLIENTS = 16
_DATA = bytes(range(256)) * 4
_SETTLE_S = 0.2  # for the work that a write causes after its answer
_names = (f"written-{number}" for number in itertools.count())

Write = Callable[[int, str], object]  # by the client with this number, of an object with this name


class Case(NamedTuple):
    """A kind of write, and how it is sent."""

    kind: str
    clients: int
    writes_each: int
    most_cpu_ratio: float


CASES = (Case("config", 1, 100, 1.0), Case("config", _CLIENTS, 12, 1.0), Case("service", 1, 50, 2.0))


@dataclass
class Leader:
    """The leader of one side, with its samples of one case."""

    pid: int
    write: Write
    cpu_ms: list[float] = field(default_factory=list)
    rates: list[float] = field(default_factory=list)

    def sample(self, case: Case) -> None:
        shares = [list(itertools.islice(_names, case.writes_each)) for _ in range(case.clients)]
        count = case.clients * case.writes_each
        cpu_before_s, began = cpu_seconds(self.pid), time.monotonic()
        with ThreadPoolExecutor(case.clients) as pool:
            list(pool.map(self._write_all, range(case.clients), shares))
        self.rates.append(count / (time.monotonic() - began))
        time.sleep(_SETTLE_S)
        self.cpu_ms.append((cpu_seconds(self.pid) - cpu_before_s) / count * 1000)

    def _write_all(self, client: int, names: list[str]) -> None:
        for name in names:
            self.write(client, name)


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=3).parse_args(argv)
    report = Report("writes")
    with hosts_up(options.testbed, 3, engine=_ENGINE) as arena, ExitStack() as stack:
        ours, peer = Raftswarm(arena.hosts), DockerSwarm(arena.hosts)
        ours.form()
        peer.form()
        own_writes, peer_writes = _own_writes(arena, ours, stack), _peer_writes(arena, peer)
        (own_pid,), (peer_pid,) = pids(ours.leader(), MANAGER), peer.processes_of_manager(peer.leader())
        for case in CASES:
            sides = Leader(own_pid, own_writes[case.kind]), Leader(peer_pid, peer_writes[case.kind])
            for side in sides * (options.rounds + 1):
                side.sample(case)
            report.figures += _figures(case, *sides, peer.name)
    report.print()
    return 0


def _own_writes(arena: Arena, ours: Raftswarm, stack: ExitStack) -> dict[str, Write]:
    leader = ours.leader()
    clients = [stack.enter_context(ours.client([leader])) for _ in range(_CLIENTS)]
    return {
        "config": lambda n, name: clients[n].configs.create(ConfigSpec(annotations=Annotations(name=name), data=_DATA)),
        "service": lambda n, name: clients[n].services.create(replicated(name, arena.image_id, replicas=0)),
    }


def _peer_writes(arena: Arena, peer: DockerSwarm) -> dict[str, Write]:
    post = partial(peer.leader().engine.request, "POST", timeout_s=60)
    config = {"Data": base64.b64encode(_DATA).decode()}
    service = {"TaskTemplate": {"ContainerSpec": {"Image": arena.image_id}}, "Mode": {"Replicated": {"Replicas": 0}}}
    return {
        "config": lambda _, name: post("/configs/create", body={"Name": name, **config}),
        "service": lambda _, name: post("/services/create", body={"Name": name, **service}),
    }


def _figures(case: Case, ours: Leader, peer: Leader, peer_name: str) -> list[Figure]:
    what = f"{case.kind}s from {case.clients} at a time"
    limit = Limit("ratio", case.most_cpu_ratio)
    return [
        Figure(f"{what}: the leader's CPU", "ms", ours.cpu_ms[1:], peer.cpu_ms[1:], peer_name, [limit]),
        Figure(f"{what}: rate", "/s", ours.rates[1:], peer.rates[1:], peer_name),
    ]


if __name__ == "__main__":
    sys.exit(main())

"""Writes end to end: configs of 1 KB created through the Control API of three whole managers, against etcd's `Put`.

Then the cluster gets 1,000 services without tasks, and the same rate is measured again.
"""

from __future__ import annotations

import itertools
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from swarm_api.client.client import Client, replicated
from swarm_api.specs_pb2 import ConfigSpec

from bench.etcd import Etcd
from bench.figures import Figure, Limit, Report
from bench.raft_hosts import BareHosts
from bench.raftswarm import Raftswarm

CLIENTS = 16
SERVICES = 1000
_IMAGE = f"app@sha256:{'0' * 64}"  # with a digest, so that no registry is asked
_DATA = bytes(range(256)) * 4


def measure(report: Report, bare: BareHosts, rounds: int, load_s: float) -> None:
    """Both sides are asked by gRPC's Python client; ours over the leader's local socket."""
    ours, peer = Raftswarm(bare.hosts), Etcd(bare.hosts)
    names = _names("config")
    alone: list[float] = []
    together: list[float] = []
    puts_ms: list[float] = []
    puts: list[float] = []
    try:
        peer.form()
        ours.form()
        for _ in range(rounds):
            alone.append(_alone_ms(ours, names, load_s))
            puts_ms.append(peer.load(peer.leader(), "write", 1, load_s)["p50_ms"])
            together.append(_together(ours, names, load_s))
            puts.append(peer.load(peer.leader(), "write", CLIENTS, load_s)["per_s"])
    finally:
        peer.stop()
    _add_services(ours)
    with_services = [_together(ours, names, load_s) for _ in range(rounds)]
    report.figures += [
        Figure(
            "config created by the API, 1 client: p50",
            "ms",
            alone,
            puts_ms,
            f"{peer.name}'s put",
            [Limit("ratio", 1.5)],
        ),
        Figure(
            f"configs created by the API, {CLIENTS} clients",
            "/s",
            together,
            puts,
            f"{peer.name}'s put",
            [Limit("ratio", least=0.5)],
        ),
        Figure(
            f"configs created by the API, {CLIENTS} clients, with {SERVICES:,} services",
            "/s",
            with_services,
            together,
            "without services",
            [Limit("ratio", least=0.9)],
        ),
    ]


def _add_services(ours: Raftswarm) -> None:
    """Create services without replicas: the hosts have no engines, so each task would be a problem to report."""
    with ours.client([ours.leader()]) as client:
        for name in itertools.islice(_names("service"), SERVICES):
            client.services.create(replicated(name, _IMAGE, replicas=0))


def _alone_ms(ours: Raftswarm, names: Iterator[str], load_s: float) -> float:
    with ours.client([ours.leader()]) as client:
        return statistics.median(_create(client, names, load_s)) * 1000


def _together(ours: Raftswarm, names: Iterator[str], load_s: float) -> float:
    """Return the writes a second of all clients. They connect before the clock starts, as etcd's client does."""
    leader = ours.leader()
    with ExitStack() as stack, ThreadPoolExecutor(CLIENTS) as pool:
        clients = [stack.enter_context(ours.client([leader])) for _ in range(CLIENTS)]
        for client in clients:
            client.nodes.list()
        began = time.monotonic()
        shares = [pool.submit(_create, client, _names(next(names)), load_s) for client in clients]
        made = sum(len(share.result()) for share in shares)
        return made / (time.monotonic() - began)


def _names(prefix: str) -> Iterator[str]:
    return (f"{prefix}-{number}" for number in itertools.count())


def _create(client: Client, names: Iterator[str], load_s: float) -> list[float]:
    """One client creates configs, one after the other; how long each took."""
    took_s = []
    end = time.monotonic() + load_s
    while (began := time.monotonic()) < end:
        spec = ConfigSpec(data=_DATA)
        spec.annotations.name = next(names)
        client.configs.create(spec)
        took_s.append(time.monotonic() - began)
    return took_s

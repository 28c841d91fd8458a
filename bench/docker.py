"""Docker's own clients against the cluster, and against one of its engines.

Measured   run       `docker run -d`: milliseconds more than on the engine
           compose   `docker compose up -d` of --services services in one network
           ps        `docker ps -a` of --containers containers, which are created and not started
           example   examples/rnn: `up --build`, `scale`, a node's power loss, `logs`, `down`, and the node's return
Clock      the whole command
Hosts      three managers and a worker; the clients run on the leader, and the sides take turns
"""

from __future__ import annotations

import json
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from bench.arena import IMAGE, hosts_up, parser
from bench.figures import Figure, Limit, Report
from bench.side import BenchError
from testbed import clients, images
from testbed.clients import Docker
from testbed.cluster import Testbed
from testbed.compose_example import ComposeExample
from testbed.images.catalogue import EXAMPLE_IMAGES
from testbed.swarm import Swarm

HOSTS = 4
_CREATES_AT_ONCE = 8


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=3, services=20, containers=1000).parse_args(argv)
    report = Report("docker")
    with hosts_up(options.testbed, HOSTS) as arena:
        swarm = Swarm(arena.hosts)
        swarm.form()
        report.figures.append(_example(arena.testbed, swarm))
        cluster = Docker(swarm.leader())
        sides = (cluster, replace(cluster, socket=clients.ENGINE_SOCKET))
        report.figures += [
            *_runs(sides, 4 * options.rounds),
            _compose(sides, options.rounds, options.services),
            _listings(sides, 4 * options.rounds, options.containers),
        ]
    report.print()
    return 0


def _taken_ms(client: Docker, *words: str) -> float:
    start = time.monotonic()
    client(*words)
    return (time.monotonic() - start) * 1000


def _example(testbed: Testbed, swarm: Swarm) -> Figure:
    """Time the whole story. A step that fails ends the benchmark."""
    images.load(swarm.hosts, EXAMPLE_IMAGES)
    with tempfile.TemporaryDirectory() as folder:
        example = ComposeExample(testbed, swarm, swarm.leader(), Path(folder), major=2)
        start = time.monotonic()
        example.up()
        example.scale()
        example.outlast_power_loss()
    return Figure("the example by docker compose, through a power loss", "s", [time.monotonic() - start])


def _runs(sides: Sequence[Docker], rounds: int) -> list[Figure]:
    def run(docker: Docker) -> float:
        taken_ms = _taken_ms(docker, "run", "-d", "--name=timed", IMAGE, "sleep", "600")
        docker("rm", "-f", "timed")
        return taken_ms

    turns = [[run(docker) for docker in sides] for _ in range(rounds)]
    ours, peer = zip(*turns, strict=True)
    beyond = [cluster_ms - engine_ms for cluster_ms, engine_ms in turns]
    return [
        Figure("docker run -d", "ms", ours, peer, "one engine"),
        Figure("docker run -d, beyond the engine", "ms", beyond, limits=[Limit("median", 250)]),
    ]


def _compose(sides: Sequence[Docker], rounds: int, count: int) -> Figure:
    file = sides[0].host.folder / "compose.json"
    services = {f"s{number}": {"image": IMAGE, "command": "sleep 600"} for number in range(count)}
    file.write_text(json.dumps({"name": "timed", "services": services}))

    def up(docker: Docker) -> float:
        compose = replace(docker, program=clients.compose(2), options=("-f", file))
        taken_s = _taken_ms(compose, "up", "-d") / 1000
        _expect(count, compose("ps", "-q"))
        compose("down", "--timeout=0")
        return taken_s

    ours, peer = zip(*([up(docker) for docker in sides] for _ in range(rounds)), strict=True)
    return Figure(f"docker compose up of {count} services", "s", ours, peer, "one engine", [Limit("ratio", 1.3)])


def _listings(sides: Sequence[Docker], rounds: int, count: int) -> Figure:
    for docker in sides:
        missing = count - len(docker("ps", "-aq").split())  # the engine has its share of the cluster's already
        with ThreadPoolExecutor(_CREATES_AT_ONCE) as pool:
            list(pool.map(docker, ["create"] * missing, [IMAGE] * missing))
        _expect(count, docker("ps", "-aq"))
    ours, peer = zip(*([_taken_ms(docker, "ps", "-a") for docker in sides] for _ in range(rounds)), strict=True)
    return Figure(f"docker ps of {count} containers", "ms", ours, peer, "one engine", [Limit("median", 200)])


def _expect(count: int, ids: str) -> None:
    if len(ids.split()) != count:
        raise BenchError(f"{len(ids.split())} containers are listed instead of {count}")


if __name__ == "__main__":
    sys.exit(main())

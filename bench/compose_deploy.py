"""How long it takes to plan a large compose file, and to deploy the example rnn.

Plan       wall time of `swarm-cli up --dry-run` for 100 services, against `docker compose config`, which only reads it
Deploy     from the start of `stack deploy` until the engines have eight healthy containers, on four hosts that have the
           images. Docker Swarm ignores `depends_on`, so it is measured twice: as written, and with that key removed
Same       hosts, engines and file; the turns are interleaved. Swarm is asked not to look for a registry
"""

from __future__ import annotations

import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import yaml
from swarm_api.naming import STACK_LABEL

from bench.arena import hosts_up, parser
from bench.containers import count_all
from bench.docker_swarm import DockerSwarm
from bench.figures import Figure, Limit, Report
from bench.raftswarm import Raftswarm
from bench.side import BenchError
from testbed import clients, images
from testbed.host import Host
from testbed.images.catalogue import EXAMPLE_IMAGES
from testbed.layout import CHECKOUT
from testbed.process import wait_until

RNN = CHECKOUT / "examples" / "rnn" / "docker-compose.yml"
CONTAINERS = 8
SERVICES = 100
SETTLE_S = 2.0
FLAGS = {"swarm-cli": "--detach", "docker": "--resolve-image=never"}


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=3).parse_args(argv)
    report = Report("compose_deploy")
    with hosts_up(options.testbed, 4) as arena, tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "compose.yaml")
        images.load(arena.hosts, EXAMPLE_IMAGES)
        Raftswarm(arena.hosts).form()
        report.figures.append(_plan(arena.hosts[0], file))
        peer = DockerSwarm(arena.hosts)
        peer.form()
        for stack, what in (("ordered", "rnn as written"), ("plain", "rnn without depends_on")):
            times: dict[str, list[float]] = {program: [] for program in FLAGS}
            for number in range(options.rounds):
                for program in sorted(FLAGS, reverse=bool(number % 2)):
                    _write_rnn(file, 8080 + (program == "docker"), is_ordered=stack == "ordered")
                    times[program].append(_deploy(arena.hosts, program, file, f"{stack}-{program}-{number}"))
            limits = [Limit("ratio", 1.05)]
            report.figures.append(Figure(what, "s", times["swarm-cli"], times["docker"], peer.name, limits))
    report.print()
    return 0


def _plan(host: Host, file: Path) -> Figure:
    services = {
        f"s{number}": {
            "image": "app:1",
            "environment": {f"NAME_{key}": "${VALUE:-value}" for key in range(10)},
            "ports": [f"{9000 + number}:80"],
            "volumes": [f"s{number}:/data"],
            "healthcheck": {"test": "true", "interval": "5s"},
            "depends_on": [f"s{number // 2}"] if number else [],
        }
        for number in range(SERVICES)
    }
    file.write_text(yaml.safe_dump({"name": "large", "services": services, "volumes": dict.fromkeys(services)}))
    compose = clients.compose(2)

    def timed(*argv: str | Path) -> float:
        start = time.monotonic()
        done = host.run(argv, check=False)  # a plan with changes exits with 2
        if f"s{SERVICES - 1}" not in done.stdout:
            raise BenchError(f"{argv[0]} did not list the services: {done.stderr}")
        return time.monotonic() - start

    turns = [
        (timed("swarm-cli", "up", "--dry-run", "-f", file), timed(compose, "-f", file, "config")) for _ in range(7)
    ]
    ours, theirs = zip(*turns, strict=True)
    return Figure(f"parse and plan of {SERVICES} services", "s", ours, theirs, "compose config", [Limit("median", 1)])


def _write_rnn(file: Path, port: int, *, is_ordered: bool) -> None:
    data = yaml.safe_load(RNN.read_text()) | {"version": "3.8"}  # older versions of Docker need one
    data["services"]["front"]["ports"] = [f"{port}:80"]
    del data["services"]["front"]["x-routes"]  # Docker has no routes
    for service in () if is_ordered else data["services"].values():
        service.pop("depends_on", None)
    file.write_text(yaml.safe_dump(data))


def _deploy(hosts: Sequence[Host], program: str, file: Path, stack: str) -> float:
    label = f"{STACK_LABEL}={stack}"

    def healthy() -> int:
        return sum("(healthy)" in one["Status"] for host in hosts for one in host.engine.containers(label=label))

    time.sleep(SETTLE_S)
    start = time.monotonic()
    hosts[0].run([program, "stack", "deploy", FLAGS[program], "-c", file, stack])
    wait_until(lambda: healthy() == CONTAINERS, f"the containers of {stack}", 120, 0.05)
    taken_s = time.monotonic() - start
    print(f"  {stack}: {taken_s:.2f} s", file=sys.stderr, flush=True)
    hosts[0].run([program, "stack", "rm", stack])
    wait_until(lambda: count_all(hosts, label) == 0, f"the end of {stack}", 120, 0.2)
    return taken_s


if __name__ == "__main__":
    sys.exit(main())

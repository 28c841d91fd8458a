"""What it costs to install Raftswarm, and to have it at rest on two versions of Docker.

Measured   the sizes of what `scripts/package` builds; the time of `apt-get install` and of `docker load` on a fresh
           Debian 12 and 13 that has Docker and the package's dependencies; the memory of a node with four tasks
Peer       for the package's time, installing those (Docker, Python, ...) from a local repository just before;
           for the memory on Docker 28, that on this machine's own engine (20.10 on Debian 12)
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from bench.arena import IMAGE, hosts_up, parser
from bench.figures import Figure, Limit, Report
from testbed import artifacts, requirements
from testbed.cluster import Testbed
from testbed.machine import Machine
from testbed.process import resident_bytes
from testbed.roots import ENGINE_AND_DEPENDENCIES, RELEASES
from testbed.swarm import Swarm

TIME_LIMIT = (Limit("worst", 20.0),)
MEMORY_LIMITS = {"Raftswarm": (Limit("ratio", 1.05),), "the engine": ()}


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rest_s=15).parse_args(argv)
    requirements.add_sbin_to_path()
    report = Report("install")
    report.figures += [
        Figure("wheel", "MB", [artifacts.wheel().stat().st_size / 1e6]),
        Figure("package", "MB", [artifacts.deb().stat().st_size / 1e6], limits=[Limit("worst", 40.0)]),
        Figure("image, as a file", "MB", [artifacts.image().stat().st_size / 1e6]),
    ]
    with Testbed(options.testbed) as testbed:
        for release, machine in zip(RELEASES, testbed.renew_machines(list(RELEASES)), strict=True):
            report.figures += _installing(machine, release)
    new, old = (_memory_mib(options.testbed, engine, options.rest_s) for engine in ("28", None))
    for part, limits in MEMORY_LIMITS.items():
        report.figures.append(Figure(f"{part} at rest, on 28", "MiB", [new[part]], [old[part]], "own engine", limits))
    report.print()
    return 0


def _installing(machine: Machine, release: str) -> list[Figure]:
    def timed_s(command: str) -> list[float]:
        began = time.monotonic()
        machine.shell(command)
        return [time.monotonic() - began]

    deb, image = artifacts.deb(), artifacts.image()
    machine.copy_in(deb)
    machine.copy_in(image)
    others_s = timed_s(f"apt-get install -y {' '.join(ENGINE_AND_DEPENDENCIES)}")
    deb_s, image_s = timed_s(f"apt-get install -y ./{deb.name}"), timed_s(f"docker load --input {image.name}")
    unpacked_bytes = machine.engine.request("GET", "/images/raftswarm/json")["Size"]
    return [
        Figure(f"{release}: install the package", "s", deb_s, others_s, "Docker and dependencies", TIME_LIMIT),
        Figure(f"{release}: load the image", "s", image_s, limits=TIME_LIMIT),
        Figure(f"{release}: image, unpacked", "MB", [unpacked_bytes / 1e6], limits=[Limit("worst", 120.0)]),
    ]


def _memory_mib(testbed: str, engine: str | None, rest_s: float) -> dict[str, float]:
    with hosts_up(testbed, 1, engine=engine) as arena:
        swarm = Swarm(arena.hosts)
        swarm.form()
        swarm.cli("network", "create", "rest")
        flags = ("--name", "rest", "--replicas", "4", "--network", "rest", "--publish", "8080:80")
        swarm.cli("service", "create", *flags, IMAGE, "sleep", "9999")
        time.sleep(rest_s)
        processes = arena.hosts[0].processes()
        parts = {"Raftswarm": ("swarm-", "python"), "the engine": ("docker", "containerd")}
        return {
            part: sum(resident_bytes(process.pid) for process in processes if process.name.startswith(names)) / 2**20
            for part, names in parts.items()
        }


if __name__ == "__main__":
    sys.exit(main())

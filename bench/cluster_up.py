"""How long it takes from three bare machines to an example that answers.

Measured   seconds for three commands on a laptop without a terminal: `swarm-cli cluster up`, `swarm-cli up` in
           examples/secrets, and `curl`. The machines have sshd, but neither Python nor Docker
Clock      runs during the commands. In place of a pull, the example's image is loaded into the engines; that counts
Floor      apt alone installs the same packages on three such machines at once
Hosts      fresh ones for every round and side; apt's source is a folder on their disks
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from bench.arena import IMAGE, parser
from bench.figures import Figure, Limit, Report
from testbed import artifacts, images, requirements
from testbed.cluster import Testbed, in_parallel
from testbed.layout import CHECKOUT

LIMITS = (Limit("median", 60.0),)
SYSTEMS = ["bookworm"] * 3
INSTALL = "apt-get update && apt-get install -y --no-install-recommends docker.io wireguard-tools ./raftswarm_*.deb"


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=3).parse_args(argv)
    requirements.add_sbin_to_path()
    report = Report("cluster_up")
    with Testbed(options.testbed) as testbed:
        rounds = [(*_three_commands(testbed), _apt_alone(testbed)) for _ in range(options.rounds)]
    ready, answered, floor = zip(*rounds, strict=True)
    report.figures.append(Figure("cluster up", "s", ready, floor, "apt alone"))
    report.figures.append(Figure("until the example answers", "s", answered, floor, "apt alone", LIMITS))
    report.print()
    return 0


def _three_commands(testbed: Testbed) -> tuple[float, float]:
    package, machines, laptop = artifacts.deb(), testbed.renew_machines(SYSTEMS), testbed.add_laptop()
    names = [f"admin@{machine.name}" for machine in machines]
    start = time.monotonic()
    laptop.run(["env", "-C", package.parent, "swarm-cli", "cluster", "up", *names], timeout_s=600)
    ready_s = time.monotonic() - start
    images.load(machines, [IMAGE])
    in_parallel(lambda machine: machine.run(["docker", "tag", IMAGE, "busybox:1.37"]), machines)
    laptop.run(["env", "-C", CHECKOUT / "examples" / "secrets", "LOGIN=/:ann:first", "swarm-cli", "up"])
    laptop.run(["curl", "-fsS", "--user", "ann:first", f"http://{machines[-1].address}:8082/"])
    return ready_s, time.monotonic() - start


def _apt_alone(testbed: Testbed) -> float:
    machines = testbed.renew_machines(SYSTEMS)
    for machine in machines:
        machine.copy_in(artifacts.deb())
    start = time.monotonic()
    in_parallel(lambda machine: machine.shell(INSTALL), machines)
    return time.monotonic() - start


if __name__ == "__main__":
    sys.exit(main())

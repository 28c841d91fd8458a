"""How long it takes from three bare machines to an example that answers.

Measured   seconds for three commands on a laptop without a terminal: `swarm-cli cluster up`, `swarm-cli up` in
           examples/secrets, and `curl`. The machines have sshd, but neither Python nor Docker
Clock      runs during the commands. In place of a pull, the example's image is loaded into the engines; that counts
CPU        what one machine uses meanwhile: all three share this machine's cores, so their sum bounds the time
Floor      apt alone installs the same packages on three such machines at once
Hosts      fresh ones for every round and side; apt's source is a folder on their disks
"""

from __future__ import annotations

import statistics
import sys
import time
from collections.abc import Sequence

from bench.arena import IMAGE, parser
from bench.figures import Figure, Limit, Report
from testbed import artifacts, images, requirements
from testbed.cluster import Testbed, in_parallel
from testbed.layout import CHECKOUT
from testbed.machine import Machine
from testbed.roots import RELEASES

LIMITS = (Limit("median", 60.0),)
MACHINES = 3
PACKAGES = "docker.io ca-certificates wireguard-tools ./raftswarm_*.deb"


def main(argv: Sequence[str] | None = None) -> int:
    command = parser(__doc__, rounds=3)
    command.add_argument("--release", choices=RELEASES, default="bookworm", help="of Debian (default: bookworm)")
    options = command.parse_args(argv)
    systems = [options.release] * MACHINES
    requirements.add_sbin_to_path()
    report = Report("cluster_up")
    with Testbed(options.testbed) as testbed:
        rounds = [(*_three_commands(testbed, systems), *_apt_alone(testbed, systems)) for _ in range(options.rounds)]
    ready, answered, cpu, floor, floor_cpu = zip(*rounds, strict=True)
    report.figures.append(Figure("cluster up", "s", ready, floor, "apt alone"))
    report.figures.append(Figure("until the example answers", "s", answered, floor, "apt alone", LIMITS))
    report.figures.append(Figure("CPU time of a machine", "s", cpu, floor_cpu, "apt alone"))
    report.print()
    return 0


def _three_commands(testbed: Testbed, systems: Sequence[str]) -> tuple[float, float, float]:
    package, machines, laptop = artifacts.deb(), testbed.renew_machines(systems), testbed.add_laptop()
    names = [f"admin@{machine.name}" for machine in machines]
    start, cpu_before_s = time.monotonic(), _cpu_s(machines)
    laptop.run(["env", "-C", package.parent, "swarm-cli", "cluster", "up", *names], timeout_s=600)
    ready_s = time.monotonic() - start
    images.load(machines, [IMAGE])
    in_parallel(lambda machine: machine.run(["docker", "tag", IMAGE, "busybox:1.37"]), machines)
    laptop.run(["env", "-C", CHECKOUT / "examples" / "secrets", "LOGIN=/:ann:first", "swarm-cli", "up"])
    laptop.run(["curl", "-fsS", "--user", "ann:first", f"http://{machines[-1].address}:8082/"])
    return ready_s, time.monotonic() - start, _cpu_s(machines) - cpu_before_s


def _apt_alone(testbed: Testbed, systems: Sequence[str]) -> tuple[float, float]:
    machines = testbed.renew_machines(systems)
    for machine in machines:
        machine.copy_in(artifacts.deb())
    start, cpu_before_s = time.monotonic(), _cpu_s(machines)
    install = f"apt-get update && apt-get install -y --no-install-recommends {PACKAGES}"
    in_parallel(lambda machine: machine.shell(install), machines)
    return time.monotonic() - start, _cpu_s(machines) - cpu_before_s


def _cpu_s(machines: Sequence[Machine]) -> float:
    """What one has used since it booted, on average."""
    stats = ((one.cgroup.delegated / "cpu.stat").read_text() for one in machines)
    return statistics.mean(int(stat.partition("usage_usec")[2].split()[0]) for stat in stats) / 1e6


if __name__ == "__main__":
    sys.exit(main())

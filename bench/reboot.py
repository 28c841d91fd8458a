"""How many requests fail while all machines of a cluster reboot.

Measured   `swarm-cli cluster reboot` with its defaults, on four machines with Debian 13 and systemd; three are managers
Service    two stateless replicas behind a route
Balancer   HAProxy in front of all nodes, with the health check of the manual; it repeats no request
Client     asks at a steady pace, each time on a new connection, and repeats nothing. Only a 200 within 5 s counts
Peer       `systemctl reboot` on each machine in turn, the next when the balancer uses the last one again
Boot       takes a few seconds, because the machines share a running kernel
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Sequence
from typing import NamedTuple

from bench.arena import IMAGE, parser
from bench.figures import Check, Figure, Limit, Report
from testbed import artifacts, balancer, images, requirements, roots
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.load import Load
from testbed.machine import Machine

MACHINES = 4
SITE = "web.test"
WEB = {
    "image": IMAGE,
    "init": True,
    "command": ["sh", "-c", "mkdir -p /www && echo here >/www/index.html && exec httpd -f -p 80 -h /www"],
    "healthcheck": {"test": "wget -qO /dev/null http://127.0.0.1/", "interval": "3s"},
    "expose": [80],
    "x-routes": [f"http://{SITE}"],
    "deploy": {"replicas": 2},
}
_PEER = "plain reboots"
_RISE_S = 6.0  # until the balancer uses a node again


class Round(NamedTuple):
    """One reboot of all machines."""

    requests: int
    failed: int
    slowest_s: float
    took_s: float
    rebooted: int


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=1, requests_a_second=50).parse_args(argv)
    requirements.add_sbin_to_path()
    report = Report("reboot")
    ours, peer = [], []
    with Testbed(options.testbed) as testbed:
        laptop, machines = _set_up(testbed)
        with balancer.balancing(laptop, machines, SITE):
            for _ in range(options.rounds):
                ours.append(_measure(_by_command, laptop, machines, options.requests_a_second))
                peer.append(_measure(_plainly, laptop, machines, options.requests_a_second))
    for what, unit, field, limits in (
        ("requests", "", "requests", ()),
        ("failed requests", "", "failed", (Limit("worst", 0),)),
        ("slowest request", "s", "slowest_s", ()),
        ("all reboots", "s", "took_s", ()),
    ):
        our_samples, peer_samples = ([getattr(result, field) for result in side] for side in (ours, peer))
        report.figures.append(Figure(what, unit, our_samples, peer_samples, _PEER, limits))
    failed = sum(result.failed for result in ours)
    rebooted = min(result.rebooted for result in (*ours, *peer))
    report.checks.append(Check("no request fails", failed == 0, f"{failed} failed"))
    report.checks.append(Check("each machine has a new boot id", rebooted == MACHINES, f"{rebooted} of {MACHINES}"))
    report.print()
    return int(report.failed)


def _set_up(testbed: Testbed) -> tuple[Host, list[Machine]]:
    package = artifacts.deb()
    machines = testbed.renew_machines(["trixie"] * MACHINES, roots.ENGINE_AND_DEPENDENCIES)
    laptop = testbed.add_laptop()
    names = [f"admin@{machine.name}" for machine in machines]
    laptop.run(["swarm-cli", "cluster", "up", "--overlay-encryption=off", "--package", package, *names], timeout_s=600)
    images.load(machines, [IMAGE])
    stack = json.dumps({"services": {"web": WEB}})
    laptop.run(["swarm-cli", "stack", "deploy", "-c", "-", "site"], stdin=stack, timeout_s=300)
    return laptop, machines


def _measure(
    reboot_all: Callable[[Host, Sequence[Machine]], None], laptop: Host, machines: Sequence[Machine], pace: int
) -> Round:
    before = _boot_ids(machines)
    with Load([laptop], balancer.PORT, pace) as load:
        began = time.monotonic()
        reboot_all(laptop, machines)
        took_s = time.monotonic() - began
        time.sleep(_RISE_S)  # the return of the last node counts too
        fared = load.stop()[laptop.name]
    return Round(fared.requests, len(fared.failures), fared.slowest_s, took_s, len(_boot_ids(machines) - before))


def _by_command(laptop: Host, machines: Sequence[Machine]) -> None:
    laptop.run(["swarm-cli", "cluster", "reboot", "--yes"], timeout_s=300 * len(machines))


def _plainly(laptop: Host, machines: Sequence[Machine]) -> None:
    for machine in machines:
        machine.reboot()
        balancer.wait_for_site(laptop, [machine.address], SITE)
        time.sleep(_RISE_S)


def _boot_ids(machines: Sequence[Machine]) -> set[str]:
    return {machine.path("/run/boot_id").read_text() for machine in machines}


if __name__ == "__main__":
    sys.exit(main())

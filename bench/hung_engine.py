"""How long a stateless site is away after its only task has ended on a node whose engine hangs.

Fault      dockerd gets SIGSTOP, and at the same moment the task's process is killed
Clock      from then until the site answers through another node. The peer, which has no such way in, is timed until
           another engine runs the container
Peer       Docker Swarm on the same three hosts. Its agent is part of dockerd, so there the whole node counts as lost
Checked    once the engine answers again, one container runs
"""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Sequence

from bench.arena import parser
from bench.containers import count_running
from bench.deploys_site import FIRST_RELEASE, Site, sides_up
from bench.figures import Figure, Limit, Report
from bench.raftswarm import pids
from bench.side import wait_healthy
from testbed.process import send_signal, wait_until

_LIMIT_S = 120


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=3, peer_rounds=1).parse_args(argv)
    report = Report("hung_engine")
    with sides_up(options.testbed) as (arena, ours, peer):
        our_times = [_time_away(Site(arena, ours, number, 1)) for number in range(options.rounds)]
        their_times = [_time_away(Site(arena, peer, number, 1)) for number in range(options.peer_rounds)]
        report.figures.append(Figure("away", "s", our_times, their_times, peer.name, [Limit("worst", 45)]))
    report.print()
    return 0


def _time_away(site: Site) -> float:
    wait_healthy(site.side)
    label, hosts = "bench.hung=yes", site.side.hosts
    site.open({"labels": [label]})
    (victim,) = (host for host in hosts if host.engine.containers(label=label))
    others = [host for host in hosts if host is not victim]
    (container,) = victim.engine.containers(label=label)
    process = victim.run(["docker", "inspect", "--format", "{{.State.Pid}}", container["Id"]]).stdout.strip()
    (engine,) = pids(victim, "dockerd")

    def is_back() -> bool:
        runs_elsewhere = any(count_running(others, label).values())
        return runs_elsewhere and all(site.ask(url, others[0]) == FIRST_RELEASE for url in site.urls.values())

    began_s = time.monotonic()
    send_signal(engine, signal.SIGSTOP)
    try:
        victim.run(["kill", "-KILL", process])
        wait_until(is_back, "the site", _LIMIT_S, 0.25)
        away_s = time.monotonic() - began_s
    finally:
        send_signal(engine, signal.SIGCONT)
    wait_until(lambda: sum(count_running(hosts, label).values()) == 1, "a single container", _LIMIT_S, 0.5)
    wait_healthy(site.side)
    site.remove()
    wait_until(lambda: not any(count_running(hosts, label).values()), "the site's removal", _LIMIT_S, 0.5)
    return away_s


if __name__ == "__main__":
    sys.exit(main())

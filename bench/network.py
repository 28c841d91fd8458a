"""Networks: how fast they are, and how fast they follow changes.  --parts chooses among:

speed      overlay against Docker Swarm's; virtual IP against a task's address; published ports   network_speed.py
wireguard  an encrypted network against WireGuard alone                                            network_wireguard.py
names      lookups among 1,000 names, also during a flood                                          network_names.py
change     what one endpoint's change costs a node that knows 1,000                                network_change.py
worker     what one change costs among 10,000 tasks, and among 100,000 connections                 network_worker.py
faults     for how long requests fail after a container is killed, a node lost, nftables flushed   network_traffic.py
rolling    requests that fail in a rolling update, on each of --engines                            network_traffic.py

Each module says what is measured, and against what.  Ours and the peer take turns, --rounds times.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from bench import network_change, network_names, network_speed, network_traffic, network_wireguard, network_worker
from bench.arena import parser
from bench.figures import Report
from tests.engines import OTHERS

PARTS = {
    "speed": network_speed.measure,
    "wireguard": network_wireguard.measure,
    "names": network_names.measure,
    "change": network_change.measure,
    "worker": network_worker.measure,
    "faults": network_traffic.measure_faults,
    "rolling": network_traffic.measure_rolling,
}


def main(argv: Sequence[str] | None = None) -> int:
    engines = [network_traffic.INSTALLED, *OTHERS]
    arguments = parser(__doc__, rounds=3, sample_s=1, pace=200, lookups=1_000, flood=10_000)
    arguments.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS), help="default: all")
    arguments.add_argument("--engines", nargs="+", choices=engines, default=engines, help="default: all")
    options = arguments.parse_args(argv)
    report = Report("network")
    try:
        for part in options.parts:
            began = time.monotonic()
            PARTS[part](options, report)
            print(f"  {part} took {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)
    finally:
        report.print()  # also the parts before one that could not measure
    return 1 if report.failed else 0


if __name__ == "__main__":
    sys.exit(main())

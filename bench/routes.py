"""HTTPS routes on three managers, asked from an outside host.  The parts:

speed     requests a second and CPU a request, against HAProxy configured by hand and Traefik   routes_speed.py
deploys   requests that fail in --updates rolling updates and changes of the certificate       routes_deploys.py
online    from the start of a new site's task to Pebble's certificate on all nodes             routes_changes.py
many      one change among --routes routes, and the proxy's memory                             routes_changes.py
floating  from the power loss of its holder to the floating address answering                  routes_floating.py
errors    which of --updates good releases, and of bad ones, an update stops                   routes_errors.py
labels    answers against Traefik's for the same labels, over --seeds sets of them               routes_labels.py
upload    an upload by HTTP/2 with 50 ms of delay, against Traefik                             routes_upload.py
repeats   how often a POST reaches a task that fails on it, against Traefik                    routes_repeats.py

Each module says what is measured, and against what. The last three need no cluster.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Sequence

from bench import (
    routes_changes,
    routes_deploys,
    routes_errors,
    routes_floating,
    routes_labels,
    routes_repeats,
    routes_speed,
    routes_upload,
)
from bench.arena import parser
from bench.figures import Report
from bench.routes_stage import stage_up

PARTS = {
    "speed": routes_speed.measure,
    "deploys": routes_deploys.measure,
    "online": routes_changes.measure_online,
    "many": routes_changes.measure_many,
    "floating": routes_floating.measure,
}
LOOPBACK_PARTS = {"labels": routes_labels.measure, "upload": routes_upload.measure, "repeats": routes_repeats.measure}
OWN_STAGE_PARTS = {"errors": routes_errors.measure, **LOOPBACK_PARTS}


def main(argv: Sequence[str] | None = None) -> int:
    arguments = parser(__doc__, rounds=3, sample_s=3, updates=20, routes=1_000, seeds=200)
    arguments.add_argument("parts", nargs="*", metavar="PART", help="default: all")
    options = arguments.parse_args(argv)
    known = [*PARTS, *OWN_STAGE_PARTS]
    if unknown := sorted(set(options.parts) - set(known)):
        arguments.error(f"there is no part {', '.join(unknown)}: choose from {', '.join(known)}")
    chosen, report = options.parts or known, Report("routes")
    try:
        if on_cluster := [part for part in chosen if part in PARTS]:
            _measure_on_cluster(on_cluster, options, report)
        for part in chosen:
            if part in OWN_STAGE_PARTS:
                OWN_STAGE_PARTS[part](options, report)
    finally:
        report.print()  # also the parts before one that could not measure
    return 1 if report.failed else 0


def _measure_on_cluster(parts: Sequence[str], options: argparse.Namespace, report: Report) -> None:
    with stage_up(options) as stage:
        for part in parts:
            began = time.monotonic()
            PARTS[part](stage, report)
            stage.remove_stacks()
            print(f"  {part} took {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)


if __name__ == "__main__":
    sys.exit(main())

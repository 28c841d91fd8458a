"""How a leader fares with 5,000 nodes and 150,000 tasks, on a virtual clock (tests/scale).

Real       the state machine, the planner, the dispatcher and the judgement of silence
Modelled   the nodes; gRPC's queues; Raft, as a delay. No task has a network
Measured   for each phase of tests/scale/story.py: virtual seconds, the leader's CPU seconds, nodes down, tasks moved;
           and the peak memory of this process, which holds the nodes, too, but no connections and no journal
Costs      each unit of work takes a fixed time (tests/scale/machine.py), so that a seed replays a run. Those of the
           real code are this thread's processor time for each unit, which every run prints again. A handshake and a
           call are from `bench message_costs`. An exchange is the leader's CPU at rest in `bench workers` with 500
           workers, for each heartbeat
Checked    no node is down that was not silent, and no task is moved whose node lives
"""

import argparse
import logging
import os
import resource
import sys
from collections.abc import Sequence

import structlog
from swarm_manager.store.gc_tuning import tune_gc

from bench.figures import Check, Figure, Report
from tests.scale.machine import COSTS_S
from tests.scale.story import Phase, simulate


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, number in {"nodes": 5000, "services": 150, "replicas": 1000, "seed": 1}.items():
        parser.add_argument(f"--{name}", type=int, default=number, help=f"default: {number}")
    options, report = parser.parse_args(argv), Report("simulation")
    if options.nodes < 15 or min(options.services, options.replicas) < 1:
        parser.error("a mass silence needs at least 15 nodes, one service and one replica")
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))

    def note(phase: Phase) -> None:
        print(f"  {phase}", file=sys.stderr, flush=True)
        report.figures.append(Figure(phase.name, "s", [phase.took_s]))
        report.figures.append(Figure(f"{phase.name}: CPU of the leader", "s", [phase.cpu_s]))
        is_right = not phase.wrongly_down and not phase.wrongly_moved
        report.checks.append(Check(f"{phase.name}: no wrong loss", is_right, f"{phase.down} down, {phase.moved} moved"))

    tune_gc()
    machine = simulate(options.nodes, options.services, options.replicas, options.seed, note)
    for kind, measured_s in machine.measured_s.items():
        what = f"{kind}: {machine.units[kind]} times, charged {COSTS_S[kind] * 1e6:g} µs"
        report.figures.append(Figure(what, "µs", [measured_s / machine.units[kind] * 1e6]))
    report.figures.append(Figure("peak memory", "MiB", [resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024]))
    report.print()
    return 1 if report.failed else 0


if __name__ == "__main__":
    if os.environ.get("PYTHONHASHSEED") != "0":  # the order of sets is part of a run
        os.execve(sys.executable, sys.orig_argv, {**os.environ, "PYTHONHASHSEED": "0"})
    sys.exit(main())

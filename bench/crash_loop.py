"""What a container that crashes at once, again and again, adds to the replicated state.

Measured   restarts, bytes of log entries, and the size of a snapshot, after each of --hours
Cluster    the real planner and state machine on a simulated clock; one task, with a restart delay of 0 s
Floor      the snapshot after ten minutes, when the slot's history is full. Events grow until their own limit
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from swarm_manager.core.state.codec import dump
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.transaction import Transaction

from bench.figures import Figure, Report
from tests.unit.core.simulated import SimulatedCluster, service_spec


def crash(cluster: SimulatedCluster, seconds: int) -> int:
    """End the task within a second of each start, for so long. Returns how often."""
    crashes = 0
    for _ in range(seconds):
        cluster.run(1)
        for task in cluster.running("web"):
            cluster.end_task(task)
            crashes += 1
    return crashes


def snapshot_kib(snapshot: Snapshot) -> float:
    return sum(map(len, dump(snapshot))) / 1024


def objects_kib(snapshot: Snapshot) -> float:
    without_events = Transaction(snapshot)
    without_events.events = Snapshot().events
    return snapshot_kib(without_events.snapshot(snapshot.index))


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--hours", type=int, default=2)
    options = parser.parse_args(argv)
    report, cluster, spec = Report("crash_loop"), SimulatedCluster("n1"), service_spec("web")
    spec.task.restart.delay.FromSeconds(0)
    cluster.create(spec)
    crash(cluster, 600)
    floor = objects_kib(cluster.snapshot)
    for hour in range(1, options.hours + 1):
        cluster.log.clear()
        report.figures += [
            Figure(f"hour {hour}: restarts", "", [crash(cluster, 3600)]),
            Figure(f"hour {hour}: tasks kept", "", [len(cluster.snapshot.tasks)]),
            Figure(f"hour {hour}: log written", "KiB", [sum(entry.ByteSize() for _, entry in cluster.log) / 1024]),
            Figure(f"hour {hour}: objects", "KiB", [objects_kib(cluster.snapshot)], [floor], "after ten minutes"),
            Figure(f"hour {hour}: with events", "KiB", [snapshot_kib(cluster.snapshot)]),
        ]
    report.print()
    return 0


if __name__ == "__main__":
    sys.exit(main())

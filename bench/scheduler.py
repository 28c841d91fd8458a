"""SwarmKit's scheduler benchmarks, run against our planner, in memory.

Measured   milliseconds to assign the waiting tasks of one service: the scheduling alone, which is what SwarmKit times,
           and a whole plan, which also orchestrates the service, allocates what its tasks need, and makes the changes.
           Both as elapsed time and as CPU time, which does not include waiting for other processes
Cases      SwarmKit's ten: a number of ready nodes and of new tasks; four have a constraint that every third node meets
Peer       SwarmKit's published figures, measured on its authors' machine: BenchmarkScheduler* in
           manager/scheduler/scheduler_test.go; there are none for the last five cases
Garbage    the collector ignores the snapshot, as in a manager that has loaded its state
Rounds     --rounds for each case, one for the case with a million tasks. --most-tasks skips larger cases
"""

from __future__ import annotations

import argparse
import gc
import sys
import time
from collections.abc import Callable, Sequence
from typing import NamedTuple

from swarm_api.objects_pb2 import Node, ObjectKind, Service, Task
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import NodeState, TaskState
from swarm_manager.core import planner
from swarm_manager.core.schedule.pipeline import place
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, timestamp
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.store import gc_tuning

from bench.figures import Figure, Limit, Report

NOW = timestamp(1_700_000_000 * SECOND_NS)

# Nodes, tasks, whether the service has the constraint, SwarmKit's published milliseconds.
CASES = (
    (1_000, 1_000, False, 98),
    (1_000, 10_000, False, 548),
    (1_000, 100_000, False, 6_160),
    (100_000, 1_000, False, 311),
    (100_000, 100_000, False, 6_670),
    (100_000, 1_000_000, False, None),
    (1_000, 1_000, True, None),
    (1_000, 10_000, True, None),
    (1_000, 100_000, True, None),
    (5_000, 100_000, True, None),
)


def snapshot_of(nodes: int, tasks: int, *, constrained: bool) -> Snapshot:
    """Ready nodes, and a service whose tasks were created and wait for nodes."""
    txn = Transaction(Snapshot())
    for number in range(nodes):
        node = Node(id=f"node{number:021d}")
        node.description.hostname = f"n{number}"
        node.status.state = NodeState.NODE_STATE_READY
        node.spec.annotations.labels["third"] = "yes" if number % 3 == 0 else "no"
        txn.put(ObjectKind.OBJECT_KIND_NODE, node)
    service = Service(id="s" * 25)
    service.spec.annotations.name = "bench"
    service.spec.replicated.replicas = tasks
    service.spec.task.container.image = "app"
    if constrained:
        service.spec.task.placement.constraints.append("node.labels.third == yes")
    service.spec_version.index = 1
    txn.put(ObjectKind.OBJECT_KIND_SERVICE, service)
    for number in range(tasks):
        task = Task(id=f"task{number:021d}", service_id=service.id, slot=number + 1, spec=service.spec.task)
        task.spec_version.index = 1
        task.desired_state = TaskState.TASK_STATE_RUNNING
        task.status.state = TaskState.TASK_STATE_PENDING
        txn.put(ObjectKind.OBJECT_KIND_TASK, task)
    return txn.snapshot(1)


class Times(NamedTuple):
    """Milliseconds that a piece of work took."""

    elapsed_ms: float
    cpu_ms: float


def time_scheduling(snapshot: Snapshot, tasks: int) -> Times:
    """Times what SwarmKit's scheduler does: read the waiting tasks, assign them, and make the changes."""

    def place_all() -> list[Change]:
        txn = PlanningTransaction(snapshot, NOW, iter(()))
        place(txn, list(txn.unassigned.values()))
        return txn.changes()

    return _time(place_all, tasks)


def time_plan(snapshot: Snapshot, tasks: int) -> Times:
    """Times a whole plan: orchestration, allocation and scheduling."""
    return _time(lambda: planner.plan(snapshot, NOW, {"s" * 25}, iter(())).changes, tasks)


def _time(work: Callable[[], list[Change]], tasks: int) -> Times:
    gc_tuning.tune_gc()
    started_s, cpu_started_s = time.perf_counter(), time.process_time()
    changes = work()
    times = Times((time.perf_counter() - started_s) * 1000, (time.process_time() - cpu_started_s) * 1000)
    assigned = sum(1 for change in changes if change.object.task.status.state == TaskState.TASK_STATE_ASSIGNED)
    assert assigned == tasks, (assigned, tasks)
    return times


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="default: 3")
    parser.add_argument("--most-tasks", type=int, default=1_000_000, help="default: 1000000")
    options = parser.parse_args(argv)
    report = Report("scheduler")
    for nodes, tasks, constrained, peer_ms in CASES:
        if tasks <= options.most_tasks:
            rounds = 1 if tasks > 100_000 else options.rounds
            report.figures += _figures(nodes, tasks, constrained, peer_ms, rounds)
    report.print()
    return 0


def _figures(nodes: int, tasks: int, constrained: bool, peer_ms: int | None, rounds: int) -> list[Figure]:
    snapshot = snapshot_of(nodes, tasks, constrained=constrained)
    scheduling = [time_scheduling(snapshot, tasks) for _ in range(rounds)]
    plans = [time_plan(snapshot, tasks) for _ in range(rounds)]
    gc.unfreeze()
    what = f"{nodes} nodes, {tasks} tasks{', 1 of 3 fits' if constrained else ''}"
    best, best_plan = min(scheduling).elapsed_ms, min(plans).elapsed_ms
    print(f"  {what}: {best:.0f} ms, whole plan {best_plan:.0f} ms", file=sys.stderr, flush=True)
    peer, limits = ([peer_ms], (Limit("ratio", 1.0),)) if peer_ms else ([], ())
    return [
        Figure(f"{what}: {part}", "ms", samples, peer, "SwarmKit, schedule alone", limits)
        for part, samples in (
            ("schedule", [times.elapsed_ms for times in scheduling]),
            ("schedule, CPU", [times.cpu_ms for times in scheduling]),
            ("whole plan", [times.elapsed_ms for times in plans]),
            ("whole plan, CPU", [times.cpu_ms for times in plans]),
        )
    ]


if __name__ == "__main__":
    sys.exit(main())

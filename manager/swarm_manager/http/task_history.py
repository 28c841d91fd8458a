"""Metrics of what became of tasks, counted from the commits: every manager sees them all, from its start on."""

import contextlib
from collections import Counter
from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, Metric
from swarm_api.kinds import SERVICE, TASK
from swarm_api.metrics.exposition import histogram
from swarm_api.objects_pb2 import Service, Task
from swarm_api.runtime.latencies import Latencies
from swarm_api.types_pb2 import (
    TASK_STATE_RUNNING,
)

from swarm_manager.core.events.replacements import cause_of_replacement
from swarm_manager.core.state.diff import Event
from swarm_manager.core.state.times import ns
from swarm_manager.errors import TooOldError
from swarm_manager.store.interface import Batch, Store

_BOUNDS_S = (0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 1800.0)


class TaskHistory:
    """Counts replaced tasks by cause, and measures how long new ones wait."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._replaced: Counter[tuple[str, str]] = Counter()  # by service and cause
        self._scheduling = Latencies(_BOUNDS_S)
        self._starting = Latencies(_BOUNDS_S)

    async def run(self) -> None:
        """Follow the commits until cancelled."""
        while True:
            with contextlib.suppress(TooOldError):  # the state jumped: what happened meanwhile is not counted
                async for batches in self._store.follow(self._store.snapshot.index, about=(TASK, SERVICE)):
                    for batch in batches:
                        for event in batch.events:
                            self._take(event, batch)

    def _take(self, event: Event, batch: Batch) -> None:
        old, new = event.old, event.new
        if isinstance(old, Service) and new is None:
            for key in [key for key in self._replaced if key[0] == old.spec.annotations.name]:
                del self._replaced[key]
        if not isinstance(new, Task):
            return
        before = old if isinstance(old, Task) else Task()
        if new.replaces and old is None:
            self._replaced[new.service_annotations.name, cause_of_replacement(batch.snapshot, new)] += 1
        if new.node_id and not before.node_id:
            self._scheduling.add((batch.at_ns - ns(new.meta.created_at)) / 1e9)
        if new.status.state == TASK_STATE_RUNNING != before.status.state:
            wanted_ns = max(ns(new.meta.created_at), ns(new.start_after))
            self._starting.add((batch.at_ns - wanted_ns) / 1e9)

    def collect(self) -> Iterator[Metric]:
        """All metrics at this moment."""
        text = "Tasks that replaced another one of their service, by why that one had to go"
        replaced = CounterMetricFamily("raftswarm_service_task_replacements", text, labels=["service", "cause"])
        for labels, count in sorted(self._replaced.items()):
            replaced.add_metric(labels, count)
        yield replaced
        text = "From the creation of a task until it had a node"
        yield histogram("raftswarm_task_scheduling_duration_seconds", text, self._scheduling)
        text = "From the creation of a task, or the end of its restart delay, until it ran and was healthy"
        yield histogram("raftswarm_task_start_duration_seconds", text, self._starting)

"""What a manager serves to Prometheus: /metrics, and /sd for the discovery of targets."""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from aiohttp import web
from prometheus_client import PROCESS_COLLECTOR
from prometheus_client.core import CounterMetricFamily, Metric
from swarm_api.metrics.endpoint import Endpoint
from swarm_api.metrics.exposition import CONTENT_TYPE, gauge, histogram, histograms, render
from swarm_api.metrics.loop_lag import LoopLag
from swarm_api.metrics.server import serve as serve_http
from swarm_api.runtime.latencies import Latencies

from swarm_manager.http.cluster import ClusterCollector
from swarm_manager.http.discovery import Discovery
from swarm_manager.http.raft import RaftCollector
from swarm_manager.http.task_history import TaskHistory
from swarm_manager.rpc.observers import RequestStats
from swarm_manager.store.interface import Store


@dataclass(frozen=True, slots=True)
class Measured:
    """What this manager's parts count while they work."""

    requests: RequestStats = field(default_factory=RequestStats)
    commits: Latencies = field(default_factory=Latencies)
    syncs: Latencies = field(default_factory=Latencies)  # of Raft's journal
    plans: Latencies = field(default_factory=Latencies)
    sessions: Callable[[], int] = int  # how many nodes have one with this manager


class LeaderCollector:
    """The leader's work."""

    def __init__(self, measured: Measured) -> None:
        self._measured = measured

    def collect(self) -> Iterator[Metric]:
        """All metrics at this moment."""
        yield gauge("raftswarm_sessions", "Nodes connected to this manager", self._measured.sessions())
        text = "Time to decide which tasks there should be, and where"
        yield histogram("raftswarm_plan_duration_seconds", text, self._measured.plans)


class RequestCollector:
    """The API requests that this manager has handled: how many, how they ended, and how long they took."""

    def __init__(self, stats: RequestStats) -> None:
        self._stats = stats

    def collect(self) -> Iterator[Metric]:
        """All metrics at this moment."""
        requests = CounterMetricFamily(
            "raftswarm_api_requests",
            "API requests by method, role of the caller and gRPC status code",
            labels=["method", "role", "code"],
        )
        for labels, count in sorted(self._stats.requests.items()):
            requests.add_metric(labels, count)
        yield requests
        text = "Time to answer API requests, without streams"
        yield histograms("raftswarm_api_request_duration_seconds", text, "method", self._stats.latencies)


async def serve(endpoint: Endpoint, node_dir: Path, store: Store, measured: Measured) -> None:
    """Answer Prometheus until cancelled."""
    history, lag, discovery = TaskHistory(store), LoopLag(), Discovery(store)
    collectors = (
        RaftCollector(store, measured.commits, measured.syncs),
        LeaderCollector(measured),
        ClusterCollector(store),
        history,
        RequestCollector(measured.requests),
        lag,
        PROCESS_COLLECTOR,
    )

    async def metrics(_request: web.Request) -> web.Response:
        return web.Response(body=await render(collectors), headers={"Content-Type": CONTENT_TYPE})

    handlers = {"/metrics": metrics, "/sd/nodes": discovery.nodes, "/sd/tasks": discovery.tasks}
    async with asyncio.TaskGroup() as group:
        group.create_task(history.run())
        group.create_task(lag.run())
        group.create_task(serve_http(endpoint, node_dir, handlers))

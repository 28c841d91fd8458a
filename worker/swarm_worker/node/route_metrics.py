"""The requests to each route on this node, for Prometheus."""

from collections.abc import Callable, Iterator, Mapping

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from swarm_api.routing_pb2 import RouteAssignment

from swarm_worker.core.proxy.counters import STATUS_CLASSES, Counts, RouteCounters

_LABELS = ("route", "service", "host", "path")


class RouteCollector:
    """The counters as of the last reading."""

    def __init__(self, counters: RouteCounters, routes: Callable[[], Mapping[str, RouteAssignment]]) -> None:
        self._counters = counters
        self._routes = routes

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics. Counters begin at zero, so that a rate shows the first error."""
        text = "Requests that this node has answered, by the class of their status"
        requests = CounterMetricFamily("raftswarm_route_requests", text, labels=[*_LABELS, "code"])
        text = "Time until a task began its answer, as a sliding average of the latest requests"
        latency = GaugeMetricFamily("raftswarm_route_response_time_seconds", text, labels=_LABELS)
        for route_id, assigned in self._routes().items():
            labels = [route_id, assigned.service, "".join(assigned.route.hosts[:1]), assigned.route.path or "/"]
            counts = self._counters.totals.get(route_id, Counts())
            for status in STATUS_CLASSES:
                requests.add_metric([*labels, status], counts.by_status[status])
            if counts.by_status:
                latency.add_metric(labels, counts.response_ms / 1000)
        yield from (requests, latency)

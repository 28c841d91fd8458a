"""Requests by route, added up over HAProxy's processes: each of them counts from zero."""

from collections import Counter
from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

STATUS_CLASSES = ("1xx", "2xx", "3xx", "4xx", "5xx", "other")
SHOW_BACKENDS = "show stat -1 2 -1"
SHOW_SERVERS = "show stat -1 4 -1"


class RoutePoint(NamedTuple):
    """What a route answered in one step, and how many requests arrived. The names are those of `UsagePoints`."""

    requests: int = 0
    errors: int = 0
    response_ms: int = 0
    arrivals: int = 0


@dataclass(slots=True)
class Counts:
    """The requests to one route."""

    by_status: Counter[str] = field(default_factory=Counter)
    response_ms: int = 0  # HAProxy's sliding average
    arrivals: int = 0  # answered or not


def parse_counts(table: str) -> dict[str, Counts]:
    """Read the answer to SHOW_BACKENDS. Backends without requests are left out."""
    head, *rows = table.strip().split("\n")
    titles = head.split(",")
    columns = {status: titles.index(f"hrsp_{status}") for status in STATUS_CLASSES}
    response_column, arrivals_column = titles.index("rtime"), titles.index("stot")
    found = {}
    for cells in (row.split(",") for row in rows):
        by_status = {status: int(cells[column] or 0) for status, column in columns.items()}
        arrivals = int(cells[arrivals_column] or 0)
        if arrivals or any(by_status.values()):
            found[cells[0]] = Counts(Counter(by_status), int(cells[response_column] or 0), arrivals)
    return found


def parse_open_requests(table: str) -> Counter[tuple[str, str]]:
    """Read the answer to SHOW_SERVERS: how many requests are open, by route and task."""
    head, *rows = table.strip().split("\n")
    column = head.split(",").index("scur")
    return Counter({(cells[0], cells[1]): int(cells[column] or 0) for cells in (row.split(",") for row in rows)})


class RouteCounters:
    """Totals that only grow, and their growth since the last point of the charts."""

    def __init__(self) -> None:
        self.totals: dict[str, Counts] = {}
        self._growth: dict[str, RoutePoint] = {}

    def add(self, before: Mapping[str, Counts], now: Mapping[str, Counts]) -> None:
        """Count what one process has received and answered between two readings."""
        for route_id, counts in now.items():
            earlier = before.get(route_id, Counts())
            new, arrived = counts.by_status - earlier.by_status, max(counts.arrivals - earlier.arrivals, 0)
            if new or arrived:
                total = self.totals.setdefault(route_id, Counts())
                total.by_status += new
                total.arrivals += arrived
                total.response_ms = counts.response_ms
                requests, errors, response_ms, arrivals = self._growth.get(route_id, RoutePoint())
                self._growth[route_id] = RoutePoint(
                    requests + new.total(),
                    errors + new["5xx"],
                    response_ms + new.total() * counts.response_ms,
                    arrivals + arrived,
                )

    def take_points(self, routes: Container[str]) -> dict[str, RoutePoint]:
        """Return the growth of each of these routes that ever had a request, and forget all other routes."""
        self.totals = {route_id: total for route_id, total in self.totals.items() if route_id in routes}
        growth, self._growth = self._growth, {}
        return {route_id: growth.get(route_id, RoutePoint()) for route_id in self.totals}

"""Requests by route, added up over HAProxy's processes: each of them counts from zero."""

from collections import Counter
from collections.abc import Container, Mapping
from dataclasses import dataclass, field

from swarm_api.usage_points import RequestPoint

STATUS_CLASSES = ("1xx", "2xx", "3xx", "4xx", "5xx", "other")
SHOW_BACKENDS = "show stat -1 2 -1"


@dataclass(slots=True)
class Counts:
    """The requests to one route."""

    by_status: Counter[str] = field(default_factory=Counter)
    response_ms: int = 0  # HAProxy's sliding average


def parse_counts(table: str) -> dict[str, Counts]:
    """Read the answer to SHOW_BACKENDS. Backends without requests are left out."""
    head, *rows = table.strip().split("\n")
    titles = head.split(",")
    columns = {status: titles.index(f"hrsp_{status}") for status in STATUS_CLASSES}
    response_column = titles.index("rtime")
    found = {}
    for cells in (row.split(",") for row in rows):
        by_status = {status: int(cells[column] or 0) for status, column in columns.items()}
        if any(by_status.values()):
            found[cells[0]] = Counts(Counter(by_status), int(cells[response_column] or 0))
    return found


class RouteCounters:
    """Totals that only grow, and their growth since the last point of the charts."""

    def __init__(self) -> None:
        self.totals: dict[str, Counts] = {}
        self._growth: dict[str, RequestPoint] = {}

    def add(self, before: Mapping[str, Counts], now: Mapping[str, Counts]) -> None:
        """Count what one process has answered between two readings."""
        for route_id, counts in now.items():
            if new := counts.by_status - before.get(route_id, Counts()).by_status:
                total = self.totals.setdefault(route_id, Counts())
                total.by_status += new
                total.response_ms = counts.response_ms
                requests, errors, response_ms = self._growth.get(route_id, RequestPoint())
                self._growth[route_id] = RequestPoint(
                    requests + new.total(), errors + new["5xx"], response_ms + new.total() * counts.response_ms
                )

    def take_points(self, routes: Container[str]) -> dict[str, RequestPoint]:
        """Return the growth of each of these routes that ever had a request, and forget all other routes."""
        self.totals = {route_id: total for route_id, total in self.totals.items() if route_id in routes}
        growth, self._growth = self._growth, {}
        return {route_id: growth.get(route_id, RequestPoint()) for route_id in self.totals}

"""The access log: how HAProxy writes it, and how the lines of some routes are found.

A line begins with the time at which the request ended, its number in the process, its route and that route's service.
The rest is what people read. Queries and headers are left out, because they hold tokens.
"""

from collections.abc import Iterable
from operator import attrgetter
from typing import NamedTuple

from swarm_api.containers_pb2 import LogRead
from swarm_api.routing._requests import line_filter
from swarm_api.routing_pb2 import RouteAssignment

from swarm_worker.core.proxy.syntax import NAME

RING_BYTES = 4 * 1024 * 1024  # lines wait in HAProxy until the worker takes them, also while that restarts
LINE_BYTES = 8192  # enough for the longest host and path with every byte escaped, so no status is cut off
SHOW_LOG = "show events access"
#: The Host header is the first capture.
LOG_FORMAT = (
    "%[date(0,us)] %rt %[var(txn.route)] %[var(txn.owner)] "
    "%ci %HM %[capture.req.hdr(0),json(utf8s)]%HPO %HV %ST %B%[str(B)] %Ta%[str(ms)] %s %tsc %[var(txn.request_id)]"
)
#: For a frontend, once it has set req.route. The request to a paused route reaches no backend that would name it.
NAMING_RULES = (
    "http-request set-var(txn.route) var(req.route)",
    "http-request set-var(txn.owner) var(req.route),map_str(owners.map)",
)
DISORDER_US = 1_000_000  # threads write their lines slightly out of order
_NO_SERVICE = "-"  # as HAProxy writes what it does not know


class Request(NamedTuple):
    """A line of the log."""

    at_us: int
    text: bytes


def owner_files(routes: Iterable[RouteAssignment]) -> dict[str, str]:
    """Return the map of each route's service. A later service of the same name may be another team's."""
    owned = (route for route in routes if NAME.fullmatch(route.service_id))
    return {"owners.map": "".join(f"{route.id} {route.service_id}\n" for route in owned)}


def mark_of(lines: bytes) -> bytes:
    """Return the beginning of the last line, which no other line of its process has."""
    last = lines[lines.rfind(b"\n", 0, -1) + 1 :]
    return b" ".join(last.split(b" ", 2)[:2]) + b" "


def time_of(lines: bytes) -> int:
    """Return the time of the first line, or 0 if this is no line."""
    digits = lines[:20].partition(b" ")[0]
    return int(digits) if digits.isdigit() else 0


def lines_after(mark: bytes, lines: bytes) -> bytes | None:
    """Return what follows the marked line, or None if it is not among these."""
    _, found, rest = (b"\n" + lines).partition(b"\n" + mark)
    return rest.partition(b"\n")[2] if found else None


class WantedRequests:
    """What one reader asks for."""

    def __init__(self, read: LogRead) -> None:
        self.since_us = -(-read.since.ToNanoseconds() // 1000)
        self.until_us = read.until.ToMicroseconds() if read.HasField("until") else 2**63
        self._passes = line_filter(read.requests)
        self._routes = {route_id.encode() for route_id in read.route_ids}
        self._owners = {route.encode(): (owner or _NO_SERVICE).encode() for route, owner in read.route_owners.items()}

    def among(self, lines: bytes) -> list[Request]:
        """Return the wanted requests by time."""
        found = []
        for line in lines.split(b"\n"):
            try:
                at, _, route, owner, text = line.split(b" ", 4)
                is_own = route in self._routes and self._owners.get(route, owner) == owner
                if is_own and self.since_us <= int(at) <= self.until_us and self._passes(text):
                    found.append(Request(int(at), text))
            except ValueError:  # an empty line, or a message of HAProxy
                continue
        return sorted(found, key=attrgetter("at_us"))

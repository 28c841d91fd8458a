"""The access log: how HAProxy writes it into a ring in its memory, and how the lines of some routes are found."""

import re
from collections.abc import Iterable
from operator import attrgetter
from typing import NamedTuple

RING_BYTES = 4 * 1024 * 1024
SHOW_LOG = "show events access"
#: The time at which the request ended and its route, then what people read. The Host header is the first capture.
LOG_FORMAT = "%[date(0,us)] %b %ci %HM %[capture.req.hdr(0),json(utf8s)]%HPO %HV %ST %B%[str(B)] %Ta%[str(ms)] %s %tsc"
_LINE = re.compile(rb"^(\d+) (\w+) (.*)$", re.MULTILINE)


class Request(NamedTuple):
    """A line of the log."""

    at_us: int
    text: bytes


def requests_in(log: bytes, route_ids: Iterable[str]) -> list[Request]:
    """Return the requests to these routes by time. Threads and processes write them slightly out of order."""
    wanted = {route_id.encode() for route_id in route_ids}
    found = (Request(int(line[1]), line[3]) for line in _LINE.finditer(log) if line[2] in wanted)
    return sorted(found, key=attrgetter("at_us"))


def latest_lines(log: bytes) -> bytes:
    """Return as many of the last lines as a ring holds."""
    return log if len(log) <= RING_BYTES else log[-RING_BYTES:].partition(b"\n")[2]

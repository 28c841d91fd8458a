"""A request as the access log shows it, and the filters that select requests."""

import re
from collections.abc import Callable

from swarm_api.containers_pb2 import RequestFilter

_STATUS = re.compile(r"[1-5]([0-9][0-9]|xx)")
#: A visitor chooses the host and the path, so what follows them is found from the end. Nodes of 0.7 write no id.
_LINE = re.compile(r"(\S+) (\S+) ([^/]*)(.*) (\S+) (-?\d+) (\d+)B (-?\d+)ms (\S+) (\S{4})(?: (\S+))?")


def parse_status(text: str) -> str:
    """Return a status such as 404, or a class such as 5xx. Raises ValueError."""
    status = text.strip().lower()
    if not _STATUS.fullmatch(status):
        raise ValueError(f"{text[:20]!r} is not a status: write one such as 404, or a class such as 5xx")
    return status


def line_filter(wanted: RequestFilter) -> Callable[[bytes], bool]:
    """Return a function that says whether a line of this release passes the filter."""
    statuses = tuple({status.rstrip("x").encode() for status in wanted.statuses}) or (b"",)
    limit_ms = wanted.slower.ToMilliseconds() if wanted.HasField("slower") else None

    def passes(text: bytes) -> bool:
        _, status, _, duration, _, _, _ = text.rsplit(b" ", 6)
        return status.startswith(statuses) and (limit_ms is None or int(duration.removesuffix(b"ms")) > limit_ms)

    return passes


def request_fields(text: str) -> dict[str, str | int]:
    """Return the fields of a line. A note about missing lines has none."""
    found = _LINE.fullmatch(text)
    if found is None:
        return {}
    client, method, host, path, protocol, status, size, duration, server, termination, request_id = found.groups("")
    return {
        "client": client,
        "method": method,
        "host": host,
        "path": path,
        "protocol": protocol,
        "status": int(status),
        "duration_ms": int(duration),
        "bytes": int(size),
        "task_id": server if server.isalnum() else "",  # else the proxy or a manager has answered
        "termination": termination,
        "request_id": request_id,
    }
